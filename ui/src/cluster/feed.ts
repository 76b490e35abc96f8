// The stream of what all members say, from the node that served the page.

import { batch, signal } from '@preact/signals';
import type { Load, Report, Sent } from '../api';
import { learnWhatIsAllowed } from '../login/session';
import { type Samples, withSample } from '../overview/samples';
import { EMPTY, type Model, take } from './model';
import { shareStream } from './stream';
import { atTick } from './tick';

export const model = signal<Model>(EMPTY);
/** Apart from the model, which changes much more often. */
export const samples = signal<Samples>(new Map());
export const isConnected = signal(true);

type OnSent = (from: string, sent: Sent) => void;
const watchers = new Set<OnSent>();

/** Calls back with each message that is shown, until the returned function is called. */
export function onSent(watcher: OnSent): () => void {
  watchers.add(watcher);
  return () => watchers.delete(watcher);
}

/** What each member acknowledged last, and in which term. */
const acknowledged = new Map<string, string>();

/** An acknowledgement that says nothing new answers a heartbeat. */
function asShown(from: string, sent: Sent): Sent {
  if (sent.message !== 'Appended') return sent;
  const now = `${sent.term} ${sent.index}`;
  const isNews = (acknowledged.get(from) ?? now) !== now;
  acknowledged.set(from, now);
  return isNews ? sent : { ...sent, message: 'HeartbeatReply' };
}

/** Reports that come together change the page once. */
let waiting: { report: Report; at: number }[] = [];

function flush(): void {
  const reports = waiting;
  waiting = [];
  batch(() => {
    model.value = reports.reduce((known, { report, at }) => take(known, report, at), model.value);
    for (const { report } of reports.filter((one) => one.report.kind === 'load')) {
      const member = model.value.members.get(report.node_id ?? report.name);
      if (member) samples.value = withSample(samples.value, member.id, { ...(report as Load & Report), at: report.time_ms + member.behindMs });
    }
  });
}

function hear(report: Report, at: number): void {
  if (report.kind === 'sent') {
    // All members compare digests with each other all the time, which is no part of Raft and would hide what is.
    if ((report as Sent).message === 'StateDigests') return;
    const from = report.node_id ?? report.name;
    const sent = asShown(from, report as Sent & Report);
    for (const watcher of watchers) watcher(from, sent);
    return;
  }
  // A timer and not a frame: pages in the background have none.
  if (waiting.length === 0) atTick(200, flush);
  waiting.push({ report, at });
}

export function follow(): void {
  shareStream((event) => {
    isConnected.value = event.kind !== 'lost';
    if (event.kind === 'report') hear(JSON.parse(event.text) as Report, event.at);
    if (event.kind !== 'open') return;
    // The stream begins with all that is kept.
    waiting = [];
    model.value = { ...EMPTY, here: model.value.here };
    void learnWhatIsAllowed();
  });
}
