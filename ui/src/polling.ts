// Keeps a report up to date while a component shows it.

import { useEffect, useState } from 'preact/hooks';
import { type Refused, askJson } from './api';
import { isConnected } from './cluster/feed';

/** A slow response is followed by a pause this many times as long, so that an open tab adds little load. */
const PAUSE_FACTOR = 3;

/** Each denial is a line in the audit log. */
export const DENIED_MS = 10_000;

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => { setTimeout(resolve, ms); });

/**
 * Returns a function that takes a request's duration, and returns the shorter of it and the one before. An expensive request is slow
 * each time. A single slow one has met a paused node, and what it returned is the most likely to be out of date.
 */
export function usualDuration(): (tookMs: number) => number {
  let previousMs = 0;
  return (tookMs) => {
    const usualMs = Math.min(previousMs, tookMs);
    previousMs = tookMs;
    return usualMs;
  };
}

interface Polled<T> {
  /** The last response. It outlasts a failure, unless that was a denial. */
  report: T | null;
  error: string;
}

export function usePolled<T>(path: string, intervalMs: number, isPaused = false): Polled<T> {
  const [state, setState] = useState<Polled<T>>({ report: null, error: '' });
  useEffect(() => {
    const stop = new AbortController();
    let timer: ReturnType<typeof setTimeout> | undefined;
    const usual = usualDuration();
    const load = async (): Promise<void> => {
      const started = performance.now();
      let pauseMs = intervalMs;
      try {
        setState({ report: await askJson<T>(path, { signal: stop.signal }), error: '' });
      } catch (error) {
        const { status, message } = error as Refused;
        const isDenied = [401, 403].includes(status);
        if (isDenied) pauseMs = DENIED_MS;
        if (!stop.signal.aborted) setState(({ report }) => ({ report: isDenied ? null : report, error: message }));
      }
      if (!stop.signal.aborted) timer = setTimeout(load, Math.max(pauseMs, PAUSE_FACTOR * usual(performance.now() - started)));
    };
    if (!isPaused) void load();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
    // When the stream is back, so is the node, and whatever was polled before is out of date.
  }, [path, intervalMs, isPaused, isConnected.value]);
  return state;
}
