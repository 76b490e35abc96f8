// Turns what the members report into problems in plain words. The original error stays available as the detail.

import { type Member, type Model, called, isResponding, listed } from '../cluster/model';
import { capitalized, elapsed, joined, percent, size } from '../format';
import { archiveOf } from '../overview/archive';
import type { Samples } from '../overview/samples';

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
  return [...found, ...(isFull ? [] : nearQuota(model, samples)), ...archiveProblems(model)];
}

/** The likely cause of a connection error. The first match counts. */
const CAUSES: [RegExp, string][] = [
  [/connection refused/i, 'It refuses connections, so its process is probably not running.'],
  [/certificate/, 'The two nodes do not accept each other’s certificates.'],
  [/does not resolve|no (IP )?address/, 'Its address cannot be resolved.'],
  [/in time/, 'It does not respond in time. Its machine may be down, overloaded or cut off.'],
  [/belongs to cluster|answers as node|is no member/, 'Something other than this member responds at its address.'],
];

function unreachable(model: Model, { id, name, silent }: Member): Problem {
  const [who, detail] = [called(name), silent!.why || undefined];
  if (isResponding(model, id)) {
    const here = called(model.members.get(model.here ?? '')?.name ?? 'this node');
    return { id, title: `${capitalized(here)} gets no status from ${who}`, advice: 'The leader still hears from it, so probably only the link between the two is down.', detail };
  }
  const advice = CAUSES.find(([pattern]) => pattern.test(silent!.why))?.[1] ?? 'The connection to it was lost. Check its process and the network.';
  return { id, title: `${capitalized(who)} is not responding`, advice, detail, runbook: 'member-down' };
}

/** What a reason in a member's status means: its pattern, a title, advice and a runbook. */
const REASONS: [RegExp, (who: string) => string, string, string?][] = [
  [/^no leader is known/, (who) => `There is no leader on ${who}`, 'Writes and consistent reads fail there until a majority elects one.', 'no-leader'],
  [/^no majority/, (who) => `There is no quorum on ${who}`, 'Writes and consistent reads fail there until a majority responds.', 'no-leader'],
  [/^the leader does not hear/, (who) => `The leader receives nothing from ${who}`, 'Check the network in that direction.', 'slow-peer'],
  [/has not caught up/, (who) => `The data is not up to date on ${who}`, 'A member is not ready until it has caught up with the leader.'],
  [/does not vote yet/, (who) => `The promotion to voter is pending for ${who}`, 'Do not stop another member until it is complete.'],
  [/are not applied yet/, (who) => `Apply is behind on ${who}`, 'Reads there wait until it has caught up.', 'apply-stalled'],
  [/--quota-bytes/, () => 'The store has reached its quota', 'New data is rejected. Delete keys, or raise --quota-bytes on all members.', 'near-quota'],
  [/--disk-reserve/, (who) => `The disk is nearly full on ${who}`, 'Enlarge it, or delete other files.', 'disk-low'],
  [/alarm NOSPACE/, () => 'An administrator has raised the NOSPACE alarm', 'New data is rejected until “etcdctl alarm disarm” clears it.'],
];

/** Errors of libraries, which some reasons quote. */
const RAW_ERROR = /tls|https?:|os error|h2 |transport error/i;

/** Members that report the same thing share one problem. */
function reported(members: Member[]): Problem[] {
  const groups = new Map<string, { reason: string; names: string[] }>();
  const ruleOf = (reason: string) => REASONS.find(([pattern]) => pattern.test(reason));
  for (const { name, status } of members.filter((member) => !member.silent)) {
    for (const reason of status?.reasons ?? []) {
      const id = ruleOf(reason)?.[0].source ?? reason.replaceAll(/\d+/g, '');
      groups.set(id, { reason, names: [...(groups.get(id)?.names ?? []), called(name)] });
    }
  }
  return [...groups].map(([id, { reason, names }]) => {
    const [rule, who] = [ruleOf(reason), joined([...new Set(names)])];
    if (rule) return { id, title: rule[1](who), advice: rule[2], detail: reason, runbook: rule[3] };
    if (RAW_ERROR.test(reason)) return { id, title: `An error was reported by ${who}`, advice: 'This is usually a failed connection to another member.', detail: reason };
    return { id, title: `A message from ${who}`, advice: `${capitalized(reason)}.` };
  });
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
