// Browse keys, and change them under the condition that nobody else has.

import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { allows } from '../cluster/feed';
import { counted } from './counted';
import { KeyPanel } from './panel';
import { type Text, idOf, visible } from './bytes';
import { type Entry, browse, count, entries, trouble } from './store';

export function KeysView() {
  const prefix = useSignal('');
  const chosen = useSignal<Text | null>(null);
  useEffect(() => (allows.value.keys ? browse(prefix.value) : undefined), [prefix.value, allows.value.keys]);
  if (!allows.value.keys) {
    return (
      <section aria-labelledby="keys">
        <h2 id="keys">Keys</h2>
        <p>This port reports on the node and serves no keys. Open the page on the client port (<code>--client-addr</code>).</p>
      </section>
    );
  }
  const selected = chosen.value === null ? undefined : entries.value.find((entry) => idOf(entry.key) === idOf(chosen.value!));
  return (
    <div class="columns keys">
      <section aria-labelledby="keys">
        <h2 id="keys">Keys</h2>
        <label>Prefix <input value={prefix.value} spellcheck={false} autocomplete="off" onInput={(event) => { prefix.value = event.currentTarget.value; }} /></label>
        {trouble.value && <p role="alert" class="bad">{trouble.value}</p>}
        <p class="soft">{`${counted(count.value, 'key')}${count.value > entries.value.length ? `, the first ${entries.value.length} of them shown` : ''}`}</p>
        <ul class="entries">
          {entries.value.map((entry) => <Row key={idOf(entry.key)} entry={entry} isChosen={entry === selected} onChoose={() => { chosen.value = entry.key; }} />)}
        </ul>
      </section>
      <KeyPanel chosen={chosen.value} entry={selected} onChoose={(key) => { chosen.value = key; }} />
    </div>
  );
}

function Row({ entry, isChosen, onChoose }: { entry: Entry; isChosen: boolean; onChoose: () => void }) {
  return (
    <li>
      <button type="button" aria-pressed={isChosen} onClick={onChoose}>
        <bdi class={entry.isFresh ? 'fresh' : ''}>{visible(entry.key)}</bdi>
        <span class="soft">{`revision ${entry.mod_revision}`}{entry.lease ? ' · lease' : ''}</span>
      </button>
    </li>
  );
}
