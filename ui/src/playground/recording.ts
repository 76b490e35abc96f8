// The response of `GET /v1/playground`. Times are microseconds, and nodes are numbered from 1.

/** A value's changes, each with its time. The first is at 0. */
export type Track<T> = [at: number, value: T][];

export interface Flight {
  /** Null on a cut link. */
  id: number | null;
  from: number;
  to: number;
  kind: string;
  /** An index into the recording's `contents`. */
  content: number;
  sent: number;
  arrives: number;
  lost?: number;
}

export interface Told {
  at: number;
  weight: 'action' | 'main' | 'detail';
  text: string;
}

interface State {
  role: string;
  term: number;
  commit: number;
}

interface Election {
  leader: number | null;
  voted_for: number | null;
  /** Whose votes have reached a candidate or leader, or whose pre-votes a pre-candidate. */
  votes: number[];
}

export type Fields = [name: string, value: string][];
type Log = [index: number, term: number, text: string][];
/** Empty unless the node leads. */
type Matched = [follower: number, index: number][];

export interface Recording {
  until: number;
  limit: number;
  failure: string | null;
  events: Told[];
  messages: Flight[];
  contents: Fields[];
  nodes: { state: Track<State>; timer: Track<number | null>; log: Track<Log>; election: Track<Election>; matched: Track<Matched> }[];
  cuts: Track<[from: number, to: number][]>;
  pre_vote: Track<boolean>;
}

export interface ShownNode extends State, Election {
  number: number;
  name: string;
  isRunning: boolean;
  log: Log;
  matched: Matched;
  timer: { since: number; expires: number } | null;
}

export interface Link {
  a: number;
  b: number;
  /** In either direction. */
  isCut: boolean;
}

/** The cluster at one time of a run. */
export interface Moment {
  now: number;
  nodes: ShownNode[];
  links: Link[];
  flights: Flight[];
  hasPreVote: boolean;
}

const changeAt = <T>(track: Track<T>, now: number): [number, T] => track.findLast(([at]) => at <= now)!;
export const valueAt = <T>(track: Track<T>, now: number): T => changeAt(track, now)[1];

export function momentOf(recording: Recording, now: number): Moment {
  const nodes = recording.nodes.map((tracks, index): ShownNode => {
    const state = valueAt(tracks.state, now);
    const [since, expires] = changeAt(tracks.timer, now);
    return {
      ...state,
      ...valueAt(tracks.election, now),
      number: index + 1,
      name: `n${index + 1}`,
      isRunning: !['down', 'starting'].includes(state.role),
      log: valueAt(tracks.log, now),
      matched: valueAt(tracks.matched, now),
      timer: expires === null ? null : { since, expires },
    };
  });
  const cuts = valueAt(recording.cuts, now);
  const links = nodes.flatMap(({ number: a }) => nodes.slice(a).map(({ number: b }) => ({ a, b, isCut: cuts.some((cut) => cut.includes(a) && cut.includes(b)) })));
  const flights = recording.messages.filter(({ sent, arrives, lost }) => sent <= now && now < (lost ?? arrives));
  return { now, nodes, links, flights, hasPreVote: valueAt(recording.pre_vote, now) };
}

/** Returns the nodes that take themselves for the leader, the one of the latest term first. */
export const leadersOf = ({ nodes }: Moment): ShownNode[] => nodes.filter(({ role }) => role === 'leader').toSorted((a, b) => b.term - a.term);

export const lastIndexOf = ({ log }: ShownNode): number => log.at(-1)?.[0] ?? 0;
