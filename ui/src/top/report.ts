// The response of `GET /v1/top`.

import type { Percentiles } from '../schemas';

export const MEASURES = {
  work_us: 'Work',
  requests: 'Requests',
  bytes: 'Bytes',
  scanned_rows: 'Scanned rows',
  errors: 'Errors',
  watch_events: 'Watch events',
  watchers: 'Open watches',
};

export type Measure = keyof typeof MEASURES;

export interface Client {
  user: string | null;
  address: string | null;
  user_agent: string | null;
}

export interface Keys {
  key?: string;
  prefix?: string;
}

export interface Table<Name> {
  rows: (Name & Record<Measure, number> & { estimated: boolean })[];
}

export interface Cause extends Client {
  /** Empty for connections that have sent no request. */
  request: string;
  prefix: string | null;
}

export interface Holding extends Client {
  connections: number;
  streams: number;
  memory_bytes: number;
}

export interface Slow extends Client {
  time_ms: number;
  member: string;
  request: string;
  status: string;
  took_ms: number;
  stage: string;
  stage_ms: number;
  keys: string | null;
}

export interface Top {
  members: { name: string; silent?: string; leader: boolean; reads: Percentiles; writes: Percentiles; failed: number; apply_lag: number }[];
  clients: Table<Client>;
  prefixes: Table<Keys>;
  keys: Table<Keys>;
  slow: Slow[];
  causes: Cause[];
  holdings: Holding[];
}
