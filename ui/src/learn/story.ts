// What the player plays: steps of one sentence and one movement each.

export interface NodeState {
  role: string;
  term: number;
  /** The term of each entry. */
  log: number[];
  commit: number;
  applied: number;
}

/** Nodes are numbered from 0. */
export interface Message {
  from: number;
  to: number;
  kind: string;
  /** Shown in place of the kind. */
  label?: string;
  isLost: boolean;
}

export type Movement =
  /** One message, which may go to several nodes. */
  | { kind: 'message'; messages: Message[] }
  | { kind: 'node' | 'log' | 'request' | 'response'; node: number }
  /** A fault, a repair, or time that passes. */
  | { kind: 'cluster' };

/** What a step of a scenario is about. */
export type Topic = 'plot' | 'timeout' | 'candidacy' | 'vote' | 'denial' | 'following' | 'contact'
  | 'append' | 'entries' | 'copy' | 'acknowledgement' | 'commit' | 'commit-notice';

export interface Step {
  topic?: Topic;
  chapter: string;
  sentence: string;
  movement: Movement;
  /** After the movement. */
  nodes: NodeState[];
  cutLinks: { from: number; to: number }[];
  /** What the scenario verifies after this step. */
  checks: { text: string; holds: boolean }[];
}

export interface Lesson {
  name: string;
  about: string;
  story: Story;
}

export interface Story {
  names: string[];
  steps: Step[];
  showsLogs: boolean;
  /** The content of the entry at each index, to draw logs with it. */
  contents?: string[];
}
