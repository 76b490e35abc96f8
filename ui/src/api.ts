// The API of the node that serves the web UI. The browser talks to no other node.

import { signal } from '@preact/signals';
import type { Problem, Status as NodeStatus } from './schemas';

export interface MemberName {
  node_id: string;
  name: string;
}

export type Role = NodeStatus['role'];

/** A member's status, with what `GET /v1/cluster/events` adds. */
export interface Status extends NodeStatus {
  leader: NodeStatus['leader'] & (MemberName | null);
  voters: (NodeStatus['leader'] & MemberName)[];
  learners: (NodeStatus['leader'] & MemberName)[];
  health: NonNullable<NodeStatus['health']>;
  /** For each of the reasons. */
  reason_codes: (string | null)[];
  election_timeout_ms: number;
  /** Null at a candidate. */
  leader_silent_ms: number | null;
  log_terms: { term: number; index: number }[];
  /** At the leader: how it sees the others. */
  peers: { node_id: string; match_index: number; silent_ms: number }[];
  /** What an archiver last reported to this member. */
  archive?: { age_ms: number; interval_ms: number; last_index: number; base_time_ms: number | null };
  /** Absent on an ordinary cluster. */
  follow?: Follow;
}

/** What a member concludes about its cluster; see docs/health.md. */
export type HealthReport = Omit<Status['health'], 'state'>;
export type Finding = HealthReport['findings'][number];
export type Severity = Finding['severity'];

/** How a cluster stands to its source. Only the leader knows the lag and the problem. */
export interface Follow {
  phase: 'shadow' | 'forwarding' | 'promoting' | 'aborting' | 'stopped' | 'promoted' | 'fenced';
  source_cluster_id: string | null;
  revision: number;
  source_revision: number | null;
  lag_revisions: number | null;
  verified_revision: number | null;
  problem: string | null;
}

/** The non-empty buckets of a histogram: an upper bound in microseconds, and a count. */
export type LatencyCounts = [number, number][];

/** A member's requests during `interval_ms`, and its gauges at the end. */
export interface Load {
  interval_ms: number;
  reads: LatencyCounts;
  writes: LatencyCounts;
  txns: LatencyCounts;
  failed: number;
  keys: number;
  bytes: number;
  watchers: number;
  leases: number;
  apply_lag: number;
  /** Null except at the leader. */
  replication_lag: number | null;
  memory_bytes: number | null;
  disk_bytes: number;
  disk_free_bytes: number;
}

/** A message that a member sent to another. */
export interface Sent {
  to: string;
  message: string;
  term: number | null;
  index: number | null;
  entries: number;
  left_out: number;
}

/** Something that a member observed; see `GET /v1/events`. */
export interface Observed {
  id: number;
  kind: string;
  role?: Role;
  term?: number;
  why?: string;
  to?: string | null;
  peer?: string;
  leader?: string | null;
  member?: string;
  pre_vote?: boolean;
  answer?: string;
  index?: number | null;
  joint?: boolean;
  voters?: string[];
  learners?: string[];
  done?: boolean;
  from?: string;
  through?: number;
}

/** What all reports of `GET /v1/cluster/events` have: who says it, and when by that member's clock. */
export interface From {
  name: string;
  node_id: string | null;
  time_ms: number;
}

export type Report = From &
  (({ kind: 'status' } & Status) | ({ kind: 'sent' } & Sent) | ({ kind: 'load' } & Load) | { kind: 'silent' } | Observed);

/** What this port and this visitor may do. */
export interface Allows {
  keys: boolean;
  administration: boolean;
}

/** Why something was not done, in a sentence. */
export class Refused extends Error {
  constructor(
    message: string,
    readonly status: number,
    readonly code: string,
  ) {
    super(message);
  }
}

const TIMEOUT_MS = 10_000;

/** A proxy may serve several clusters below one origin, and none must get another's token. */
const TOKEN_ITEM = `token ${location.pathname}`;

// `kuberaft ui --kube` puts a token into the page's address. It leaves the address bar at once.
const given = /^#login=([\w-]+)$/.exec(location.hash)?.[1];
if (given !== undefined) {
  sessionStorage.setItem(TOKEN_ITEM, given);
  history.replaceState(null, '', location.pathname + location.search);
}

/** From the login. It lasts as long as the tab, and is no cookie, so no other site can make the browser send it. */
export const token = signal(sessionStorage.getItem(TOKEN_ITEM));
/** Why the node stopped accepting it. */
export const tokenRefusal = signal('');

export function setToken(next: string | null, refusal = ''): void {
  if (next === null) sessionStorage.removeItem(TOKEN_ITEM);
  else sessionStorage.setItem(TOKEN_ITEM, next);
  [tokenRefusal.value, token.value] = [refusal, next];
}

/** Sends a request, and throws `Refused` unless it succeeds. */
export async function ask(path: string, options: RequestInit = {}): Promise<Response> {
  let response: Response;
  const [sent, headers] = [token.peek(), new Headers(options.headers)];
  if (sent !== null) headers.set('Authorization', `Bearer ${sent}`);
  try {
    const ends = [options.signal ?? [], AbortSignal.timeout(TIMEOUT_MS)].flat();
    // Relative to the document at `ui`, because a proxy may serve the node below a path.
    response = await fetch(`.${path}`, { cache: 'no-store', ...options, signal: AbortSignal.any(ends), headers });
  } catch (error) {
    const may = options.method ? ' The change may or may not have been applied.' : '';
    throw new Refused(`The node is not responding (${(error as Error).message}).${may}`, 0, 'no_answer');
  }
  if (response.ok) return response;
  const problem = (await response.json().catch(() => ({}))) as Partial<Problem>;
  if (response.status === 401 && sent !== null && sent === token.peek()) setToken(null, 'Your login has expired.');
  const may = problem.outcome === 'unknown' ? ' The change may or may not have been applied.' : '';
  throw new Refused(`${problem.detail ?? response.statusText}.${may}`, response.status, problem.code ?? '');
}

export async function askJson<T>(path: string, options?: RequestInit): Promise<T> {
  return (await (await ask(path, options)).json()) as T;
}

/** Sends JSON. */
export function post(path: string, body?: unknown, method = 'POST'): Promise<Response> {
  const json = body === undefined ? {} : { headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) };
  return ask(path, { method, ...json });
}
