// An election as a story. The record has its cause and its result, and the members' events have the votes in between.

import { type Happening, type Model, called, leading, listed, nameOf } from '../cluster/model';
import type { Message, Movement, NodeState, Step, Story } from '../learn/story';
import { type Election, leaderlessOf, wonAt } from './elections';

/** How far from an election an event may be and still belong to it: a vote can arrive after the majority's. */
const SLACK_MS = 2_000;

const REFUSALS: Record<string, string> = {
  old_term: 'its own term is higher',
  voted_for_another: 'it has already voted in this term',
  log_behind: 'its own log is more up to date',
  leader_alive: 'it still has a leader',
};

/** Why a member refused another one its vote the last time; empty if that is not known. */
export function refusal(model: Model, from: string, to: string): string {
  const answered = model.happenings.findLast((one) => one.kind === 'vote_answered' && one.node_id === from && one.to === to);
  return REFUSALS[answered?.answer ?? ''] ?? '';
}

/** Describes what a member did in an election. Null for what is no step of its own. */
function sentenceOf(model: Model, one: Happening): string | null {
  const [who, to] = [leading(nameOf(model, one.node_id)), nameOf(model, one.to)];
  switch (one.kind) {
    case 'vote_answered': {
      const vote = one.pre_vote ? 'pre-vote' : 'vote';
      return one.answer === 'granted' ? `${who} grants ${to} a ${vote}.` : `${who} denies ${to} a ${vote} because ${REFUSALS[one.answer ?? ''] ?? one.answer}.`;
    }
    case 'election_started':
      return `${who} asks for votes in term ${one.term}.`;
    case 'role_changed':
      return `${who} becomes a ${one.role?.replace('_', '-')} in term ${one.term}.`;
    default:
      return null;
  }
}

/** The order of an election: clocks of machines are not exact enough to tell it. */
function rank(one: Happening): number {
  // A pre-vote that is denied because of a vote must follow that vote.
  if (one.kind === 'vote_answered') return one.answer === 'voted_for_another' ? 6 : one.pre_vote ? 1 : 5;
  if (one.kind === 'election_started') return 3;
  return { pre_candidate: 0, candidate: 2, follower: 4, leader: 7 }[one.role ?? 'follower'];
}

/** A pre-candidate still has the term before the one that it asks for. */
const contestedTerm = ({ role, term = 0 }: Happening): number => (role === 'pre_candidate' ? term + 1 : term);

/** The state in which each cause leaves the previous leader, and the words for it. */
const OPENINGS = new Map([
  ['crash', { role: 'down', words: 'is down: its port refuses connections' }],
  ['timeout', { role: 'silent', words: 'falls silent or steps down' }],
  ['hand_over', { role: 'leader', words: 'hands over' }],
  ['health', { role: 'leader', words: 'is sick' }],
]);

/** Returns the events of an election in order, with those of the terms before it that nobody won. */
function eventsOf(model: Model, election: Election, previousTerm: number): Happening[] {
  const at = wonAt(model, election);
  // The record lacks the elections that have dropped out of it, and those whose winner had no time to record them.
  const ledTerms = model.happenings.flatMap(({ leader, term = 0 }) => (leader && term < election.term ? term : []));
  const lastLedTerm = Math.max(previousTerm, ...ledTerms);
  const earliest = at - (election.leaderless_ms ?? Infinity) - SLACK_MS;
  const wasLost = OPENINGS.get(election.cause)?.role !== 'leader';
  // A lost leader that is back soon learns of the new term too, but has had no part in the election.
  const latest = (one: Happening): number => (wasLost && one.name === election.from && one.name !== election.to ? at : at + SLACK_MS);
  const isOfTerms = (one: Happening): boolean => contestedTerm(one) > lastLedTerm && contestedTerm(one) <= election.term;
  const isResignation = (one: Happening): boolean => one.name === election.to && one.term === election.term && one.role === 'follower';
  return model.happenings
    .filter((one) => isOfTerms(one) && one.at >= earliest && one.at <= latest(one))
    // The last step has the victory.
    .filter((one) => one.role !== 'leader' && !isResignation(one) && sentenceOf(model, one) !== null)
    .toSorted((a, b) => contestedTerm(a) - contestedTerm(b) || rank(a) - rank(b));
}

