// One key: its value, its history, and the actions on it.

import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { type Refused, ask, askJson, post } from '../api';
import { isConnected } from '../cluster/feed';
import { ConfirmButton } from '../confirm';
import { reclaimFocus, takeFocus } from '../focus';
import { counted, dateAndTime, size } from '../format';
import { mayMissWrites, outage, readOnlyReason, readsStale } from '../health/availability';
import { type Text, idOf, pathOf, textOf, visible } from './bytes';
import { Editor } from './editor';
import { Name } from './name';
import { mayCreate, useMayChange } from './rights';
import { type Entry, page } from './store';
import { unsavedOf } from './unsaved';
import { SHOWN_BYTES, type Value, ValueView, read } from './value';

const HISTORY_MAX = 10;

interface PanelProps {
  folder: Text;
  chosen: Text | null;
  entry: Entry | undefined;
  onChoose: (key: Text | null) => void;
}

export function KeyPanel({ folder, chosen, entry, onChoose }: PanelProps) {
  /** The result of the last action, and the key that is shown after it. */
  const result = useSignal<{ key: Text | null; text: string } | null>(null);
  const finish = (key: Text | null, text: string) => {
    result.value = { key, text };
    onChoose(key);
  };
  const saved = (key: Text, revision: number) => finish(key, `Saved at revision ${revision}.`);
  // The form is also there whenever no key is chosen, and must not take the focus from the list then.
  const isFormRequested = result.value?.key === null && result.value.text === '';
  return (
    <section id="key" aria-labelledby="key-name">
      <div class="card-head">
        <h2 id="key-name">{chosen !== null ? <Name text={visible(chosen)} /> : mayCreate.value ? 'New key' : 'Value'}</h2>
        {chosen !== null && mayCreate.value && <button type="button" onClick={() => finish(null, '')}>New key</button>}
      </div>
      {chosen !== null ? <Existing key={idOf(chosen)} name={chosen} entry={entry} onSaved={saved} onDeleted={() => finish(null, 'Deleted.')} />
        : mayCreate.value ? <Editor existing={null} folder={folder} takesFocus={isFormRequested} onSaved={saved} />
        : <p class="soft">Select a key to see its value. Your roles do not allow writing any key.</p>}
      <output aria-live="polite">{idOf(result.value?.key ?? '') === idOf(chosen ?? '') && result.value?.text}</output>
      {readOnlyReason.value && <p class="soft">{`Keys cannot be changed while ${readOnlyReason.value}.`}</p>}
    </section>
  );
}

interface ExistingProps {
  name: Text;
  entry: Entry | undefined;
  onSaved: (key: Text, revision: number) => void;
  onDeleted: () => void;
}

