// What the page knows of the cluster: a plain value, changed by one report at a time.

import type { Follow, From, Observed, Report, Status } from '../api';

/** A member, as far as it has said anything. */
export interface Member {
  id: string;
  name: string;
  status: Status | null;
  /** By the page's clock. */
  heardAt: number;
  /** What the member's clock shows less than the page's. */
  behindMs: number;
  /** Set while it sends no reports. */
  silent: { since: number } | null;
}

/** Something that happened, at a time of the page's clock. */
export type Happening = Observed & From & { at: number };

export interface Model {
  /** The node that served the page; the first one that says something. */
  here: string | null;
  members: ReadonlyMap<string, Member>;
  /** In the order of time. */
  happenings: readonly Happening[];
}

export const EMPTY: Model = { here: null, members: new Map(), happenings: [] };

/** A status is due every 250 ms. */
const OVERDUE_MS = 600;
/** A node keeps 256 of them. */
const HAPPENINGS_MAX = 2_000;

export function take(model: Model, report: Report, now: number): Model {
  if (report.kind === 'sent' || report.kind === 'load') return model;
  const id = report.node_id ?? report.name;
  const known = model.members.get(id);
  const fresh: Member = { id, name: report.name, status: null, heardAt: now, behindMs: 0, silent: null };
  const before = known ?? fresh;
  if (report.kind === 'status') {
    const status = report as Status & Report;
    // The report that was under way for the shortest time tells the clocks' difference best.
    const behindMs = before.status ? Math.min(before.behindMs, now - report.time_ms) : now - report.time_ms;
    const member = { ...before, status, heardAt: now, behindMs, silent: null };
    const members = new Map(model.members).set(id, member);
    if (id === model.here) markOverdue(members, status, before.heardAt);
    return { ...model, here: model.here ?? id, members: current(members, model.here ?? id) };
  }
  if (report.kind === 'silent') {
    const silent = { since: before.heardAt };
    return { ...model, members: new Map(model.members).set(id, { ...before, silent }) };
  }
  const happening = { ...(report as Observed & From), at: report.time_ms + before.behindMs };
  // A member sends the events that it has kept again after each reconnect. It numbers them anew after a restart.
  const isRepeated = model.happenings.some((one) => one.id === happening.id && one.time_ms === happening.time_ms && one.name === happening.name);
  if (isRepeated) return model;
  const happenings = [...model.happenings, happening];
  if (happening.at < (model.happenings.at(-1)?.at ?? 0)) happenings.sort((a, b) => a.at - b.at);
  return { ...model, happenings: happenings.slice(-HAPPENINGS_MAX) };
}

/**
 * A frozen or unplugged member closes no connection, so the node may find it down before it gives up on its reports. `at` is when
 * the node's own previous status arrived, so a pause of the browser or of the node makes nobody overdue.
 */
function markOverdue(members: Map<string, Member>, { health }: Status, at: number): void {
  for (const member of members.values()) {
    const isDown = health?.findings.some(({ code, subject }) => code === 'member_down' && subject === member.name);
    if (isDown && at - member.heardAt > OVERDUE_MS) members.set(member.id, { ...member, silent: { since: member.heardAt } });
  }
}

/** Without those that the node that is looked through no longer counts as members. */
function current(members: Map<string, Member>, here: string): Map<string, Member> {
  const status = members.get(here)?.status;
  if (!status || status.voters.length === 0) return members;
  const counted = new Set([here, ...status.voters, ...status.learners].map((one) => (typeof one === 'string' ? one : one.node_id)));
  return new Map([...members].filter(([id]) => counted.has(id)));
}

/** kv-2 before kv-10. */
const byNumber = new Intl.Collator('en', { numeric: true });

/** All members, heard or not, in the order of their names. */
export function listed(model: Model): Member[] {
  const status = model.here === null ? null : model.members.get(model.here)?.status;
  const named = [...(status?.voters ?? []), ...(status?.learners ?? [])];
  const unheard = named.filter(({ node_id }) => !model.members.has(node_id)).map(({ node_id, name }) => ({
    id: node_id, name, status: null, heardAt: 0, behindMs: 0, silent: null,
  }));
  return [...model.members.values(), ...unheard].sort((a, b) => byNumber.compare(a.name, b.name));
}

export const isReporting = (member: Member) => member.status !== null && !member.silent;

/** Returns the leader's follow state, or without a leader this node's. Null on an ordinary cluster. */
export function followOf(model: Model): Follow | null {
  return (leaderOf(model) ?? model.members.get(model.here ?? ''))?.status?.follow ?? null;
}

/** The leader of the latest term, if it is reporting. */
export function leaderOf(model: Model): Member | null {
  const reporting = [...model.members.values()].filter(isReporting);
  const term = Math.max(...reporting.map(({ status }) => status!.term));
  return reporting.find(({ status }) => status!.role === 'leader' && status!.term === term) ?? null;
}

/** What a member is called in a sentence: a number alone is no name. */
export function called(name: string): string {
  return /^\d+$/.test(name) ? `node ${name}` : name;
}

/** For what `called` or `nameOf` returns, at the start of a sentence or a label. A member's own name keeps its spelling. */
export const leading = (text: string): string => text.replace(/^node /, 'Node ');

export function nameOf(model: Model, id: string | null | undefined): string {
  if (!id) return 'nobody';
  const name = listed(model).find((member) => member.id === id)?.name;
  return name === undefined ? `node ${id.slice(0, 6)}…` : called(name);
}