/** Returns the names of today's members, and of the two leaders if they have left since. */
function namesOf(model: Model, { from, to }: Election): string[] {
  return [...new Set([...listed(model).map(({ name }) => name), from ?? to, to])];
}

/** A member without events may have been down, or may have restarted since, so it gets no role. */
function initialRole(name: string, { from, to, cause }: Election, events: Happening[]): string {
  const opening = name === from ? OPENINGS.get(cause) : undefined;
  if (opening) return opening.role;
  return name === to || events.some((one) => one.name === name) ? 'follower' : 'unknown';
}

function openingOf({ from, cause }: Election): string {
  const words = OPENINGS.get(cause)?.words;
  if (words) return from === null ? `The leader ${words}.` : `${leading(called(from))}, the leader, ${words}.`;
  return cause === 'start' ? 'The members start without a leader.' : `An election begins, with the cause “${cause}”.`;
}

function resultOf(election: Election): string {
  const gap = election.leaderless_ms === null ? '' : `, after ${leaderlessOf(election)} without a leader`;
  return `${leading(called(election.to))} becomes the leader in term ${election.term}${gap}.`;
}

function movementOf(model: Model, one: Happening, names: string[]): Movement {
  const node = names.indexOf(one.name);
  const message = (to: number, kind: string): Message => ({ from: node, to, kind, isLost: false });
  if (one.kind === 'election_started') {
    return { kind: 'message', messages: names.flatMap((_, other) => (other === node ? [] : message(other, 'RequestVote'))) };
  }
  const candidate = names.indexOf(model.members.get(one.to ?? '')?.name ?? '');
  if (one.kind !== 'vote_answered' || candidate < 0) return { kind: 'node', node };
  const granted = one.pre_vote ? 'PreVoteGranted' : 'VoteGranted';
  return { kind: 'message', messages: [message(candidate, one.answer === 'granted' ? granted : 'VoteRefused')] };
}

/** Tells one of `elections`. `hasVotes` is false once no member remembers more than the record has. */
export function replay(model: Model, elections: Election[], election: Election): { story: Story; hasVotes: boolean } {
  const { term, from, to } = election;
  const previous = elections[elections.indexOf(election) - 1];
  const names = namesOf(model, election);
  const events = eventsOf(model, election, previous?.term ?? 0).filter(({ name }) => names.includes(name));
  // The ring leaves out a term of 0.
  const termBefore = events[0] ? contestedTerm(events[0]) - 1 : 0;
  let nodes = names.map((name): NodeState => {
    const role = initialRole(name, election, events);
    return { role, term: role === 'unknown' ? 0 : termBefore, log: [], commit: 0, applied: 0 };
  });
  const steps: Step[] = [];
  const become = (name: string, state: Partial<NodeState>): void => {
    nodes = nodes.map((node, at) => (names[at] === name ? { ...node, ...state } : node));
  };
  const add = (sentence: string, movement: Movement): void => {
    steps.push({ chapter: `The election of term ${term}`, sentence, movement, nodes, cutLinks: [], checks: [] });
  };
  add(openingOf(election), from === null ? { kind: 'cluster' } : { kind: 'node', node: names.indexOf(from) });
  // A pre-candidate repeats its request.
  const distinct = new Map(events.map((one) => [`${one.term} ${sentenceOf(model, one)}`, one]));
  for (const one of distinct.values()) {
    const isLost = ['down', 'silent'].includes(nodes[names.indexOf(one.name)]!.role);
    if (one.role) become(one.name, { role: one.role, term: one.term });
    else if (isLost) become(one.name, { role: 'follower' });
    add(sentenceOf(model, one)!, movementOf(model, one, names));
  }
  // A leader whose events are gone would otherwise stay a second leader.
  if (from !== null && nodes[names.indexOf(from)]!.role === 'leader') become(from, { role: 'unknown', term: 0 });
  become(to, { role: 'leader', term });
  add(resultOf(election), { kind: 'node', node: names.indexOf(to) });
  return { story: { names, steps, showsLogs: false }, hasVotes: events.length > 0 };
}
