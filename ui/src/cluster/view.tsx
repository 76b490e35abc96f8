// The live cluster: the ring, the logs and the messages.

import { useSignal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import type { Sent } from '../api';
import { elapsed } from '../format';
import { isDown, memberHas, problemLabel } from '../health/findings';
import { seesEverything } from '../login/session';
import { Entries } from './entries';
import { isConnected, model, onSent } from './feed';
import { Flights, type Tone, toneOf } from './flights';
import { type Member, type Model, leaderOf, listed, nameOf } from './model';
import { type Disc, type Edge, Ring, restartTimer, way } from './ring';
import { Strips } from './strip';
import { refusal } from '../timeline/replay';

export function ClusterView() {
  const known = model.value;
  const members = listed(known);
  const flights = useMemo(() => new Flights(), []);
  useEffect(() => onSent((from, sent) => fly(flights, from, sent)), [flights]);
  const heard = members.filter((member) => member.status && !member.silent);
  const lead = leaderOf(known)?.status;
  const logs = heard.map(({ id, name, status }) => ({
    name,
    behind: lead ? lead.last_log_index - (lead.peers.find((peer) => peer.node_id === id)?.match_index ?? lead.last_log_index) : 0,
    last: status!.last_log_index,
    commit: status!.commit_index,
    applied: status!.applied_index,
    terms: status!.log_terms,
  }));
  return (
    <div class="columns">
      <section aria-labelledby="members-now">
        <h2 id="members-now">Members</h2>
        <Ring discs={members.map((member) => disc(known, member))} edges={isConnected.value ? edges(known, members) : []} flights={flights} heightRem={25} label="The members as a ring. The Members view has the same in a table." />
        <p class="legend soft">
          <span><span class="dot-sample beat" /> heartbeat or read</span> <span><span class="dot-sample ask" /> request</span>{' '}
          <span><span class="dot-sample yes" /> accepted</span> <span><span class="dot-sample no" /> rejected</span>{' '}
          <span>The arc around a follower is its election timer.</span>
        </p>
      </section>
      <div>
        <section aria-labelledby="logs">
          <h2 id="logs">Logs</h2>
          {logs.length > 0 ? <Strips logs={logs} /> : <p class="soft">No member is reporting its log.</p>}
          {seesEverything.value && <Entries last={known.members.get(known.here ?? '')?.status?.last_log_index ?? 0} />}
        </section>
        <Messages />
      </div>
    </div>
  );
}

function disc(known: Model, member: Member): Disc {
  const { id, name, status, silent } = member;
  const isHere = id === known.here;
  if (!isConnected.value) return { id, name, role: 'unknown', term: null, isHere };
  const problem = problemLabel(member);
  if (silent || !status) {
    return { id, name, role: 'silent', term: null, isHere, note: problem ?? (silent && status ? `for ${elapsed(Date.now() - silent.since)}` : 'no report yet') };
  }
  if (isDown(member)) return { id, name, role: 'silent', term: null, isHere };
  const isLearner = status.learners.some((learner) => learner.node_id === id);
  const timer =
    status.role === 'follower' && !isLearner && status.leader_silent_ms !== null
      ? { timeoutMs: status.election_timeout_ms, waitedMs: status.leader_silent_ms }
      : null;
  const progress = isLearner ? 'learner' : `commit ${status.commit_index.toLocaleString('en')}`;
  return { id, name, role: status.role, term: status.term, isHere, timer, isSick: problem !== undefined, note: problem ?? progress };
}

function isCutFrom(leader: Member, other: Member): boolean {
  const { peers, election_timeout_ms } = leader.status!;
  // The finding names only one end of a link.
  const isOtherEnd = peers.some(({ node_id, silent_ms }) => node_id === other.id && silent_ms > election_timeout_ms);
  return memberHas(other, 'member_down', 'cut_off') || (memberHas(leader, 'link_down') && isOtherEnd);
}

/** The leader's links, and those that are cut. */
function edges(known: Model, members: Member[]): Edge[] {
  const leader = leaderOf(known);
  const found: Edge[] = [];
  members.forEach((a, from) =>
    members.forEach((b, to) => {
      if (from >= to) return;
      const isCutHere = [a, b].some((one) => one.silent) && [a.id, b.id].includes(known.here ?? '');
      const other = a.id === leader?.id ? b : b.id === leader?.id ? a : null;
      const isCutThere = leader && other && isCutFrom(leader, other);
      found.push({ from, to, state: isCutHere || isCutThere ? 'cut' : other ? 'led' : 'idle' });
    }),
  );
  return found;
}

/** Members' probes and the web UI read all the time, and leases are renewed, so an idle cluster sends these too. */
const BACKGROUND = new Set(['ReadIndex', 'ReadIndexAt', 'LeaseQuestion', 'LeaseAnswer']);

const liveToneOf = ({ message }: Sent): Tone => (BACKGROUND.has(message) ? 'beat' : toneOf(message));

function fly(flights: Flights, from: string, sent: Sent): void {
  const members = listed(model.peek());
  const [a, b] = [from, sent.to].map((id) => members.findIndex((member) => member.id === id));
  if (a === undefined || b === undefined || a < 0 || b < 0) return;
  flights.send(...way(members.length, a, b), liveToneOf(sent), sent.message);
  // A follower that has waited for long does not hear what is sent to it.
  const status = members[b]!.status;
  const hears = status && (status.leader_silent_ms ?? Infinity) < status.election_timeout_ms / 2;
  if (hears && /^(Heartbeat|AppendEntries)$/.test(sent.message)) restartTimer(sent.to);
}

/** Enough for a write that a follower of five members forwards. */
const LINES_MAX = 10;

/** The latest messages in words; heartbeats are too many. */
function Messages() {
  const lines = useSignal<{ id: number; from: string; sent: Sent }[]>([]);
  useEffect(() => {
    let id = 0;
    let latest: typeof lines.value = [];
    const stop = onSent((from, sent) => {
      if (liveToneOf(sent) !== 'beat') latest = [{ id: ++id, from, sent }, ...latest].slice(0, LINES_MAX);
    });
    // Nobody reads a hundred lines a second.
    const timer = setInterval(() => { lines.value = latest; }, 500);
    return () => {
      stop();
      clearInterval(timer);
    };
  }, [lines]);
  return (
    <section aria-labelledby="messages">
      <h2 id="messages">Messages</h2>
      <ul class="messages">
        {lines.value.map(({ id, from, sent }) => <li key={id} class={liveToneOf(sent)}>{inWords(from, sent)}</li>)}
        {lines.value.length === 0 && <li class="soft">{isConnected.value && leaderOf(model.value) ? 'Only heartbeats and reads so far. Write a key to see replication.' : 'None at the moment.'}</li>}
      </ul>
    </section>
  );
}

function inWords(from: string, { to, message, term, index }: Sent): string {
  const about = [term === null ? '' : ` · term ${term}`, index === null ? '' : ` · entry ${index}`].join('');
  const why = message === 'VoteRefused' ? refusal(model.value, from, to) : '';
  return `${nameOf(model.value, from)} → ${nameOf(model.value, to)}: ${message}${about}${why && ` · ${why}`}`;
}
