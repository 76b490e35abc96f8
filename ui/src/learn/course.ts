// The order of the lessons, and which steps of its scenario each one shows at first.

import type { Step, Story, Topic } from './story';

/** From easy to hard. Every lesson also shows its plot: faults, requests, changes of the leader, and discarded entries. */
export const COURSE: Record<string, Topic[]> = {
  'replicate-log-1': ['append', 'entries', 'copy', 'acknowledgement', 'commit', 'commit-notice'],
  'election-3': ['timeout', 'candidacy', 'vote'],
  'election-2': ['timeout', 'candidacy', 'vote', 'denial', 'commit'],
  'replicate-log-2': ['contact', 'append', 'entries', 'copy', 'acknowledgement', 'commit', 'commit-notice'],
  'election-4': ['contact', 'timeout', 'candidacy', 'vote', 'following'],
  'replicate-log-3': ['append', 'commit'],
  'election-1': ['timeout', 'candidacy', 'denial'],
};

/** A story of this length is shown whole. */
const STEPS_WANTED = 20;

export interface Abridged extends Story {
  /** The index of each step in the whole story. */
  origins: number[];
}

/** Keeps the plot, and one step on each of `topics` in each stretch between two of its steps, unless it has been told before. */
export function abridged(story: Story, topics: Topic[]): Abridged {
  if (story.steps.length <= STEPS_WANTED) return { ...story, origins: [...story.steps.keys()] };
  const chosen = new Map<string, Step>();
  const told = new Set<string>();
  let stretch = 0;
  for (const step of story.steps) {
    if (step.topic === 'plot') stretch += 1;
    else if (!step.topic || !topics.includes(step.topic) || told.has(step.sentence)) continue;
    const place = `${stretch} ${step.chapter} ${step.topic}`;
    // Of several candidacies, the last one shows how far the terms have risen.
    if (chosen.has(place) && step.topic !== 'candidacy') continue;
    chosen.set(place, step);
    told.add(step.sentence);
  }
  const kept = new Set(chosen.values());
  // The last picture must have the roles with which the story ends.
  const changesRole = ({ nodes }: Step, at: number): boolean => nodes.some(({ role }, node) => role !== story.steps[at - 1]?.nodes[node]!.role);
  kept.add(story.steps.findLast(changesRole)!);
  const steps: Step[] = [];
  for (const step of story.steps) {
    if (kept.has(step)) steps.push({ ...step, checks: [] });
    steps.at(-1)?.checks.push(...step.checks);
  }
  return { ...story, steps, origins: story.steps.flatMap((step, at) => (kept.has(step) ? at : [])) };
}
