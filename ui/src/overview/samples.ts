// The members' load samples, and how they combine into figures for the cluster.

import type { LatencyCounts, Load } from '../api';

/** `at` is the end of the sample by the browser's clock. */
export type Sample = Load & { time_ms: number; at: number };

/** By member ID, oldest first. */
export type Samples = ReadonlyMap<string, readonly Sample[]>;

export const STEP_MS = 2_000;
export const WINDOW_MS = 300_000;
/** A cluster that has just started gets a shorter time axis. */
const WINDOW_MIN_MS = 60_000;
/** The samples that cover an instant have arrived by this long after it. */
const SETTLE_MS = STEP_MS + 500;
/** A sample's end is by the wall clock and its length by a monotonic one, so neighbours may not quite touch. */
const SLACK_MS = 100;

export function withSample(samples: Samples, id: string, sample: Sample): Samples {
  // A member sends all of its samples again after a reconnect.
  const kept = (samples.get(id) ?? []).filter(({ time_ms, at }) => time_ms !== sample.time_ms && at > sample.at - WINDOW_MS - SETTLE_MS);
  return new Map(samples).set(id, [...kept, sample].sort((a, b) => a.at - b.at));
}

/** An instant on the time axis, with one sample from each member that reported on it. */
export interface Slice {
  at: number;
  samples: Sample[];
}

/** Lines up the members' samples, which each takes at its own moments. */
export function slices(members: (readonly Sample[])[], now: number): Slice[] {
  const end = Math.floor((now - SETTLE_MS) / STEP_MS) * STEP_MS;
  const oldest = Math.min(end - WINDOW_MIN_MS, ...members.map((samples) => samples[0]?.at ?? end));
  const count = Math.floor(Math.min(end - oldest, WINDOW_MS) / STEP_MS);
  return Array.from({ length: count + 1 }, (_, step) => {
    const at = end - (count - step) * STEP_MS;
    const covers = (sample: Sample) => at <= sample.at && at > sample.at - sample.interval_ms - SLACK_MS;
    return { at, samples: members.flatMap((samples) => samples.find(covers) ?? []) };
  });
}

export const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);

export const requests = (counts: LatencyCounts) => sum(counts.map(([, count]) => count));

/** Returns the upper bound of the bucket with this quantile, in milliseconds, or null without requests. */
export function quantile(counts: LatencyCounts, share: number): number | null {
  let left = share * requests(counts);
  for (const [boundUs, count] of counts.toSorted((a, b) => a[0] - b[0])) {
    left -= count;
    if (left <= 0) return boundUs / 1_000;
  }
  return null;
}
