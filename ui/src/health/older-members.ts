// Older members send no vitals, so during an upgrade the findings lack their problems. Their relayed status has them as reasons.

import type { Finding, HealthReport, Status } from '../api';

/** For members without `reason_codes`. These are the texts of released programs, so they never change. */
const CODES: [RegExp, string][] = [
  [/^no leader is known/, 'no_leader'],
  [/^no majority/, 'no_quorum'],
  [/^the leader does not hear/, 'unheard'],
  [/has not caught up/, 'not_caught_up'],
  [/does not vote yet/, 'not_voting'],
  [/are not applied yet/, 'unapplied'],
  [/--quota-bytes/, 'quota_exceeded'],
  [/--disk-reserve/, 'disk_low'],
  [/alarm NOSPACE/, 'alarm_raised'],
];

/** Returns the code of each of a member's reasons. */
export function reasonCodes({ reasons, reason_codes }: Status): (string | null)[] {
  return reason_codes ?? reasons.map((reason) => CODES.find(([pattern]) => pattern.test(reason))?.[1] ?? null);
}

/** Findings about the cluster, and the reason that each gives an older member, where the two codes differ. */
const EXPLAINS: Record<string, string> = { no_quorum: 'no_leader', memory_quota_exceeded: 'quota_exceeded' };

/** Adds a finding for each older member that has reasons which the report does not explain. */
export function withOlderMembers(report: HealthReport, statuses: Status[]): HealthReport {
  const explained = new Set<string | null>(report.findings.flatMap(({ code, subject }) => (subject ? [] : [code, EXPLAINS[code] ?? code])));
  const added = statuses.filter((status) => !status.health).flatMap((status): Finding[] => {
    const reasons = reasonCodes(status).flatMap((code, at) => (explained.has(code) ? [] : { code, text: status.reasons[at] }));
    if (reasons.length === 0) return [];
    return [{
      severity: 'warning',
      code: reasons.findLast(({ code }) => code)?.code ?? 'waiting',
      subject: status.name,
      summary: `Node ${status.name}, which runs an older version, ${status.healthy ? 'has a problem' : 'is not ready'}.`,
      advice: `It reports: ${reasons.map(({ text }) => text).join('; ')}.`,
      runbook: '',
    }];
  });
  if (added.length === 0) return report;
  const findings = [...report.findings, ...added];
  return report.severity ? { ...report, findings } : { ...report, findings, severity: 'warning', headline: 'Needs attention' };
}
