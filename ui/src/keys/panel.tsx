// One key: its value, its history, and changing it.

import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { Refused, ask, askJson, post } from '../api';
import { counted } from './counted';
import { type Text, hexOf, pathOf, textOf, visible } from './bytes';
import type { Entry } from './store';

interface Value {
  bytes: Uint8Array;
  revision: number;
  version: number;
}

type Form = 'text' | 'json' | 'hex';

/** More than that is not put into the page at once, in bytes. */
const SHOWN_BYTES = 64 << 10;
const HISTORY_MAX = 10;

async function read(key: Text, at?: number): Promise<Value> {
  const response = await ask(pathOf(key) + (at === undefined ? '' : `?revision=${at}`));
  const revision = Number(response.headers.get('etag')?.replaceAll('"', ''));
  return { bytes: new Uint8Array(await response.arrayBuffer()), revision, version: Number(response.headers.get('x-kuberaft-version')) };
}

/** How long a lease still lives, in seconds; the etcd API tells it. */
async function timeToLive(lease: string): Promise<number> {
  const response = await post('/v3/lease/timetolive', { ID: BigInt(`0x${lease}`).toString() });
  return Number(((await response.json()) as { TTL: string }).TTL);
}

export function KeyPanel({ chosen, entry, onChoose }: { chosen: Text | null; entry: Entry | undefined; onChoose: (key: Text | null) => void }) {
  const value = useSignal<Value | null>(null);
  const told = useSignal('');
  const shown = useRef<Text | null>(null);
  useEffect(() => {
    if (shown.current !== chosen) [shown.current, value.value] = [chosen, null];
    if (chosen === null) return;
    let isOver = false;
    read(chosen)
      .then((found) => { if (!isOver) value.value = found; })
      .catch((error: Refused) => { if (!isOver) told.value = error.code === 'key_not_found' ? 'The key is gone.' : error.message; });
    return () => { isOver = true; };
  }, [chosen, entry?.mod_revision]);
  return (
    <section aria-labelledby="key">
      <h2 id="key">{chosen === null ? 'A new key' : <bdi>{visible(chosen)}</bdi>}</h2>
      {chosen !== null && value.value && <Shown value={value.value} lease={entry?.lease} />}
      <Editor key={chosen === null ? 'new' : `${pathOf(chosen)} ${value.value !== null}`} chosen={chosen} value={value.value} onTold={(text) => { told.value = text; }} onChoose={onChoose} />
      <output aria-live="polite">{told.value}</output>
      {chosen !== null && value.value && <History key={pathOf(chosen)} chosen={chosen} newest={value.value} />}
    </section>
  );
}

function Shown({ value, lease }: { value: Value; lease?: string }) {
  const form = useSignal<Form>('text');
  const left = useSignal<string | null>(null);
  useEffect(() => {
    left.value = null;
    if (!lease) return;
    const look = () =>
      timeToLive(lease)
        .then((seconds) => { left.value = `lease ${lease}, ${seconds} s left`; })
        .catch(() => { left.value = `lease ${lease}`; });
    void look();
    const timer = setInterval(look, 1_000);
    return () => clearInterval(timer);
  }, [lease, value.revision]);
  return (
    <>
      <p class="soft">{`revision ${value.revision} · written ${counted(value.version, 'time')} · ${counted(value.bytes.length, 'byte')}`}{left.value && ` · ${left.value}`}</p>
      <fieldset class="chips">
        <legend class="hidden">Show the value as</legend>
        {(['text', 'json', 'hex'] as const).map((one) => (
          <label key={one} class="inline"><input type="radio" name="form" checked={form.value === one} onChange={() => { form.value = one; }} /> {one}</label>
        ))}
      </fieldset>
      <pre tabIndex={0}>{rendered(value.bytes, form.value)}</pre>
    </>
  );
}

function rendered(bytes: Uint8Array, form: Form): string {
  const shown = bytes.subarray(0, SHOWN_BYTES);
  const rest = bytes.length > shown.length ? `\n… and ${(bytes.length - shown.length).toLocaleString('en')} bytes more` : '';
  if (form === 'hex') return hexOf(shown) + rest;
  const text = textOf(bytes);
  if (text === null) return `Not UTF-8; as hex:\n${hexOf(shown)}${rest}`;
  if (form === 'json') {
    try {
      return JSON.stringify(JSON.parse(text), null, 2).slice(0, SHOWN_BYTES);
    } catch {
      return 'Not JSON.';
    }
  }
  return text.slice(0, SHOWN_BYTES).split('\n').map(visible).join('\n') + rest;
}

