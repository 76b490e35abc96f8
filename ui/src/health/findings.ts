// The cluster's health as the node that serves the web UI reports it. Every view takes its judgements from here.

import { computed } from '@preact/signals';
import type { Finding, HealthReport } from '../api';
import { isConnected, model } from '../cluster/feed';
import type { Member } from '../cluster/model';

const unknown = (severity: HealthReport['severity'], headline: string, summary: string): HealthReport => ({ severity, headline, summary, findings: [] });

export const health = computed(() => {
  const here = model.value.members.get(model.value.here ?? '');
  if (!isConnected.value) {
    const summary = here ? `Node ${here.name}, which serves this page, is not responding. The data below is out of date.` : 'The node that serves this page is not responding.';
    return unknown('critical', 'Disconnected', summary);
  }
  if (!here?.status) return unknown('warning', 'Connecting', 'Waiting for the first status report…');
  return here.status.health;
});

/** The findings that are more than advice, the worst first. */
export const problems = computed(() => health.value.findings.filter(({ severity }) => severity !== 'advice'));

export const problemsOf = ({ name }: Member): Finding[] => problems.value.filter(({ subject }) => subject === name);

export const clusterHas = (...codes: string[]) => problems.value.some(({ code }) => codes.includes(code));

export const memberHas = (member: Member, ...codes: string[]) => problemsOf(member).some(({ code }) => codes.includes(code));

export const isDown = (member: Member) => memberHas(member, 'member_down');

/** Returns a running member's worst problem as a label, such as "slow disk", for places where no sentence fits. */
export function problemLabel(member: Member): string | undefined {
  return isDown(member) ? undefined : problemsOf(member)[0]?.code.replaceAll('_', ' ').replace('cpu', 'CPU');
}
