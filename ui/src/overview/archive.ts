// What is known about the archive: the archiver's latest report to any member.

import type { Model } from '../cluster/model';

export interface Archive {
  ageMs: number;
  /** Committed entries after the last one that was reported as stored. */
  behind: number;
  /** Null if there is no base backup that the log continues. */
  baseAgeMs: number | null;
}

export function archiveOf(model: Model): Archive | null {
  const members = [...model.members.values()];
  const commit = Math.max(...members.map(({ status }) => status?.commit_index ?? 0));
  const reports = members.flatMap(({ status, heardAt, behindMs }) => {
    if (!status?.archive) return [];
    const { age_ms, last_index, base_time_ms } = status.archive;
    const ageMs = age_ms + Date.now() - heardAt;
    const baseAgeMs = base_time_ms === null ? null : Date.now() - behindMs - base_time_ms;
    return { ageMs, behind: Math.max(0, commit - last_index), baseAgeMs };
  });
  return reports.sort((a, b) => a.ageMs - b.ageMs)[0] ?? null;
}