function Existing({ name, entry, onSaved, onDeleted }: ExistingProps) {
  const value = useSignal<Value | null>(null);
  const [error, savedAt] = [useSignal(''), useSignal(0)];
  const resumed = unsavedOf(name)?.existing;
  /** With the value that the user saw when the action began. */
  const action = useSignal<{ kind: 'edit' | 'delete'; value: Value } | null>(resumed ? { kind: 'edit', value: resumed.value } : null);
  // A link may name a key on a later page of its folder. Then any change in the folder may be to that key.
  const changedAt = entry?.mod_revision ?? page.value?.revision;
  useEffect(() => {
    if (!isConnected.value && value.value) return;
    let isOver = false;
    read(name)
      .then((found) => { if (!isOver) [value.value, error.value] = [found, '']; })
      .catch((refused: Refused) => { if (!isOver) [value.value, error.value] = [null, refused.code === 'key_not_found' ? 'This key does not exist.' : refused.message]; });
    return () => { isOver = true; };
  }, [changedAt, savedAt.value, readsStale.value, isConnected.value]);
  const cancel = () => { action.value = null; };
  const mayChange = useMayChange(name);
  /** The action whose button gets the focus back when its form closes. */
  const lastKind = useRef<'edit' | 'delete' | null>(null);
  lastKind.current = action.value?.kind ?? lastKind.current;
  const refOf = (kind: 'edit' | 'delete') => (kind === lastKind.current ? reclaimFocus : undefined);
  const remove = ({ revision }: Value) =>
    ask(pathOf(name), { method: 'DELETE', headers: { 'If-Match': `"${revision}"` } }).then(onDeleted, (refused: Refused) => {
      [action.value, error.value] = [null, refused.status === 412 ? 'Not deleted: someone else has changed this key.' : refused.message];
    });
  const saved = (key: Text, revision: number) => {
    [action.value, savedAt.value] = [null, revision];
    onSaved(key, revision);
  };
  const [shown, begun] = [value.value, action.value];
  const isEditable = shown !== null && shown.bytes.length <= SHOWN_BYTES && textOf(shown.bytes) !== null;
  return (
    <>
      {shown && (
        <p class="soft">
          <Revision key={shown.revision} revision={shown.revision} />
          {` · version ${shown.version} · value of ${size(shown.bytes.length)}`}
          {entry?.lease && <Lease id={entry.lease} />}
          {(shown.isStale || mayMissWrites.value) && <strong class="careful"> · may be out of date</strong>}
        </p>
      )}
      {shown && <ValueView bytes={shown.bytes} />}
      {error.value && <p role="alert" class="bad">{error.value}</p>}
      {/* Without a key, Preact mounts it anew when the message replaces the value, and it loses its focus and its last refusal. */}
      {begun?.kind === 'edit' && <Editor key="editor" existing={{ key: name, value: begun.value }} takesFocus onSaved={saved} onCancel={cancel} />}
      {begun?.kind === 'delete' && (
        <p class="chips">Delete this key? <ConfirmButton name="Yes, delete" onConfirm={() => remove(begun.value)} /> <button ref={takeFocus} type="button" onClick={cancel}>Cancel</button></p>
      )}
      {shown && mayChange === false && <p class="soft">Your roles do not allow changing this key.</p>}
      {shown && !begun && mayChange && (
        <p key="actions" class="chips">
          {isEditable && <button ref={refOf('edit')} type="button" disabled={readOnlyReason.value !== null} onClick={() => { action.value = { kind: 'edit', value: shown }; }}>Edit</button>}
          <button ref={refOf('delete')} type="button" disabled={readOnlyReason.value !== null} onClick={() => { action.value = { kind: 'delete', value: shown }; }}>Delete</button>
          {!isEditable && <span class="soft">{`Only text of up to ${size(SHOWN_BYTES)} can be edited here.`}</span>}
        </p>
      )}
      {shown && <History name={name} newest={shown} />}
    </>
  );
}

/** Shows a revision and, if known, when it was made. Key it by the revision, so that it never shows another one's time. */
function Revision({ revision }: { revision: number }) {
  const time = useSignal<string | null>(null);
  useEffect(() => {
    if (outage.value) return;
    askJson<{ time: string | null }>(`/v1/revision?revision=${revision}`)
      .then((found) => { time.value = found.time; })
      // The value is useful without its time.
      .catch(() => {});
  }, [revision, time, outage.value]);
  if (time.value === null) return <>Revision {revision}</>;
  // HTML allows only milliseconds in `datetime`.
  const date = new Date(time.value);
  return <>Revision {revision} · <time dateTime={date.toISOString()} title={time.value}>{dateAndTime(date)}</time></>;
}

/** Counts down a lease's time to live, which only the etcd API returns. */
function Lease({ id }: { id: string }) {
  const seconds = useSignal<number | null>(null);
  useEffect(() => {
    const poll = async () => {
      const response = outage.peek() ? null : await post('/v3/lease/timetolive', { ID: BigInt(`0x${id}`).toString() }).catch(() => null);
      seconds.value = response && Number(((await response.json()) as { TTL?: string }).TTL ?? 0);
    };
    void poll();
    const timer = setInterval(poll, 1_000);
    return () => clearInterval(timer);
  }, [id, seconds]);
  return <>{` · lease ${id}`}{seconds.value !== null && `, expires in ${counted(Math.max(seconds.value, 0), 'second')}`}</>;
}

/** Earlier values, as far as the history reaches back. */
function History({ name, newest }: { name: Text; newest: Value }) {
  const found = useSignal<Value[] | null>(null);
  const load = async () => {
    const values: Value[] = [];
    try {
      for (let later = newest; values.length < HISTORY_MAX && later.version > 1; values.push(later)) later = await read(name, later.revision - 1);
    } catch {
      // The rest is compacted.
    }
    found.value = values;
  };
  return (
    <details onToggle={(event) => { if (event.currentTarget.open) void load(); }}>
      <summary>History</summary>
      {found.value?.length === 0 && <p class="soft">No earlier value is available.</p>}
      <ol class="history">
        {found.value?.map(({ revision, bytes }) => (
          <li key={revision}><span class="soft"><Revision revision={revision} /></span> <code>{visible(textOf(bytes)?.slice(0, 200) ?? `(${size(bytes.length)} of binary data)`)}</code></li>
        ))}
      </ol>
    </details>
  );
}
