// Timers that end at the same moments, so that the browser draws once for all that has changed.

/** Calls `act` at the next multiple of `periodMs`. A timer may end a little early, so that is at least a few milliseconds away. */
export function atTick(periodMs: number, act: () => void): ReturnType<typeof setTimeout> {
  const earlyMs = 5;
  return setTimeout(act, periodMs + earlyMs - ((performance.now() + earlyMs) % periodMs));
}
