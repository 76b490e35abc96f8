// The first lesson, for someone who has never heard of Raft. It is scripted, because a real trace begins with pre-votes.

import type { Lesson, Movement, NodeState, Step } from './story';

const NAMES = ['n1', 'n2', 'n3'] as const;
type Name = (typeof NAMES)[number];

/** A sentence, its movement, and what changes on each node. */
type Line = [string, Movement, Partial<Record<Name, Partial<NodeState>>>?];

const at = (kind: 'node' | 'request' | 'response', name: Name): Movement => ({ kind, node: NAMES.indexOf(name) });

function send(from: Name, to: Name[], kind: string, label: string): Movement {
  return { kind: 'message', messages: to.map((name) => ({ from: NAMES.indexOf(from), to: NAMES.indexOf(name), kind, label, isLost: false })) };
}

const CLUSTER: Movement = { kind: 'cluster' };
const FOLLOWER = { role: 'follower' };
const PENDING = { log: [1] };
const COMMITTED = { commit: 1 };
const BOTH = { log: [1, 2], commit: 2 };

const CHAPTERS: Record<string, Line[]> = {
  'Why there is a leader': [
    ['One server can fail, so three servers, called nodes, each keep a copy of the same data.', CLUSTER],
    ['To keep the copies equal, one node, the leader, decides the order of all changes, and the others follow it.', at('node', 'n1'),
      { n1: { role: 'leader' }, n2: FOLLOWER, n3: FOLLOWER }],
    ['A leader’s time in office is called a term, and terms are numbered, so that a newer leader can be told from an older one.', CLUSTER,
      { n1: { term: 1 }, n2: { term: 1 }, n3: { term: 1 } }],
  ],
  'How a change is saved': [
    ['A client asks to set x to 2, and the leader adds an entry to its log, the numbered list of changes below.', at('request', 'n1'), { n1: PENDING }],
    ['The change is not final yet, and the leader sends it to the followers.', send('n1', ['n2', 'n3'], 'AppendEntries', 'set x to 2'), { n2: PENDING, n3: PENDING }],
    ['n2 confirms that it has saved the change, so a majority has it, two nodes of three.', send('n2', ['n1'], 'Appended', 'saved')],
    ['That makes the change final, or committed, and the leader responds to the client.', at('response', 'n1'), { n1: COMMITTED }],
    ['The leader’s regular heartbeat shows the followers that it is alive, and what is committed.', send('n1', ['n2', 'n3'], 'Heartbeat', 'heartbeat'), { n2: COMMITTED, n3: COMMITTED }],
  ],
  'When the leader fails': [
    ['The leader crashes, and its heartbeats stop.', CLUSTER, { n1: { role: 'down' } }],
    ['n2 is the first to miss them, so it begins term 2 as a candidate for leader, and asks for votes.', send('n2', ['n3'], 'RequestVote', 'vote for me'), { n2: { role: 'candidate', term: 2 } }],
    ['n3 has one vote in each term, and gives it to n2, whose log is as up to date as its own.', send('n3', ['n2'], 'VoteGranted', 'yes'), { n3: { term: 2 } }],
    ['With its own vote, n2 has a majority and becomes the leader, and x is still 2.', at('node', 'n2'), { n2: { role: 'leader' } }],
    ['Two nodes are still a majority, so the next change is committed too, as an entry of term 2.', send('n2', ['n3'], 'AppendEntries', 'set x to 3'), { n2: BOTH, n3: BOTH }],
    ['n1 restarts, sees the higher term, follows n2, and receives the entry that it has missed.', send('n2', ['n1'], 'AppendEntries', 'set x to 3'), { n1: { ...FOLLOWER, ...BOTH, term: 2 } }],
  ],
};

function steps(): Step[] {
  let nodes = NAMES.map((): NodeState => ({ role: 'node', term: 0, log: [], commit: 0, applied: 0 }));
  return Object.entries(CHAPTERS).flatMap(([chapter, lines]) => lines.map(([sentence, movement, changes]) => {
    nodes = nodes.map((node, index) => ({ ...node, ...changes?.[NAMES[index]!] }));
    return { chapter, sentence, movement, nodes, cutLinks: [], checks: [] };
  }));
}

export const INTRODUCTION: Lesson & { title: string } = {
  name: 'introduction',
  title: 'Start here: what Raft is for',
  about: 'Raft lets several servers act as one store, which works as long as a majority of them does. This lesson is a simplified sketch. The others run the real code.',
  story: { names: [...NAMES], steps: steps(), showsLogs: false, contents: ['x = 2', 'x = 3'] },
};
