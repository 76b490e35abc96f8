// One key: its value, its history, and the actions on it.

import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { type Refused, post } from '../api';
import { isConnected } from '../cluster/feed';
import { ConfirmButton } from '../confirm';
import { useExclusive } from '../exclusive';
import { reclaimFocus, takeFocus } from '../focus';
import { counted, size } from '../format';
import { mayMissWrites, outage, readOnlyReason, readsStale } from '../health/availability';
import { usePolled } from '../polling';
import type { Schemas } from '../schemas';
import { type Value, changeIfStill, listingOf, read } from './access';
import { type Text, idOf, textOf, visible } from './bytes';
import { Editor } from './editor';
import { History } from './history';
import { Name } from './name';
import { LookedUpRevision } from './revision';
import { mayCreate, useMayChange } from './rights';
import type { Entry } from './store';
import { unsavedOf } from './unsaved';
import { SHOWN_BYTES, ValueView } from './value';

const REFRESH_MS = 1_000;

interface PanelProps {
  folder: Text;
  chosen: Text | null;
  entry: Entry | undefined;
  onChoose: (key: Text | null) => void;
}

export function KeyPanel({ folder, chosen, entry, onChoose }: PanelProps) {
  /** The result of the last action, the key that is shown after it, and the revision of a save. */
  const result = useSignal<{ key: Text | null; text: string; revision: number } | null>(null);
  const finish = (key: Text | null, text: string, revision = 0) => {
    result.value = { key, text, revision };
    onChoose(key);
  };
  const saved = (key: Text, revision: number) => finish(key, `Saved at revision ${revision}.`, revision);
  const forgetIfOverwritten = (current: Value | null): void => {
    if (current === null || current.revision > (result.peek()?.revision ?? 0)) result.value = null;
  };
  // The form is also there whenever no key is chosen, and must not take the focus from the list then.
  const isFormRequested = result.value?.key === null && result.value.text === '';
  return (
    <section id="key" aria-labelledby="key-name">
      <div class="card-head">
        <h2 id="key-name" tabIndex={chosen === null ? undefined : 0}>{chosen !== null ? <Name text={visible(chosen)} /> : mayCreate.value ? 'New key' : 'Value'}</h2>
        {chosen !== null && mayCreate.value && <button type="button" onClick={() => finish(null, '')}>New key</button>}
      </div>
      {chosen !== null ? <Existing key={idOf(chosen)} name={chosen} entry={entry} onRead={forgetIfOverwritten} onSaved={saved} onDeleted={() => finish(null, 'Deleted.')} />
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
  onRead: (current: Value | null) => void;
  onSaved: (key: Text, revision: number) => void;
  onDeleted: () => void;
}

function Existing({ name, entry, onRead, onSaved, onDeleted }: ExistingProps) {
  const value = useSignal<Value | null>(null);
  const [error, savedAt] = [useSignal(''), useSignal(0)];
  const resumed = unsavedOf(name)?.existing;
  /** With the value that the user saw when the action began. */
  const action = useSignal<{ kind: 'edit' | 'delete'; value: Value } | null>(resumed ? { kind: 'edit', value: resumed.value } : null);
  // The list shows when a key changes, unless the key is deleted, or is on another page or in another folder.
  const unlisted = usePolled<Schemas['KeyPage']>(`${listingOf(name, readsStale.value)}&keys_only=true`, REFRESH_MS, entry !== undefined || !isConnected.value);
  const changedAt = (entry ?? unlisted.report?.keys[0])?.mod_revision;
  useEffect(() => {
    if (!isConnected.value && value.value) return;
    let isOver = false;
    const show = (found: Value | null, problem: string): void => {
      if (isOver) return;
      value.value = found;
      error.value = problem;
      onRead(found);
    };
    read(name).then((found) => show(found, found ? '' : 'This key does not exist.'), ({ message }: Refused) => show(null, message));
    return () => { isOver = true; };
  }, [changedAt, unlisted.error, savedAt.value, readsStale.value, isConnected.value]);
  const cancel = () => { action.value = null; };
  const mayChange = useMayChange(name);
  /** The action whose button gets the focus back when its form closes. */
  const lastKind = useRef<'edit' | 'delete' | null>(null);
  lastKind.current = action.value?.kind ?? lastKind.current;
  const refOf = (kind: 'edit' | 'delete') => (kind === lastKind.current ? reclaimFocus : undefined);
  const exclusively = useExclusive();
  const remove = async (base: Value): Promise<void> => {
    try {
      if ((await changeIfStill(name, base, { delete: { key: name } })) !== null) return onDeleted();
      error.value = 'Not deleted: someone else has changed this key.';
    } catch (caught) {
      error.value = (caught as Refused).message;
    }
    action.value = null;
  };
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
          <LookedUpRevision key={shown.revision} revision={shown.revision} />
          {` · version ${shown.version} · value of ${size(shown.bytes.length)}`}
          {shown.lease && <Lease id={shown.lease} />}
          {(shown.isStale || mayMissWrites.value) && <strong class="careful"> · may be out of date</strong>}
        </p>
      )}
      {shown && <ValueView bytes={shown.bytes} />}
      {error.value && <p role="alert" class="bad">{error.value}</p>}
      {/* Without a key, Preact mounts it anew when the message replaces the value, and it loses its focus and its last refusal. */}
      {begun?.kind === 'edit' && <Editor key="editor" existing={{ key: name, value: begun.value }} takesFocus onSaved={saved} onCancel={cancel} />}
      {begun?.kind === 'delete' && (
        <p class="chips">Delete this key? <ConfirmButton name="Yes, delete" onConfirm={() => exclusively(() => remove(begun.value))} /> <button ref={takeFocus} type="button" onClick={cancel}>Cancel</button></p>
      )}
      {shown && mayChange === false && <p class="soft">Your roles do not allow changing this key.</p>}
      {shown && !begun && mayChange && (
        <p key="actions" class="chips">
          {isEditable && <button ref={refOf('edit')} type="button" disabled={readOnlyReason.value !== null} onClick={() => { action.value = { kind: 'edit', value: shown }; }}>Edit</button>}
          <button ref={refOf('delete')} type="button" disabled={readOnlyReason.value !== null} onClick={() => { action.value = { kind: 'delete', value: shown }; }}>Delete</button>
          {!isEditable && <span class="soft">{`Only text of up to ${size(SHOWN_BYTES)} can be edited here.`}</span>}
        </p>
      )}
      <History key="history" name={name} />
    </>
  );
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