/** The text of a value that can be changed here. */
function editable(value: Value | null): string | null {
  return value && value.bytes.length <= SHOWN_BYTES ? textOf(value.bytes) : null;
}

interface EditorProps {
  chosen: Text | null;
  value: Value | null;
  onTold: (text: string) => void;
  onChoose: (key: Text | null) => void;
}

function Editor({ chosen, value, onTold, onChoose }: EditorProps) {
  const name = useSignal('');
  // What is edited: it stays the same while others change the key, so that they are noticed.
  const base = useSignal(value);
  const old = editable(base.value);
  const draft = useSignal(old ?? '');
  const isWarned = useRef(false);
  useEffect(() => {
    const isUntouched = draft.value === (old ?? '');
    if (isUntouched || isWarned.current) base.value = value;
    if (isUntouched) draft.value = editable(value) ?? '';
  }, [value]);
  const run = async (work: () => Promise<string>) => {
    try {
      onTold(await work());
    } catch (error) {
      const refused = error as Refused;
      if (refused.status !== 412) return onTold(refused.message);
      [base.value, isWarned.current] = [value, true];
      onTold('Somebody else has changed the key meanwhile. Nothing was written. Save again to replace what is there now.');
    }
  };
  const save = (event: Event) => {
    event.preventDefault();
    void run(async () => {
      const key = chosen ?? name.value;
      const condition: Record<string, string> = base.value ? { 'If-Match': `"${base.value.revision}"` } : { 'If-None-Match': '*' };
      const written = await askJson<{ revision: number }>(pathOf(key), { method: 'PUT', headers: condition, body: draft.value });
      if (base.value) base.value = { ...base.value, bytes: new TextEncoder().encode(draft.value), revision: written.revision };
      onChoose(key);
      return `Written at revision ${written.revision}.`;
    });
  };
  const remove = () =>
    run(async () => {
      await ask(pathOf(chosen!), { method: 'DELETE', headers: { 'If-Match': `"${value!.revision}"` } });
      onChoose(null);
      return 'Deleted.';
    });
  if (chosen !== null && !value) return null;
  return (
    <form onSubmit={save}>
      {chosen === null && <label>Key <input required value={name.value} spellcheck={false} autocomplete="off" onInput={(event) => { name.value = event.currentTarget.value; }} /></label>}
      {chosen === null || old !== null ? (
        <>
          <label>{chosen === null ? 'Value' : 'New value'} <textarea rows={3} value={draft.value} spellcheck={false} onInput={(event) => { draft.value = event.currentTarget.value; }} /></label>
          <button type="submit" class="main">{chosen === null ? 'Create' : 'Save'}</button>
        </>
      ) : <p class="soft">This value is too long, or no text, to be changed here.</p>}
      {chosen !== null && <> <button type="button" onClick={remove}>Delete</button> <button type="button" onClick={() => onChoose(null)}>New key</button></>}
    </form>
  );
}

/** Earlier values, as far as the history reaches back. */
function History({ chosen, newest }: { chosen: Text; newest: Value }) {
  const found = useSignal<Value[] | null>(null);
  const look = async () => {
    const values: Value[] = [];
    let next = newest.revision - 1;
    try {
      while (values.length < HISTORY_MAX && next > 0) {
        const value = await read(chosen, next);
        values.push(value);
        next = value.revision - 1;
      }
    } catch {
      // Compacted, or it was not there before.
    }
    found.value = values;
  };
  return (
    <details onToggle={(event) => { if (event.currentTarget.open && !found.value) void look(); }}>
      <summary>History</summary>
      {found.value?.length === 0 && <p class="soft">No earlier value is kept.</p>}
      <ol class="history">
        {found.value?.map((value) => (
          <li key={value.revision}><span class="soft">{`revision ${value.revision}`}</span> <code>{rendered(value.bytes, 'text').slice(0, 200)}</code></li>
        ))}
      </ol>
    </details>
  );
}
