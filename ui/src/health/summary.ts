// Summarizes the cluster's quorum. It claims only what the node that serves the web UI knows.

import { type Member, type Model, called, followOf, hasReason, isResponding, leaderOf } from '../cluster/model';
import { capitalized } from '../format';

export type Tone = 'good' | 'careful' | 'bad';

export interface Summary {
  tone: Tone;
  headline: string;
  text: string;
}

export function summarize(model: Model, isConnected: boolean): Summary {
  const here = model.members.get(model.here ?? '');
  if (!isConnected) {
    const text = here ? `${capitalized(called(here.name))}, which serves this page, is not responding. The data below is out of date.` : 'The node that serves this page is not responding.';
    return { tone: 'bad', headline: 'Disconnected', text };
  }
  if (!here?.status) return { tone: 'careful', headline: 'Connecting', text: 'Waiting for the first status report…' };
  if (!here.status.cluster_id || here.status.voters.length === 0) {
    return { tone: 'careful', headline: 'Starting', text: `${capitalized(called(here.name))} has not joined a cluster yet.` };
  }
  const leader = leaderOf(model);
  return leader ? withLeader(model, leader) : withoutLeader(model, here);
}

const majorityOf = (voters: number) => Math.floor(voters / 2) + 1;
const responding = (count: number, voters: number) => `${count} of ${voters} voters ${count === 1 ? 'is' : 'are'} responding`;

function withLeader(model: Model, leader: Member): Summary {
  const { voters, term } = leader.status!;
  const heard = voters.filter((voter) => isResponding(model, voter.node_id)).map((voter) => model.members.get(voter.node_id));
  const majority = majorityOf(voters.length);
  const who = `${capitalized(called(leader.name))} is the leader (term ${term}${leadsSince(model, leader)}).`;
  const quorum = `${who} ${responding(heard.length, voters.length)}`;
  if (heard.length < majority) return { tone: 'bad', headline: 'No quorum', text: `${quorum}, so writes cannot commit.` };
  if (followOf(model)?.phase === 'fenced') return { tone: 'bad', headline: 'Fenced', text: `${who} Writes are refused, because a standby was promoted.` };
  // A member with a low disk still votes, but does not help to commit new data.
  const writable = heard.filter((member) => !member || !hasReason(member, 'disk_low')).length;
  const spare = writable - majority;
  if (spare < 0 || hasReason(leader, 'quota_exceeded', 'alarm_raised')) {
    return { tone: 'bad', headline: 'Out of space', text: `${who} New data is rejected until there is space for it.` };
  }
  if (voters.length === 1) return { tone: 'good', headline: 'Healthy', text: `${who} It is the only voter.` };
  const lowDisks = writable < heard.length ? `, but only ${writable} have disk space` : '';
  const tolerance = spare === 0 ? 'one more failure would stop writes' : `the cluster tolerates ${['one failure', 'two failures'][spare - 1] ?? `${spare} failures`}`;
  const isWhole = writable === voters.length;
  return { tone: isWhole ? 'good' : 'careful', headline: isWhole ? 'Healthy' : 'Degraded', text: `${quorum}${lowDisks}; ${tolerance}.` };
}

function leadsSince(model: Model, leader: Member): string {
  const won = model.happenings.findLast((one) => one.node_id === leader.id && one.kind === 'role_changed' && one.role === 'leader');
  if (!won || won.term !== leader.status!.term) return '';
  const at = new Date(won.at);
  const isToday = at.toDateString() === new Date().toDateString();
  const day = isToday ? '' : `${at.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })}, `;
  return `, since ${day}${at.toLocaleTimeString('en-GB', { hour: '2-digit', minute: '2-digit' })}`;
}

function withoutLeader(model: Model, here: Member): Summary {
  const { voters, leader, term } = here.status!;
  const members = voters.map(({ node_id }) => model.members.get(node_id));
  if (members.includes(undefined)) return { tone: 'careful', headline: 'Connecting', text: 'Waiting for the other members to report…' };
  if (leader) {
    const text = `${capitalized(called(here.name))} follows ${called(leader.name)} in term ${term}, but gets no status from it.`;
    return { tone: 'careful', headline: 'Leader not confirmed', text };
  }
  const count = members.filter((member) => member?.status && !member.silent).length;
  const majority = majorityOf(voters.length);
  if (count >= majority) return { tone: 'bad', headline: 'No leader', text: `${responding(count, voters.length)}, which is enough to elect one.` };
  const elsewhere = voters.length - count >= majority ? ' If the others can reach each other, they may have a leader that this node cannot see.' : '';
  return { tone: 'bad', headline: 'No quorum', text: `${responding(count, voters.length)}, and an election needs ${majority}.${elsewhere}` };
}
