// The members in a table, and changes of them where this port and this visitor may make them.

import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { type Refused, post } from '../api';
import { isConnected, model } from '../cluster/feed';
import { type Member, called, leaderOf, listed } from '../cluster/model';
import { ConfirmButton } from '../confirm';
import { useExclusive } from '../exclusive';
import { outage } from '../health/availability';
import { isDown, memberHas, problemsOf } from '../health/findings';
import { allows, identity } from '../login/session';

interface Action {
  /** What the button says. */
  name: string;
  /** What happens, as a question. */
  question: string;
  /** Must be typed before what cannot be taken back. */
  typed?: string;
  run: () => Promise<Response>;
}

/** A member with one of these findings is not offered a promotion or the leadership. */
const UNSUITED = ['member_down', 'cut_off', 'not_caught_up', 'disk_low', 'log_stalled', 'reads_stalled', 'checkpoint_stalled', 'slow_cpu', 'slow_disk', 'slow_network'];

const FIGURES = [['Term', 'term'], ['Committed', 'commit_index'], ['Applied', 'applied_index'], ['Last entry', 'last_log_index']] as const;

export function MembersView() {
  const asked = useSignal<Action | null>(null);
  const told = useSignal('');
  const result = useRef<HTMLOutputElement>(null);
  // The button that began a change is gone soon after it, and would take the focus with it.
  useEffect(() => { if (told.value && !asked.value) result.current?.focus(); }, [told.value, asked.value]);
  const known = model.value;
  const members = listed(known);
  const leader = leaderOf(known);
  const mayChange = allows.value?.administration;
  const obstacle = outage.value ?? (leader ? null : 'no leader is reporting');
  const here = known.members.get(known.here ?? '')?.status;
  // A leader that is not upgraded yet speaks of going back to the version before its own.
  const rollback = (leader?.status?.version === here?.version ? leader?.status?.rollback : undefined) ?? here?.rollback;
  const showsActions = mayChange && !obstacle;
  return (
    <section aria-labelledby="members">
      <h2 id="members">Members</h2>
      <div class="scroll" tabIndex={0} role="region" aria-label="Table of members">
        <table class="members">
          <thead><tr>
            <th scope="col">Name</th><th scope="col">Role</th>
            {FIGURES.map(([label]) => <th key={label} scope="col" class="number">{label}</th>)}
            <th scope="col">Version</th><th scope="col">ID</th>
            {showsActions && <th scope="col">Actions</th>}
          </tr></thead>
          <tbody>
            {members.map((member) => (
              <tr key={member.id} class={isDown(member) ? 'down' : problemsOf(member).length > 0 ? 'sick' : ''}>
                <th scope="row">{member.name}{member.id === known.here && <span class="soft"> (this node)</span>}</th>
                <td class="role">
                  {isConnected.value ? role(member, leader) : 'unknown'}
                  {!isDown(member) && problemsOf(member).map(({ code, summary }) => <p key={code} class="careful">{summary}</p>)}
                </td>
                {FIGURES.map(([label, field]) => (
                  <td key={label} class="number" data-label={label}>{member.silent ? '–' : (member.status?.[field].toLocaleString('en') ?? '–')}</td>
                ))}
                <td data-label="Version">{member.status?.version ?? '–'}</td>
                <td class="id" data-label="ID"><code>{member.id}</code></td>
                {showsActions && <td class="actions">{actions(member, leader).map((action) => <button key={action.name} type="button" onClick={() => { asked.value = action; }}>{action.name}</button>)}</td>}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {isConnected.value && rollback && !rollback.settled && <p class="soft rollback">{rollback.summary}</p>}
      <output ref={result} tabIndex={-1} aria-live="polite">{told.value}</output>
      {!mayChange && identity.value.enabled && <p class="soft">Only users with the role <code>root</code> can change members.</p>}
      {mayChange === false && !identity.value.enabled && <p class="soft">To change members, open the client port as an administrator, or from the node’s own machine (for example through a port-forward).</p>}
      {mayChange && obstacle && <p class="soft">{`Members cannot be changed while ${obstacle}.`}</p>}
      {/* The key keeps what is typed there while the notes above come and go. */}
      {mayChange && <AddMember key="add" isDisabled={obstacle !== null} onAsk={(action) => { asked.value = action; }} />}
      {asked.value && <Confirm key={asked.value.question} action={asked.value} onDone={(text) => { [asked.value, told.value] = [null, text]; }} />}
    </section>
  );
}

function isLearner(member: Member, leader: Member | null): boolean {
  return (leader ?? member).status?.learners.some((learner) => learner.node_id === member.id) ?? false;
}

function role(member: Member, leader: Member | null): string {
  if (isDown(member)) return 'not responding';
  if (member.silent || !member.status) return 'not reporting to this node';
  return member.status.role.replace('_', '-') + (isLearner(member, leader) ? ', learner' : '');
}

function actions(member: Member, leader: Member | null): Action[] {
  if (!leader) return [];
  const path = `/v1/members/${member.id}`;
  const { name } = member;
  const remove: Action = {
    name: 'Remove',
    question: `Remove ${called(name)} permanently? It can only rejoin as a new node with an empty data directory.`,
    typed: name,
    run: () => post(path, undefined, 'DELETE'),
  };
  const takesEntries = !memberHas(member, ...UNSUITED);
  if (isLearner(member, leader)) {
    if (!takesEntries) return [remove];
    return [{ name: 'Promote', question: `Promote ${called(name)} to a voter?`, run: () => post(`${path}/promote`) }, remove];
  }
  const demote = { name: 'Demote', question: `Demote ${called(name)} to a learner? It will still receive the log, but no longer vote.`, run: () => post(`${path}/demote`) };
  if (member.id === leader.id || !takesEntries) return [demote, remove];
  const lead = { name: 'Make leader', question: `Transfer leadership to ${called(name)}?`, run: () => post('/v1/leader/transfer', { to: member.id }) };
  return [lead, demote, remove];
}

function Confirm({ action, onDone }: { action: Action; onDone: (told: string) => void }) {
  const typed = useSignal('');
  const opened = useRef(false);
  const exclusively = useExclusive();
  const run = () => exclusively(async () => {
    try {
      await action.run();
      onDone(`${action.name}: done.`);
    } catch (error) {
      onDone(`${action.name}: ${(error as Refused).message}`);
    }
  });
  const open = (dialog: HTMLDialogElement | null) => {
    if (dialog && !opened.current) {
      opened.current = true;
      dialog.showModal();
    }
  };
  return (
    <dialog ref={open} aria-labelledby="question" onClose={() => onDone('')}>
      <form onSubmit={(event) => { event.preventDefault(); run(); }}>
        <p id="question">{action.question}</p>
        {action.typed && <label>{`Type ${action.typed} to confirm`} <input value={typed.value} autocomplete="off" onInput={(event) => { typed.value = event.currentTarget.value; }} /></label>}
        {action.typed ? <button type="submit" class="danger" disabled={typed.value !== action.typed}>{action.name}</button> : <ConfirmButton name={action.name} onConfirm={run} />}{' '}
        <button type="button" autofocus={!action.typed} onClick={() => onDone('')}>Cancel</button>
      </form>
    </dialog>
  );
}

function AddMember({ isDisabled, onAsk }: { isDisabled: boolean; onAsk: (action: Action) => void }) {
  const fields = useSignal({ name: '', node_id: '', peer_addr: '' });
  const field = (name: 'name' | 'node_id' | 'peer_addr', label: string, isRequired: boolean) => (
    <label>{label} <input required={isRequired} value={fields.value[name]} spellcheck={false} autocomplete="off" onInput={(event) => { fields.value = { ...fields.value, [name]: event.currentTarget.value }; }} /></label>
  );
  const add = (event: Event) => {
    event.preventDefault();
    const { name, node_id, peer_addr } = fields.value;
    const member = { name, node_id, ...(peer_addr ? { peer_addr } : {}) };
    onAsk({ name: 'Add', question: `Add ${called(name)} as a learner? It becomes a voter once it has caught up.`, run: () => post('/v1/members', member) });
  };
  return (
    <details onToggle={({ currentTarget }) => { if (currentTarget.open) currentTarget.querySelector('input')?.focus(); }}>
      <summary>Add a member</summary>
      <p class="soft">New nodes usually join by themselves. Use this form for one that was started with <code>--join wait</code>.</p>
      <form onSubmit={add}>
        {field('name', 'Name', true)}
        {field('node_id', 'Node ID (16 hex digits)', true)}
        {field('peer_addr', 'Peer address (host:port)', false)}
        <button type="submit" disabled={isDisabled}>Add</button>
      </form>
    </details>
  );
}
