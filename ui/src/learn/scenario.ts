// Turns the trace of a scenario into a story.
//
// A step of the trace has the state after a whole turn of the simulator, which often includes the next few steps. So the story
// keeps a state of its own, and each step copies only the part that its sentence is about.

import { capitalized } from '../format';
import type { Message, Movement, NodeState, Step, Story, Topic } from './story';

/** Nodes are numbered from 1. */
interface TraceStep {
  node: number | null;
  kind: string;
  text: string;
  term: number | null;
  index: number | null;
  messages?: { from: number; to: number; kind: string; lost: boolean }[];
  detail: boolean;
  holds?: boolean;
  state: { role: string; term: number; applied: number }[];
}

/** As `GET /v1/scenarios/{name}` returns it. */
export interface Trace {
  scenario: string;
  about: string;
  nodes: number;
  steps: TraceStep[];
}

/** A new cluster has its configuration as entry 1. */
const FOUNDED: NodeState = { role: 'follower', term: 1, log: [1], commit: 0, applied: 0 };
const LOG_KINDS = new Set(['append', 'durable', 'commit', 'apply']);
const VOTE_RESPONSES = new Set(['PreVoteGranted', 'VoteGranted', 'VoteRefused']);

/** Node names stay in lower case. */
export const sentenceOf = (text: string) => `${/^n\d/.test(text) ? text : capitalized(text)}.`;
const isStopped = ({ role }: { role: string }): boolean => role === 'down' || role === 'starting';
const isNewCluster = ({ state }: TraceStep) => state.every(isStopped);

export function storyOf(trace: Trace): Story {
  const steps: Step[] = [];
  let nodes = Array.from({ length: trace.nodes }, () => FOUNDED);
  let [chapter, cutLinks, client] = ['', [] as Message[], 0];
  for (const [at, step] of trace.steps.entries()) {
    if (step.kind === 'section') {
      chapter = step.text.replace(/^\d+\. /, '');
      if (isNewCluster(step)) [nodes, cutLinks] = [nodes.map(() => FOUNDED), []];
    } else if (step.kind === 'check') {
      // After the dash comes the evidence.
      steps.at(-1)?.checks.push({ text: sentenceOf(step.text.split(' — ')[0]!), holds: step.holds === true });
    } else {
      if (step.kind === 'act') cutLinks = messagesOf(step);
      if (step.kind === 'ask') client = step.node! - 1;
      const before = nodes;
      nodes = advance(nodes, step);
      const movement = step.detail ? null : movementOf(trace.steps, at, client);
      // A decision is drawn as the response that carries it, which the decision's own words know nothing of.
      const isResponseLost = step.kind === 'vote' && movement?.kind === 'message' && movement.messages.every(({ isLost }) => isLost);
      const sentence = sentenceOf(step.text + (isResponseLost ? ', but the message is lost' : ''));
      // Retries teach nothing new.
      if (movement && sentence !== steps.at(-1)?.sentence) steps.push({ topic: topicOf(step, movement, before, nodes), chapter, sentence, movement, nodes, cutLinks, checks: [] });
    }
  }
  return { names: nodes.map((_, at) => `n${at + 1}`), steps, showsLogs: steps.some(({ movement }) => movement.kind === 'log') };
}

const MESSAGE_TOPICS: Record<string, Topic> = { VoteGranted: 'vote', VoteRefused: 'denial', AppendEntries: 'entries', Appended: 'acknowledgement' };
const ROLE_TOPICS: Record<string, Topic> = { pre_candidate: 'timeout', candidate: 'candidacy', follower: 'following' };

function topicOf(step: TraceStep, movement: Movement, before: NodeState[], after: NodeState[]): Topic | undefined {
  if (movement.kind === 'message') return MESSAGE_TOPICS[movement.messages[0]!.kind];
  if (movement.kind !== 'node' && movement.kind !== 'log') return 'plot';
  const was = before[movement.node]!;
  const is = after[movement.node]!;
  const leads = is.role === 'leader';
  if (leads !== (was.role === 'leader') || is.log.length < was.log.length) return 'plot';
  if (step.kind === 'append') return leads ? 'append' : 'copy';
  if (step.kind === 'commit') return leads ? 'commit' : 'commit-notice';
  if (step.kind === 'role') return step.term === null ? 'contact' : ROLE_TOPICS[is.role];
  return undefined;
}

/** A message to a node that is down is lost too. */
function messagesOf({ messages = [], state }: TraceStep): Message[] {
  return messages.map(({ from, to, kind, lost }) => ({ from: from - 1, to: to - 1, kind, isLost: lost || state[to - 1]!.role === 'down' }));
}

const isVoteResponse = (step: TraceStep) => step.messages?.some(({ kind }) => VOTE_RESPONSES.has(kind)) ?? false;

/** Returns null for a step that would only repeat the movement of another. */
function movementOf(trace: TraceStep[], at: number, client: number): Movement | null {
  const step = trace[at]!;
  const node = (step.node ?? 0) - 1;
  switch (step.kind) {
    case 'message':
      return isVoteResponse(step) ? null : { kind: 'message', messages: messagesOf(step) };
    case 'vote': {
      // A decision and the response that carries it are one step. A candidate that counts a vote sends nothing.
      const next = trace.slice(at + 1).find((later) => later.node === step.node && (later.kind === 'vote' || isVoteResponse(later)));
      return next?.kind === 'message' ? { kind: 'message', messages: messagesOf(next) } : null;
    }
    case 'arrival':
      return null;
    case 'durable':
      // A follower's acknowledgement says the same.
      return step.state[node]!.role === 'leader' ? { kind: 'log', node } : null;
    case 'ask':
      return { kind: 'request', node };
    case 'reply':
      return step.node === null ? { kind: 'response', node: client } : { kind: 'node', node };
    default:
      return step.node === null ? { kind: 'cluster' } : { kind: LOG_KINDS.has(step.kind) ? 'log' : 'node', node };
  }
}

function advance(nodes: NodeState[], step: TraceStep): NodeState[] {
  if (isNewCluster(step)) return nodes;
  return nodes.map((node, at) => {
    const { role, term, applied } = step.state[at]!;
    if (step.kind === 'act') return isStopped({ role }) ? { ...node, role } : node;
    if (step.kind === 'summary') return { ...node, role, term };
    if (step.node !== at + 1) return node;
    if (step.kind === 'append') return { ...node, log: logAfter(nodes, node.log, step) };
    if (step.kind === 'commit') return { ...node, commit: step.index! };
    if (step.kind === 'apply') return { ...node, applied: step.index! };
    if (step.kind !== 'role' && step.kind !== 'vote') return node;
    // A node restarts as a follower, and has forgotten what was committed.
    return isStopped(node) ? { ...node, role: 'follower', term: step.term ?? term, commit: 0, applied } : { ...node, role, term };
  });
}

/** An index within the log is a truncation from there on. Entries before the last one are copies of the leader's. */
function logAfter(nodes: NodeState[], log: number[], { index, term }: TraceStep): number[] {
  if (index! <= log.length) return log.slice(0, index! - 1);
  const leader = nodes.filter(({ role }) => role === 'leader').sort((a, b) => b.term - a.term)[0];
  return Array.from({ length: index! }, (_, at) => log[at] ?? (at + 1 < index! ? leader?.log[at] : undefined) ?? term!);
}
