// A revision with its time.

import { useSignal } from '@preact/signals';
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import { askJson } from '../api';
import { dateAndTime } from '../format';
import { outage } from '../health/availability';

export function Revision({ revision, time }: { revision: number; time: string | null }): JSX.Element {
  if (time === null) return <>Revision {revision}</>;
  // HTML allows only milliseconds in `datetime`.
  const date = new Date(time);
  return <>Revision {revision} · <time dateTime={date.toISOString()} title={time}>{dateAndTime(date)}</time></>;
}

/** Asks the node for the time. Key it by the revision, so that it never shows another one's. */
export function LookedUpRevision({ revision }: { revision: number }): JSX.Element {
  const time = useSignal<string | null>(null);
  useEffect(() => {
    if (outage.value) return;
    askJson<{ time: string | null }>(`/v1/revision?revision=${revision}`)
      .then((found) => { time.value = found.time; })
      // The value is useful without its time.
      .catch(() => {});
  }, [revision, time, outage.value]);
  return <Revision revision={revision} time={time.value} />;
}
