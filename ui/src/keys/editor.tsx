// Creates or edits a key. A save fails if someone else has written the key since the edit began.

import { useSignal } from '@preact/signals';
import { type Refused, askJson } from '../api';
import { capitalized } from '../format';
import { readOnlyReason } from '../health/availability';
import { type Text, pathOf, textOf } from './bytes';
import { type Endings, applyEdit, endingsOf, normalized, withEndings } from './newlines';
import { type Value, read } from './value';

interface EditorProps {
  /** Null for a new key. */
  existing: { key: Text; value: Value } | null;
  onSaved: (key: Text, revision: number) => void;
  onCancel?: () => void;
}

export function Editor({ existing, onSaved, onCancel }: EditorProps) {
  const [name, error] = [useSignal(''), useSignal('')];
  /** The text as it will be stored, with its own line endings. */
  const draft = useSignal((existing && textOf(existing.value.bytes)) ?? '');
  const endings = useSignal(endingsOf(draft.peek()));
  /** The revision that the save replaces. Null: the key must not exist. */
  const base = useSignal(existing?.value.revision ?? null);
  const save = async (event: Event) => {
    event.preventDefault();
    const key = existing?.key ?? name.value;
    const headers: Record<string, string> = base.value === null ? { 'If-None-Match': '*' } : { 'If-Match': `"${base.value}"` };
    try {
      onSaved(key, (await askJson<{ revision: number }>(pathOf(key), { method: 'PUT', headers, body: draft.value })).revision);
    } catch (caught) {
      const { status, message } = caught as Refused;
      if (status === 412 && existing) base.value = await read(key).then(({ revision }) => revision, () => null);
      error.value = status !== 412 ? message : existing ? 'Not saved: someone else has changed this key. Save again to overwrite their change.' : 'Not saved: this key already exists.';
    }
  };
  const edit = ({ value, selectionEnd }: HTMLTextAreaElement) => { draft.value = applyEdit(draft.value, value, selectionEnd, endings.value); };
  const convert = (next: Endings) => { [draft.value, endings.value] = [withEndings(draft.value, next), next]; };
  return (
    <form onSubmit={save}>
      {!existing && <label>Key <input required value={name.value} spellcheck={false} autocomplete="off" onInput={(event) => { name.value = event.currentTarget.value; }} /></label>}
      <label for="draft">{existing ? 'New value' : 'Value'}</label>
      <textarea id="draft" rows={6} value={normalized(draft.value)} spellcheck={false} onInput={(event) => edit(event.currentTarget)} />
      <div class="chips">
        <button type="submit" class="main" disabled={readOnlyReason.value !== null}>{existing ? 'Save' : 'Create'}</button>
        {onCancel && <button type="button" onClick={onCancel}>Cancel</button>}
        <label class="inline soft last">Line endings
          <select value={endings.value} onChange={(event) => convert(event.currentTarget.value as Endings)}>
            {endings.value === 'mixed' && <option value="mixed">Mixed</option>}
            <option value="LF">LF</option>
            <option value="CRLF">CRLF</option>
          </select>
        </label>
      </div>
      {error.value && <p role="alert" class="bad">{capitalized(error.value)}</p>}
    </form>
  );
}
