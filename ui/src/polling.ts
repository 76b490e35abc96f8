// Keeps a report up to date while a component shows it.

import { useEffect, useState } from 'preact/hooks';
import { type Refused, askJson } from './api';

/** A slow response is followed by a pause this many times as long, so that an open tab adds little load. */
const PAUSE_FACTOR = 3;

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
    const load = async (): Promise<void> => {
      const started = performance.now();
      try {
        setState({ report: await askJson<T>(path, { signal: stop.signal }), error: '' });
      } catch (error) {
        const { status, message } = error as Refused;
        if (!stop.signal.aborted) setState(({ report }) => ({ report: [401, 403].includes(status) ? null : report, error: message }));
      }
      if (!stop.signal.aborted) timer = setTimeout(load, Math.max(intervalMs, PAUSE_FACTOR * (performance.now() - started)));
    };
    if (!isPaused) void load();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [path, intervalMs, isPaused]);
  return state;
}
