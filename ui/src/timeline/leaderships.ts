// Who led when. A dead leader reports neither its election nor its end, so its followers' events count too.

import { type Happening, type Model, isReporting } from '../cluster/model';

/** A stretch of time in which a member led. */
export interface Leadership {
  id: string;
  term: number;
  from: number;
  /** Null while it leads. */
  to: number | null;
}

function leaderNamedBy(event: Happening): string | null {
  if (event.kind === 'leader_changed') return event.leader ?? null;
  return event.kind === 'role_changed' && event.role === 'leader' ? event.node_id : null;
}

/** Returns one leadership for each term that had a leader, oldest first. */
export function leaderships(model: Model): Leadership[] {
  const byTerm = new Map<number, Leadership>();
  /** The leadership that each member last recognized. */
  const recognized = new Map<string | null, Leadership>();
  /** When the last follower gave up on each. */
  const abandonedAt = new Map<Leadership, number>();
  for (const event of model.happenings) {
    if (event.term === undefined || !['leader_changed', 'role_changed'].includes(event.kind)) continue;
    const id = leaderNamedBy(event);
    const previous = recognized.get(event.node_id);
    if (previous && (id === null || event.term !== previous.term)) {
      if (previous.id === event.node_id) previous.to ??= event.at;
      else abandonedAt.set(previous, event.at);
      recognized.delete(event.node_id);
    }
    if (id === null) continue;
    const leadership = byTerm.get(event.term) ?? { id, term: event.term, from: event.at, to: null };
    // A member sends its events again after a reconnect, so its candidacy may appear to follow its victory.
    if (id === event.node_id) leadership.to = null;
    byTerm.set(event.term, leadership);
    recognized.set(event.node_id, leadership);
  }
  const found = [...byTerm.values()].toSorted((a, b) => a.term - b.term);
  return found.map((one, at) => {
    const next = found[at + 1];
    if (!next && one.to === null && isRecognized(model, one)) return one;
    const lastSigns = [abandonedAt.get(one) ?? [], lastStatusAt(model, one) ?? []].flat();
    const ends = [one.to ?? [], next?.from ?? [], lastSigns.length > 0 ? Math.max(...lastSigns) : []].flat();
    return { ...one, to: ends.length > 0 ? Math.max(one.from, Math.min(...ends)) : one.from };
  });
}

/** A leader that is cut off only from this node still has followers. */
function isRecognized(model: Model, { id, term }: Leadership): boolean {
  return [...model.members.values()].filter(isReporting).some(({ status }) => status?.term === term && status.leader?.node_id === id);
}

/** Returns the time of the leader's latest status, if it still led then. */
function lastStatusAt(model: Model, { id, term }: Leadership): number | null {
  const leader = model.members.get(id);
  return leader?.status?.role === 'leader' && leader.status.term === term ? leader.heardAt : null;
}
