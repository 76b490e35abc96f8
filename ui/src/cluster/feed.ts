// The stream of what all members say, from the node that served the page.

import { batch, signal } from '@preact/signals';
import type { Load, Report, Sent } from '../api';
import { learnWhatIsAllowed } from '../login/session';
import { type Samples, withSample } from '../overview/samples';
import { EMPTY, type Model, take } from './model';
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

function hear(report: Report): void {
  if (report.kind === 'sent') {
    const from = report.node_id ?? report.name;
    const sent = asShown(from, report as Sent & Report);
    for (const watcher of watchers) watcher(from, sent);
    return;
  }
  // A timer and not a frame: pages in the background have none.
  if (waiting.length === 0) atTick(200, flush);
  waiting.push({ report, at: Date.now() });
}

/** A frozen node or a dropped route closes no connection, so only the missing reports show it. */
const QUIET_DISCONNECTED_S = 5;
const QUIET_RECONNECT_S = 15;

export function follow(): void {
  const stream = new EventSource('/v1/cluster/events');
  // Counts ticks rather than time, so that a pause of the browser is not taken for one of the node.
  let quietS = 0;
  const watchdog = setInterval(() => {
    quietS += 1;
    if (quietS >= QUIET_DISCONNECTED_S) isConnected.value = false;
    // The browser does not try again after a response that is no stream.
    if (quietS < QUIET_RECONNECT_S && stream.readyState !== EventSource.CLOSED) return;
    clearInterval(watchdog);
    stream.close();
    follow();
  }, 1_000);
  stream.onopen = () => {
    // The stream begins with all that is kept.
    waiting = [];
    model.value = { ...EMPTY, here: model.value.here };
    isConnected.value = true;
    void learnWhatIsAllowed();
  };
  stream.onmessage = (event: MessageEvent<string>) => {
    quietS = 0;
    isConnected.value = true;
    hear(JSON.parse(event.data) as Report);
  };
  stream.onerror = () => { isConnected.value = false; };
}
