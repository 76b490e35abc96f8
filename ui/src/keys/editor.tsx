// Creates or edits a key. A save fails if someone else has written the key since the edit began.

import { useSignal } from '@preact/signals';
import type { Refused } from '../api';
import { ConfirmButton } from '../confirm';
import { useExclusive } from '../exclusive';
import { takeFocus } from '../focus';
import { capitalized } from '../format';
import { readOnlyReason } from '../health/availability';
import { type Value, changeIfStill, read } from './access';
import { type Text, fieldText, textOf, typedOver } from './bytes';
import { type Endings, applyEdit, endingsOf, normalized, withEndings } from './newlines';
import { type TypedName, mayDiscard, setUnsaved, unsavedOf } from './unsaved';

interface EditorProps {
  /** Null for a new key. */
  existing: { key: Text; value: Value } | null;
  /** Where a new key's name begins. */
  folder?: Text;
  /** False for a form that the user has not asked for. */
  takesFocus: boolean;
  onSaved: (key: Text, revision: number) => void;
  onCancel?: () => void;
}

export function Editor({ existing, folder = '', takesFocus, onSaved, onCancel }: EditorProps) {
  const [resumed, original] = [unsavedOf(existing?.key ?? null), (existing && textOf(existing.value.bytes)) ?? ''];
  const error = useSignal('');
  /** Until something is typed, the name follows the open folder. */
  const typed = useSignal(resumed?.name ?? null);
  const name = typed.value ?? { folder, text: fieldText(folder) };
  /** The text as it will be stored, with its own line endings. */
  const draft = useSignal(resumed?.text ?? original);
  const endings = useSignal(endingsOf(draft.peek()));
  /** What a refused save has found in place of the edited value. Null: the key is gone. */
  const conflict = useSignal<{ theirs: Value | null } | null>(null);
  const exclusively = useExclusive();
  /** Writes the draft if the key still has the value `base`, or with null if it does not exist. */
  const save = async (base: Value | null) => {
    if (!existing && typed.value === null) {
      error.value = `Add the key’s name after ${name.text}`;
      return;
    }
    const key = existing?.key ?? typedOver(name.folder, name.text);
    // A key that has expired meanwhile must not come back without its lease.
    const lease = (base ?? existing?.value)?.lease;
    try {
      const revision = await changeIfStill(key, base, { put: { key, value: draft.value, ...(lease ? { lease } : {}) } });
      if (revision === null) {
        conflict.value = existing && (await readConflict(key));
        error.value = existing ? 'Not saved: someone else has changed this key.' : 'Not saved: this key already exists.';
        return;
      }
      if (unsavedOf(existing?.key ?? null)) setUnsaved(null);
      onSaved(key, revision);
    } catch (caught) {
      const { code, message } = caught as Refused;
      conflict.value = null;
      error.value = code === 'lease_not_found' ? 'Not saved: this key has expired with its lease.' : message;
    }
  };
  const submit = (event: Event) => {
    event.preventDefault();
    // Always the value that the edit began with, so that Save never overwrites, however often it is pressed.
    exclusively(() => save(existing?.value ?? null));
  };
  const theirs = conflict.value?.theirs;
  const change = (text: string, key: TypedName | null = typed.value): void => {
    [draft.value, typed.value] = [text, key];
    setUnsaved(text === original && key === null ? null : { existing, name: key, text });
  };
  const rename = (text: string): void => {
    error.value = '';
    change(draft.value, text === fieldText(folder) ? null : { folder: name.folder, text });
  };
  const focus = takesFocus ? takeFocus : undefined;
  const edit = ({ value, selectionEnd }: HTMLTextAreaElement) => change(applyEdit(draft.value, value, selectionEnd, endings.value));
  const convert = (next: Endings) => {
    endings.value = next;
    change(withEndings(draft.value, next));
  };
  return (
    <form onSubmit={submit}>
      {!existing && <label>Key <input ref={focus} required value={name.text} spellcheck={false} autocomplete="off" onInput={(event) => rename(event.currentTarget.value)} /></label>}
      <label for="draft">{existing ? 'New value' : 'Value'}</label>
      <textarea ref={existing ? focus : undefined} id="draft" rows={6} value={normalized(draft.value)} spellcheck={false} onInput={(event) => edit(event.currentTarget)} />
      <div class="chips">
        <button type="submit" class="main" disabled={readOnlyReason.value !== null}>{existing ? 'Save' : 'Create'}</button>
        {onCancel && <button type="button" onClick={() => { if (mayDiscard()) onCancel(); }}>Cancel</button>}
        <label class="inline soft last">Line endings
          <select value={endings.value} onChange={(event) => convert(event.currentTarget.value as Endings)}>
            {endings.value === 'mixed' && <option value="mixed">Mixed</option>}
            <option value="LF">LF</option>
            <option value="CRLF">CRLF</option>
          </select>
        </label>
      </div>
      {error.value && <p role="alert" class="bad">{capitalized(error.value)}</p>}
      {theirs !== undefined && (
        <p key={theirs?.revision ?? 'gone'} class="chips">
          {theirs ? `Replace their revision ${theirs.revision} with your text?` : 'Create it again with your text?'}
          <ConfirmButton name={theirs ? 'Overwrite' : 'Create again'} onConfirm={() => exclusively(() => save(theirs))} />
        </p>
      )}
    </form>
  );
}

/** Returns null if the key cannot be read: then it is unknown what would be overwritten. */
function readConflict(key: Text): Promise<{ theirs: Value | null } | null> {
  return read(key).then((theirs) => ({ theirs }), () => null);
}
