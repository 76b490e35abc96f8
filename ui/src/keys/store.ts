// The keys below a prefix, kept up to date by a watch.

import { signal } from '@preact/signals';
import { Refused, askJson } from '../api';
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
  let stream: EventSource | null = null;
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
      stream = new EventSource(`/v1/watch?${query}&since=${page.revision}`);
      stream.addEventListener('changes', (event: MessageEvent<string>) => {
        if (waiting.length === 0) {
          clearTimeout(timer);
          timer = setTimeout(show, SHOW_MS);
        }
        waiting.push(...(JSON.parse(event.data) as { changes: Change[] }).changes);
      });
      // The history may not reach back to where it broke: begin with a new list.
      stream.onerror = () => again();
    } catch (error) {
      trouble.value = (error as Refused).message;
      again();
    }
  };
  const again = () => {
    stream?.close();
    if (!isOver) setTimeout(() => void (isOver || begin()), 1_000);
  };
  void begin();
  return () => {
    isOver = true;
    stream?.close();
    clearTimeout(timer);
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
