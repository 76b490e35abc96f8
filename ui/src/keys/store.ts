// The keys below a prefix, kept up to date by a watch.

import { signal } from '@preact/signals';
import { Refused, askJson, listen } from '../api';
import { learnWhatIsAllowed } from '../login/session';
import { type Text, idOf } from './bytes';

export interface Entry {
  key: Text;
  create_revision: number;
  mod_revision: number;
  version: number;
  lease?: string;
  /** Whether it has just changed before our eyes. */
  isFresh?: boolean;
}

interface Change extends Entry {
  type: 'put' | 'delete';
}

export const entries = signal<readonly Entry[]>([]);
export const count = signal(0);
export const trouble = signal('');

/** Keys on the page. */
const SHOWN_MAX = 200;
/** Changes are shown together: nobody reads 200 a second. */
const SHOW_MS = 500;
/** How long a key is marked that changed last. */
const FRESH_MS = 800;

/** Shows the keys below `prefix` until the returned function is called. */
export function browse(prefix: string): () => void {
  const query = `prefix=${encodeURIComponent(prefix)}`;
  const stop = new AbortController();
  let timer: ReturnType<typeof setTimeout> | undefined;
  let waiting: Change[] = [];
  let isOver = false;

  const show = () => {
    const changed = merge(entries.value, waiting);
    // Once more when nothing changes: what was fresh is so no longer.
    timer = waiting.length > 0 ? setTimeout(show, FRESH_MS) : undefined;
    // Not by the list, which may be a part of the keys.
    for (const { type, version } of waiting) count.value += type === 'delete' ? -1 : version === 1 ? 1 : 0;
    waiting = [];
    entries.value = changed.slice(0, SHOWN_MAX);
  };
  const begin = async () => {
    try {
      const page = await askJson<{ revision: number; count: number; keys: Entry[] }>(`/v1/kv?${query}&limit=${SHOWN_MAX}&keys_only`);
      if (isOver) return;
      [entries.value, count.value, trouble.value] = [page.keys, page.count, ''];
      await listen(`/v1/watch?${query}&since=${page.revision}`, stop.signal, (type, data) => {
        if (type !== 'changes') return;
        if (waiting.length === 0) {
          clearTimeout(timer);
          timer = setTimeout(show, SHOW_MS);
        }
        waiting.push(...(JSON.parse(data) as { changes: Change[] }).changes);
      });
    } catch (error) {
      if (isOver) return;
      if (error instanceof Refused) trouble.value = error.message;
      if (error instanceof Refused && [401, 403].includes(error.status)) {
        [waiting, entries.value, count.value] = [[], [], 0];
        void learnWhatIsAllowed();
        // Each refusal is a line in the audit log.
        return again(10_000);
      }
    }
    // The history may not reach back to where the stream ended: begin with a new list.
    again(1_000);
  };
  const again = (waitMs: number) => {
    if (!isOver) setTimeout(() => void (isOver || begin()), waitMs);
  };
  void begin();
  return () => {
    isOver = true;
    stop.abort();
    clearTimeout(timer);
    [entries.value, count.value, trouble.value] = [[], 0, ''];
  };
}

function merge(known: readonly Entry[], changes: Change[]): Entry[] {
  const merged = new Map(known.map((entry) => [idOf(entry.key), entry.isFresh ? { ...entry, isFresh: false } : entry]));
  for (const { type, key, create_revision, mod_revision, version, lease } of changes) {
    if (type === 'delete') merged.delete(idOf(key));
    else merged.set(idOf(key), { key, create_revision, mod_revision, version, lease, isFresh: true });
  }
  return [...merged.values()].sort((a, b) => (idOf(a.key) < idOf(b.key) ? -1 : 1));
}
