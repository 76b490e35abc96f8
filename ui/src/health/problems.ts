// Turns what the members report into problems in plain words. The original error stays available as the detail.

import { type Member, type Model, called, followOf, isResponding, listed } from '../cluster/model';
import { capitalized, elapsed, joined, percent, size } from '../format';
import { archiveOf } from '../overview/archive';
import type { Samples } from '../overview/samples';
import { codeOfOlderMember } from './older-members';

export interface Problem {
  /** Stays the same while the figures in the text change, so that an open detail stays open. */
  id: string;
  title: string;
  advice: string;
  /** What a node reported, verbatim. */
  detail?: string;
  /** A page in docs/runbooks. */
  runbook?: string;
}

/** As in the alert KuberaftNearQuota. */
export const NEAR_QUOTA = 0.8;

export function problemsOf(model: Model, samples: Samples): Problem[] {
  const members = listed(model);
  const found = [...members.filter((member) => member.silent).map((member) => unreachable(model, member)), ...reported(members)];
  const isFull = found.some(({ runbook }) => runbook === 'near-quota');
  const unreported = followProblems(model).filter(({ id }) => !found.some((problem) => problem.id === id));
  return [...found, ...unreported, ...(isFull ? [] : nearQuota(model, samples)), ...archiveProblems(model)];
}

/** Advice for each `cause` of a member's silence. */
const CAUSES = new Map<string | null, string>([
  ['refused', 'It refuses connections, so its process is probably not running.'],
  ['certificate', 'The two nodes do not accept each other’s certificates.'],
  ['unresolved', 'Its address cannot be resolved.'],
  ['timeout', 'It does not respond in time. Its machine may be down, overloaded or cut off.'],
  ['stranger', 'Something other than this member responds at its address.'],
]);

function unreachable(model: Model, { id, name, silent }: Member): Problem {
  const [who, detail] = [called(name), silent!.why || undefined];
  if (isResponding(model, id)) {
    const here = called(model.members.get(model.here ?? '')?.name ?? 'this node');
    return { id, title: `${capitalized(here)} gets no status from ${who}`, advice: 'The leader still hears from it, so probably only the link between the two is down.', detail };
  }
  const advice = CAUSES.get(silent!.cause) ?? 'The connection to it was lost. Check its process and the network.';
  return { id, title: `${capitalized(who)} is not responding`, advice, detail, runbook: 'member-down' };
}

/** What a reason in a member's status means, by its code: a title, advice and a runbook. */
const REASONS = new Map<string | null, [(who: string) => string, string, string?]>([
  ['no_leader', [(who) => `There is no leader on ${who}`, 'Writes and consistent reads fail there until a majority elects one.', 'no-leader']],
  ['no_quorum', [(who) => `There is no quorum on ${who}`, 'Writes and consistent reads fail there until a majority responds.', 'no-leader']],
  ['unheard', [(who) => `The leader receives nothing from ${who}`, 'Check the network in that direction.', 'slow-peer']],
  ['not_caught_up', [(who) => `The data is not up to date on ${who}`, 'A member is not ready until it has caught up with the leader.']],
  ['not_voting', [(who) => `The promotion to voter is pending for ${who}`, 'Do not stop another member until it is complete.']],
  ['unapplied', [(who) => `Apply is behind on ${who}`, 'Reads there wait until it has caught up.', 'apply-stalled']],
  ['quota_exceeded', [() => 'The store has reached its quota', 'New data is rejected. Delete keys, or raise --quota-bytes on all members.', 'near-quota']],
  ['disk_low', [(who) => `The disk is nearly full on ${who}`, 'No new data is stored there. Enlarge the disk, delete other files, or delete keys and compact.', 'disk-low']],
  ['alarm_raised', [() => 'An administrator has raised the NOSPACE alarm', 'New data is rejected until “etcdctl alarm disarm” clears it.']],
  ['fenced', [() => 'This cluster is fenced', 'It refuses writes, and its data may be out of date. Move its clients to the promoted standby.', 'fenced']],
  ['follow_trouble', [() => 'This cluster has trouble following its source', 'Its data may be out of date.', 'follow-stopped']],
]);

/** Errors of libraries, which some reasons quote. */
const RAW_ERROR = /tls|https?:|os error|h2 |transport error|connection refused/i;

/** Members that report the same thing share one problem. */
function reported(members: Member[]): Problem[] {
  const groups = new Map<string, { reason: string; code: string | null; names: string[] }>();
  for (const { name, status } of members.filter((member) => !member.silent)) {
    for (const [at, reason] of (status?.reasons ?? []).entries()) {
      const code = status?.reason_codes ? (status.reason_codes[at] ?? null) : codeOfOlderMember(reason);
      const id = code ?? reason.replaceAll(/\d+/g, '');
      groups.set(id, { reason, code, names: [...(groups.get(id)?.names ?? []), called(name)] });
    }
  }
  return [...groups].map(([id, { reason, code, names }]) => {
    const [rule, who] = [REASONS.get(code), joined([...new Set(names)])];
    if (rule) return { id, title: rule[0](who), advice: rule[1], detail: reason, runbook: rule[2] };
    if (RAW_ERROR.test(reason)) return { id, title: `An error was reported by ${who}`, advice: 'This is usually a failed connection to another member.', detail: reason };
    return { id, title: `A message from ${who}`, advice: `${capitalized(reason)}.` };
  });
}

/** The follow state shows these even if no member gives them as a reason. */
function followProblems(model: Model): Problem[] {
  const { phase, problem } = followOf(model) ?? {};
  if (!problem && phase !== 'fenced' && phase !== 'stopped') return [];
  const id = phase === 'fenced' ? 'fenced' : 'follow_trouble';
  const [title, advice, runbook] = REASONS.get(id)!;
  return [{ id, title: title(''), advice, detail: problem ?? undefined, runbook }];
}

function nearQuota(model: Model, samples: Samples): Problem[] {
  const { bytes = 0, quota_bytes = 0 } = samples.get(model.here ?? '')?.at(-1) ?? {};
  if (quota_bytes === 0 || bytes < NEAR_QUOTA * quota_bytes) return [];
  const advice = `It holds ${size(bytes)} of ${size(quota_bytes)}. At the quota, new data is rejected.`;
  return [{ id: 'quota', title: `The store is at ${percent(bytes / quota_bytes)} of its quota`, advice, runbook: 'near-quota' }];
}

function archiveProblems(model: Model): Problem[] {
  const archive = archiveOf(model);
  const problem = (title: string, advice: string) => [{ id: 'archive', title, advice, runbook: 'archive' }];
  if (archive?.isStale) return problem(`The archiver has not reported for ${elapsed(archive.ageMs)}`, 'Writes since then may not be in the archive.');
  if (archive?.baseAgeMs === null) return problem('The archive has no current base backup', 'Its newest entries cannot be restored until the archiver has taken one.');
  return [];
}
