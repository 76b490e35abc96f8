// Browse keys, and change them under the condition that nobody else has.

import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { type Permission, allows, identity, needsLogin, seesEverything } from '../login/session';
import { LoginForm } from '../login/view';
import { counted } from './counted';
import { KeyPanel } from './panel';
import { type Text, idOf, visible } from './bytes';
import { type Entry, browse, count, entries, trouble } from './store';

export function KeysView() {
  if (!allows.value.keys) {
    return (
      <section aria-labelledby="keys">
        <h2 id="keys">Keys</h2>
        <p>This port reports on the node and serves no keys. Open the page on the client port (<code>--client-addr</code>).</p>
      </section>
    );
  }
  return needsLogin.value ? <LoginForm /> : <KeyBrowser key={identity.value.user} />;
}

function KeyBrowser() {
  const readable = seesEverything.value ? null : identity.value.permissions.filter(({ access }) => access !== 'write');
  const first = readable?.map((permission) => permission.prefix).find((found) => typeof found === 'string');
  const prefix = useSignal(first ?? '');
  const chosen = useSignal<Text | null>(null);
  useEffect(() => browse(prefix.value), [prefix.value]);
  const selected = chosen.value === null ? undefined : entries.value.find((entry) => idOf(entry.key) === idOf(chosen.value!));
  return (
    <div class="columns keys">
      <section aria-labelledby="keys">
        <h2 id="keys">Keys</h2>
        <label>Prefix <input value={prefix.value} spellcheck={false} autocomplete="off" onInput={(event) => { prefix.value = event.currentTarget.value; }} /></label>
        {readable && <Readable permissions={readable} onPrefix={(next) => { prefix.value = next; }} onKey={(key) => { chosen.value = key; }} />}
        {trouble.value && <p role="alert" class="bad">{trouble.value}</p>}
        <p class="soft" hidden={trouble.value !== '' && count.value === 0}>{`${counted(count.value, 'key')}${count.value > entries.value.length ? `, the first ${entries.value.length} of them shown` : ''}`}</p>
        <ul class="entries">
          {entries.value.map((entry) => <Row key={idOf(entry.key)} entry={entry} isChosen={entry === selected} onChoose={() => { chosen.value = entry.key; }} />)}
        </ul>
      </section>
      <KeyPanel chosen={chosen.value} entry={selected} onChoose={(key) => { chosen.value = key; }} />
    </div>
  );
}

/** A listing is allowed or refused as a whole, so a tenant needs to know where to look. */
function Readable({ permissions, onPrefix, onKey }: { permissions: Permission[]; onPrefix: (prefix: string) => void; onKey: (key: Text) => void }) {
  if (permissions.length === 0) return <p class="soft">Your roles do not allow reading any key.</p>;
  const shown = ({ key, prefix, from, to }: Permission) => {
    if (key !== undefined) return <button type="button" onClick={() => onKey(key)}><bdi>{visible(key)}</bdi></button>;
    if (typeof prefix === 'string') return <button type="button" onClick={() => onPrefix(prefix)}><bdi>{visible(prefix)}</bdi>…</button>;
    return <code>{prefix ? `${visible(prefix)}…` : `from ${visible(from ?? '')}${to ? ` to ${visible(to)}` : ''}`}</code>;
  };
  return <p class="chips"><span class="soft">You can read</span> {permissions.map(shown)}</p>;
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
