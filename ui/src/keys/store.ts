// One page of a folder, kept up to date.
//
// The node groups and counts the keys, so the browser never holds more than a page. There is no watch: it would download every
// value that is written, and each tab's would take one of the browser's six connections.

import { signal } from '@preact/signals';
import { type Refused, askJson } from '../api';
import { isConnected, model } from '../cluster/feed';
import { mayMissWrites, readsStale } from '../health/availability';
import { learnWhatIsAllowed } from '../login/session';
import { DENIED_MS, sleep, usualDuration } from '../polling';
import { type Text, encoded } from './bytes';

export interface Entry {
  key: Text;
  mod_revision: number;
  lease?: string;
  bytes: number;
}

export interface Folder {
  prefix: Text;
  count: number;
  /** Null if there are too many keys to add up. */
  bytes: number | null;
}

/** As `GET /v1/folders` returns it. */
export interface Page {
  revision: number;
  count: number;
  folders: Folder[];
  keys: Entry[];
  cursor?: string;
}

/** Null until a listing succeeds. That is not an empty folder. */
export const page = signal<(Page & { isStale: boolean }) | null>(null);
/** Keys that were written after this revision are highlighted. */
export const freshAfter = signal(Infinity);
export const error = signal('');

/** Lets the user type a prefix before it is listed. */
const TYPING_MS = 120;
const REFRESH_MS = 500;
/** A listing is followed by a pause this many times as long, so that a large folder takes little of the node's time. */
const PAUSE_FACTOR = 10;
const PAUSE_MAX_MS = 10_000;
/** A revoked permission changes no revision. */
const RECHECK_MS = 10_000;
const FRESH_MS = 1_200;

/** Waits until a key of the folder may have changed. The node's status tells when it is worth asking. */
async function untilChanged(query: string, listed: number, stop: AbortSignal): Promise<void> {
  let [through, askedAt] = [listed, performance.now()];
  while (!stop.aborted && isConnected.peek()) {
    const { members, here } = model.peek();
    if ((members.get(here ?? '')?.status?.revision ?? 0) > through || performance.now() - askedAt > RECHECK_MS) {
      if (mayMissWrites.peek()) return;
      const found = await askJson<{ revision: number; changes: unknown[] }>(`/v1/changes?${query}&since=${through}`, { signal: stop });
      if (found.changes.length > 0) return;
      [through, askedAt] = [found.revision, performance.now()];
    }
    await sleep(REFRESH_MS);
  }
}

/** Shows a page of the keys below `prefix` until the returned function is called. */
export function browse(prefix: Text, cursor: string | undefined): () => void {
  const query = `prefix=${encoded(prefix)}`;
  const stop = new AbortController();
  let fading: ReturnType<typeof setTimeout> | undefined;
  /** Ends a listing or a wait when the node stops or resumes serving linearizable reads. */
  let round = new AbortController();
  const unsubscribe = readsStale.subscribe(() => round.abort());

  const usual = usualDuration();
  const refresh = async () => {
    round = new AbortController();
    const started = performance.now();
    const isStale = readsStale.peek();
    const found = await askJson<Page>(`/v1/folders?${query}${cursor ? `&cursor=${cursor}` : ''}${isStale ? '&consistency=stale' : ''}`, { signal: round.signal });
    if (round.signal.aborted) return;
    freshAfter.value = page.peek()?.revision ?? Infinity;
    page.value = { ...found, isStale };
    error.value = '';
    clearTimeout(fading);
    fading = setTimeout(() => { freshAfter.value = Infinity; }, FRESH_MS);
    await sleep(Math.min(Math.max(REFRESH_MS, PAUSE_FACTOR * usual(performance.now() - started)), PAUSE_MAX_MS));
    // Whatever ends the wait, the next listing reports it.
    await untilChanged(query, found.revision, round.signal).catch(() => {});
  };
  const fail = async (refused: Refused) => {
    if (round.signal.aborted) return;
    error.value = refused.message;
    const isDenied = [401, 403].includes(refused.status);
    if (isDenied) {
      page.value = null;
      void learnWhatIsAllowed();
    }
    await sleep(isDenied ? DENIED_MS : 1_000);
  };
  void (async () => {
    await sleep(TYPING_MS);
    while (!stop.signal.aborted) await refresh().catch(fail);
  })();
  return () => {
    stop.abort();
    round.abort();
    unsubscribe();
    clearTimeout(fading);
    [page.value, error.value] = [null, ''];
  };
}
