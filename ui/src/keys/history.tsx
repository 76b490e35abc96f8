// The retained changes of one key, as `kuberaft history` lists them. Each value opens in the viewer.

import { useSignal } from '@preact/signals';
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import { type Refused, askJson } from '../api';
import { isConnected } from '../cluster/feed';
import { size, whole } from '../format';
import { readsStale } from '../health/availability';
import { DENIED_MS, sleep } from '../polling';
import type { Schemas } from '../schemas';
import { read } from './access';
import { type Text, bytesOf, encoded, idOf, visible } from './bytes';
import { Revision } from './revision';
import { ValueView } from './value';

const REFRESH_MS = 1_000;
const ROWS_AT_ONCE = 100;
const PREVIEW_CHARACTERS = 40;

/** As `GET /v1/history` returns it. */
interface HistoryPage {
  revision: number;
  compact_revision: number;
  events: Schemas['WatchEvent'][];
  times?: Record<string, string>;
  next?: number;
}

/** It has no value, because a key's history can be far larger than a browser's memory. */
interface Change {
  revision: number;
  time: string | null;
  /** Null for a deletion. */
  written: { bytes: number; preview: string } | null;
}

interface Loaded {
  /** Oldest first, and complete up to `through`. */
  changes: Change[];
  through: number;
  compactRevision: number;
  isComplete: boolean;
}

export function History({ name }: { name: Text }): JSX.Element {
  const isOpen = useSignal(false);
  return (
    <details onToggle={(event) => { isOpen.value = event.currentTarget.open; }}>
      <summary>History</summary>
      {isOpen.value && <Changes name={name} />}
    </details>
  );
}

function previewOf(value: Text): string {
  if (typeof value !== 'string') return 'binary';
  // Two code units are enough for any character, and the value may have millions.
  const characters = Array.from(value.slice(0, 2 * PREVIEW_CHARACTERS + 1));
  return visible(characters.slice(0, PREVIEW_CHARACTERS).join('')) + (characters.length > PREVIEW_CHARACTERS ? '…' : '');
}

/** Returns `known` with the next page of changes. */
async function extend(name: Text, known: Loaded | null, signal: AbortSignal): Promise<Loaded> {
  const query = `key=${encoded(name)}${known ? `&since=${known.through}` : ''}${readsStale.peek() ? '&consistency=stale' : ''}`;
  const page = await askJson<HistoryPage>(`/v1/history?${query}`, { signal });
  // Only the node knows which of the earlier changes a compaction has kept.
  if (known && page.compact_revision !== known.compactRevision) return extend(name, null, signal);
  const added = page.events.map(({ revision, changes: [change] }): Change => {
    const value = change?.type === 'put' ? (change.value ?? '') : null;
    return { revision, time: page.times?.[revision] ?? null, written: value === null ? null : { bytes: bytesOf(value).length, preview: previewOf(value) } };
  });
  return {
    changes: [...(known?.changes ?? []), ...added],
    through: page.next ?? page.revision,
    compactRevision: page.compact_revision,
    isComplete: page.next === undefined,
  };
}

function Changes({ name }: { name: Text }): JSX.Element {
  const loaded = useSignal<Loaded | null>(null);
  const error = useSignal('');
  const rows = useSignal(ROWS_AT_ONCE);
  useEffect(() => {
    // The request would wait for its timeout, and hold one of the browser's six connections.
    if (!isConnected.value) return undefined;
    const stop = new AbortController();
    /** Returns how long to wait before the next page. */
    const load = async (): Promise<number> => {
      try {
        loaded.value = await extend(name, loaded.peek(), stop.signal);
        error.value = '';
        return loaded.value.isComplete ? REFRESH_MS : 0;
      } catch (caught) {
        const { status, message } = caught as Refused;
        const isDenied = [401, 403].includes(status);
        // After a restore, 410 means that the list has changes which the cluster has lost.
        if (isDenied || status === 410) loaded.value = null;
        if (!stop.signal.aborted) error.value = message;
        return isDenied ? DENIED_MS : REFRESH_MS;
      }
    };
    void (async () => {
      // oxlint-disable-next-line no-await-in-loop -- each page begins where the one before has ended
      while (!stop.signal.aborted) await sleep(await load());
    })();
    return () => stop.abort();
  }, [idOf(name), loaded, error, isConnected.value, readsStale.value]);
  const known = loaded.value;
  const problem = isConnected.value ? error.value : 'The node is not responding.';
  const hidden = (known?.changes.length ?? 0) - rows.value;
  return (
    <>
      {problem && <p role="alert" class="bad">{`${known ? 'This history may be out of date' : 'Cannot load the history'}: ${problem}`}</p>}
      {!problem && !known?.isComplete && <p class="soft">Loading…</p>}
      <ol class="history" aria-label="Changes of this key, the latest first">
        {known?.changes.slice(-rows.value).toReversed().map((change) => <li key={change.revision}><Row name={name} change={change} compactRevision={known.compactRevision} /></li>)}
      </ol>
      {hidden > 0 && <button type="button" onClick={() => { rows.value += ROWS_AT_ONCE; }}>{`Show more of the ${whole(hidden)} earlier changes`}</button>}
      {known?.isComplete && known.changes.length === 0 && <p class="soft">The history has no change of this key.</p>}
      {known && known.compactRevision > 1 && <p class="soft">{`The history before revision ${known.compactRevision} has been compacted.`}</p>}
    </>
  );
}

function Row({ name, change: { revision, time, written }, compactRevision }: { name: Text; change: Change; compactRevision: number }): JSX.Element {
  const isOpen = useSignal(false);
  const when = <span class="soft"><Revision revision={revision} time={time} /></span>;
  if (written === null) return <p>{when} <span class="bad">deleted</span></p>;
  return (
    <details onToggle={(event) => { isOpen.value = event.currentTarget.open; }}>
      <summary>{when} <span class="soft">{`· ${size(written.bytes)}`}</span> <code>{written.preview}</code></summary>
      {/* The oldest value may have been written before the compact revision, and was still the key's then. */}
      {isOpen.value && <EarlierValue name={name} revision={Math.max(revision, compactRevision)} />}
    </details>
  );
}

function EarlierValue({ name, revision }: { name: Text; revision: number }): JSX.Element {
  const bytes = useSignal<Uint8Array | null>(null);
  const error = useSignal('');
  useEffect(() => {
    let isOver = false;
    const load = async (): Promise<void> => {
      try {
        bytes.value = (await read(name, revision))?.bytes ?? null;
      } catch (caught) {
        error.value = (caught as Refused).message;
        await sleep(REFRESH_MS);
        if (!isOver) await load();
      }
    };
    void load();
    return () => { isOver = true; };
  }, [idOf(name), revision, bytes, error]);
  if (bytes.value) return <ValueView bytes={bytes.value} />;
  return error.value ? <p role="alert" class="bad">{`Cannot read this value: ${error.value}`}</p> : <p class="soft">Loading…</p>;
}
