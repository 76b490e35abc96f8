// The response of `GET /v1/playground`. Times are microseconds, and nodes are numbered from 1.

/** A value's changes, each with its time. The first is at 0. */
export type Track<T> = [at: number, value: T][];

export interface Flight {
  /** Null on a cut link. */
  id: number | null;
  from: number;
  to: number;
  kind: string;
  sent: number;
  arrives: number;
  lost?: number;
}

export interface Told {
  at: number;
  weight: 'action' | 'main' | 'detail';
  text: string;
}

export interface Recording {
  until: number;
  limit: number;
  failure: string | null;
  events: Told[];
  messages: Flight[];
  nodes: { state: Track<{ role: string; term: number; commit: number }>; timer: Track<number | null>; log: Track<[index: number, term: number, text: string][]> }[];
  cuts: Track<[from: number, to: number][]>;
  pre_vote: Track<boolean>;
}

export const changeAt = <T>(track: Track<T>, now: number): [number, T] => track.findLast(([at]) => at <= now)!;
export const valueAt = <T>(track: Track<T>, now: number): T => changeAt(track, now)[1];

export const inFlight = ({ messages }: Recording, now: number): Flight[] => messages.filter(({ sent, arrives, lost }) => sent <= now && now < (lost ?? arrives));

/** Each pair of nodes, and whether any direction between them is cut. */
export function links({ nodes, cuts }: Recording, now: number): { a: number; b: number; isCut: boolean }[] {
  const numbers = nodes.map((_, at) => at + 1);
  return numbers.flatMap((a) => numbers.slice(a).map((b) => ({ a, b, isCut: valueAt(cuts, now).some((cut) => cut.includes(a) && cut.includes(b)) })));
}
