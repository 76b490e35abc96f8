// The one thing about a moment that matters most. The latest event is often routine, such as a confirmation.

import { counted } from '../format';
import { type Moment, type ShownNode, lastIndexOf, leadersOf } from './recording';

export interface Headline {
  text: string;
  tone: 'good' | 'careful' | 'bad';
}

const AND = new Intl.ListFormat('en-GB');
const namesOf = (nodes: ShownNode[]): string => AND.format(nodes.map(({ name }) => name));
const majorityOf = ({ nodes }: Moment): number => Math.floor(nodes.length / 2) + 1;

/** Returns the running nodes that `node` has a link to, and itself. */
function reachedBy(node: ShownNode, { nodes, links }: Moment): ShownNode[] {
  const isCut = (other: ShownNode): boolean => links.some((link) => link.isCut && [link.a, link.b].every((end) => end === node.number || end === other.number));
  return nodes.filter((other) => other.isRunning && !isCut(other));
}

export function headlineOf(moment: Moment): Headline {
  const [leader, ...deposed] = leadersOf(moment);
  if (leader && deposed.length > 0) {
    const old = `${namesOf(deposed)} ${deposed.length === 1 ? 'has' : 'have'} not heard of it`;
    return { text: `${deposed.length === 1 ? 'Two' : 'Several'} leaders: ${leader.name} has won term ${leader.term}, but ${old}.`, tone: 'bad' };
  }
  const running = moment.nodes.filter(({ isRunning }) => isRunning);
  if (running.length < majorityOf(moment)) {
    return { text: `No majority: with ${running.length} of ${moment.nodes.length} nodes running, nothing can be committed.`, tone: 'bad' };
  }
  return leader ? aboutLeader(leader, moment) : aboutElection(running, moment);
}

function aboutLeader(leader: ShownNode, moment: Moment): Headline {
  const leads = `${leader.name} leads term ${leader.term}`;
  const reached = reachedBy(leader, moment);
  if (reached.length < majorityOf(moment)) return { text: `${leads}, but cannot reach a majority to commit.`, tone: 'bad' };
  const ahead = reached.filter(({ term }) => term > leader.term);
  if (ahead.length > 0) return { text: `${leads}, but the higher term of ${namesOf(ahead)} will depose it.`, tone: 'careful' };
  const last = lastIndexOf(leader);
  if (leader.commit < last) return { text: `${leads}, and waits for a majority to confirm entry ${last}.`, tone: 'good' };
  const missing = moment.nodes.filter((node) => !reached.includes(node));
  if (missing.length > 0) return { text: `${leads} with a majority, but cannot reach ${namesOf(missing)}.`, tone: 'careful' };
  const isCopied = leader.matched.every(([, index]) => index === last);
  return { text: isCopied ? `${leads}, and all logs agree.` : `${leads}, and brings the other logs up to date.`, tone: 'good' };
}

function aboutElection(running: ShownNode[], moment: Moment): Headline {
  const majority = majorityOf(moment);
  if (running.every((node) => reachedBy(node, moment).length < majority)) return { text: 'No leader, and no node can reach a majority.', tone: 'bad' };
  const term = Math.max(...running.map((node) => node.term));
  const candidates = running.filter((node) => node.role === 'candidate' && node.term === term);
  // A candidate has voted for itself, even if that is not on its disk yet.
  const voteOf = (node: ShownNode): number | null => (candidates.includes(node) ? node.number : node.term === term ? node.voted_for : null);
  const canWin = ({ number }: ShownNode): boolean => running.filter((node) => (voteOf(node) ?? number) === number).length >= majority;
  if (candidates.length > 1 && !candidates.some(canWin)) return { text: `Split vote: no candidate can win term ${term}, so all wait for a timeout.`, tone: 'bad' };
  return { text: `No leader: ${campaignOf(candidates, running, majority)}.`, tone: 'careful' };
}

function campaignOf(candidates: ShownNode[], running: ShownNode[], majority: number): string {
  const [first] = candidates;
  if (first && candidates.length > 1) return `${namesOf(candidates)} compete for term ${first.term}`;
  if (first) return `${first.name} is a candidate in term ${first.term}, and needs ${counted(majority - first.votes.length, 'more vote')}`;
  const asking = running.filter(({ role }) => role === 'pre_candidate');
  if (asking.length > 0) return `${namesOf(asking)} ${asking.length === 1 ? 'asks' : 'ask'} for pre-votes before starting an election`;
  return 'the first node whose timer expires will ask for votes';
}
