// During an upgrade, the node that serves the web UI relays the reports of older members, which have no `reason_codes`.
// These are the texts of released programs, so they never change.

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

export function codeOfOlderMember(reason: string): string | null {
  return CODES.find(([pattern]) => pattern.test(reason))?.[1] ?? null;
}
