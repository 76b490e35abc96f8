// Who makes the load, on which keys, and which requests were slow.

import { useSignal } from '@preact/signals';
import type { ComponentChildren, JSX } from 'preact';
import { clock, latency, size, whole } from '../format';
import { visible } from '../keys/bytes';
import { allows, needsLogin } from '../login/session';
import { LoginForm } from '../login/view';
import { usePolled } from '../polling';
import type { Percentiles } from '../schemas';
import { type Cause, type Client, type Holding, type Keys, MEASURES, type Measure, type Slow, type Table, type Top } from './report';

const REFRESH_MS = 2_000;
const ROWS = 5;
const ALL = Object.keys(MEASURES) as Measure[];

const FORMATS: Partial<Record<Measure, (value: number) => string>> = { bytes: size, work_us: (us) => latency(us / 1_000) };

const STAGES: Record<string, string> = {
  admission: 'the check of its credentials',
  upload: 'its body',
  read_index: 'the leader to confirm the read',
  commit: 'a majority to store the write',
  scan: 'a scan of many keys',
  source: 'the cluster that this one follows',
  response: 'its response to be made',
};

export function TopView(): JSX.Element {
  if (allows.value?.keys && needsLogin.value) return <LoginForm />;
  if (allows.value?.administration) return <Report />;
  return (
    <section aria-labelledby="top">
      <h2 id="top">Top</h2>
      <p class="soft">{allows.value === null ? 'Loading…' : 'This view names keys and clients, so it is only for administrators, on the client port.'}</p>
    </section>
  );
}

function Report(): JSX.Element {
  const order = useSignal<Measure>('work_us');
  const isPaused = useSignal(false);
  const { report, error } = usePolled<Top>(`/v1/top?limit=${ROWS}`, REFRESH_MS, isPaused.value);
  const sorting = { order: order.value, onOrder: (measure: Measure) => { order.value = measure; } };
  return (
    <>
      <div class="toolbar">
        <p class="soft">The last minute of all members. Work is the CPU time that requests cause. Click a heading to sort. ~ marks an estimate, which may be too low.</p>
        <button type="button" onClick={() => { isPaused.value = !isPaused.value; }}>{isPaused.value ? 'Resume' : 'Pause'}</button>
      </div>
      {error && <p role="alert" class="bad">{`${report ? 'These tables are out of date' : 'Cannot load the tables'}: ${error}`}</p>}
      {report && (
        <>
          <Members members={report.members} />
          <Ranking title="Clients" heading="Client" table={report.clients} name={(client) => <>{clientName(client)}{mainCause(report.causes, client)}</>} measures={ALL} {...sorting} />
          <Holdings holdings={report.holdings} />
          <Ranking title="Prefixes" heading="Prefix" table={report.prefixes} name={keysName} measures={ALL} {...sorting} />
          <Ranking title="Hottest keys" heading="Key or range" table={report.keys} name={keysName} measures={ALL.filter((one) => one !== 'watch_events' && one !== 'work_us')} {...sorting} />
          <SlowRequests requests={report.slow} />
        </>
      )}
    </>
  );
}

function Panel({ title, empty, children }: { title: string; empty: string | false; children: ComponentChildren }): JSX.Element {
  return (
    <section aria-label={title}>
      <h2>{title}</h2>
      {empty ? <p class="soft">{empty}</p> : <div class="scroll" tabIndex={0}><table class="top">{children}</table></div>}
    </section>
  );
}

function clientName({ user, address, user_agent: agent }: Client): JSX.Element {
  return <><bdi>{visible(`${user === null ? '' : `${user}@`}${address ?? '*'}`)}</bdi> <bdi class="soft">{visible(agent ?? '')}</bdi></>;
}

const methodName = (request: string): string => request.replace(/^\/\w+pb\.|\/\{key\}$/, '');

function mainCause(causes: Cause[], { user, address, user_agent: agent }: Client): JSX.Element | undefined {
  const cause = causes.find((one) => one.user === user && one.address === address && one.user_agent === agent);
  return cause && <div class="soft">{cause.request === '' ? 'Only connects' : `Mainly ${methodName(cause.request)}`} {cause.prefix !== null && keysName({ prefix: cause.prefix })}</div>;
}

function keysName({ key, prefix }: Keys): JSX.Element {
  return <code><bdi>{visible(key ?? prefix ?? '')}</bdi>{key === undefined && <span class="soft">*</span>}</code>;
}

interface RankingProps<Name> {
  title: string;
  heading: string;
  table: Table<Name>;
  name: (row: Name) => JSX.Element;
  measures: Measure[];
  order: Measure;
  onOrder: (measure: Measure) => void;
}

function Ranking<Name>({ title, heading, table, name, measures, order, onOrder }: RankingProps<Name>): JSX.Element {
  const leads = (value: number, measure: Measure): boolean => value > 0 && table.rows.every((row) => row[measure] <= value);
  // The leader of each column stays in view, whatever the order.
  const leaders = new Set(measures.map((measure) => table.rows.find((row) => leads(row[measure], measure))));
  // Keys have no work of their own.
  const sorted = measures.includes(order) ? order : 'requests';
  const rows = table.rows.toSorted((a, b) => b[sorted] - a[sorted]).filter((row, at) => at < ROWS || leaders.has(row));
  return (
    <Panel title={title} empty={rows.length === 0 && 'Nothing was requested.'}>
      <thead>
        <tr>
          <th scope="col">{heading}</th>
          {measures.map((measure) => (
            <th key={measure} scope="col" class="number" aria-sort={measure === sorted ? 'descending' : undefined}>
              <button type="button" onClick={() => onOrder(measure)}>{MEASURES[measure]}</button>
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map((row, at) => (
          <tr key={at}>
            <th scope="row">{name(row)}</th>
            {measures.map((measure) => (
              <td key={measure} class={`number ${leads(row[measure], measure) ? 'leads' : ''}`}>
                {row[measure] === 0 ? '–' : `${row.estimated ? '~' : ''}${(FORMATS[measure] ?? whole)(row[measure])}`}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </Panel>
  );
}

function Holdings({ holdings }: { holdings: Holding[] }): JSX.Element {
  return (
    <Panel title="Held now" empty={holdings.length === 0 && 'No client is connected.'}>
      <thead><tr><th scope="col">Client</th>{['Memory', 'Connections', 'Streams'].map((heading) => <th key={heading} scope="col" class="number">{heading}</th>)}</tr></thead>
      <tbody>
        {holdings.map((held, at) => (
          <tr key={at}>
            <th scope="row">{clientName(held)}</th>
            {[size(held.memory_bytes), whole(held.connections), whole(held.streams)].map((text, column) => <td key={column} class="number">{text}</td>)}
          </tr>
        ))}
      </tbody>
    </Panel>
  );
}

const figures = ({ count, p50_us, p99_us }: Percentiles): string[] => [whole(count), ...[p50_us, p99_us].map((us) => (us === null ? '–' : latency(us / 1_000)))];

function Members({ members }: Pick<Top, 'members'>): JSX.Element {
  const headings = ['Reads', 'Read p50', 'Read p99', 'Writes', 'Write p50', 'Write p99', 'Failed', 'Apply lag'];
  return (
    <Panel title="Latency by member" empty={false}>
      <thead><tr><th scope="col">Member</th>{headings.map((heading) => <th key={heading} scope="col" class="number">{heading}</th>)}</tr></thead>
      <tbody>
        {members.map(({ name, silent, leader, reads, writes, failed, apply_lag: lag }) => (
          <tr key={name}>
            <th scope="row">{name} <span class="soft">{leader && '(leader)'}</span></th>
            {silent
              ? <td colSpan={headings.length} class="bad text">{`Not included: ${silent}`}</td>
              : [...figures(reads), ...figures(writes), whole(failed), whole(lag)].map((text, at) => <td key={at} class="number">{text}</td>)}
          </tr>
        ))}
      </tbody>
    </Panel>
  );
}

function SlowRequests({ requests }: { requests: Slow[] }): JSX.Element {
  return (
    <Panel title="Slowest requests" empty={requests.length === 0 && 'No request was slow.'}>
      <thead><tr>{['Request', 'Took', 'Stage', 'Client', 'Member', 'Status', 'Time'].map((heading) => <th key={heading} scope="col">{heading}</th>)}</tr></thead>
      <tbody>
        {requests.map((slow, at) => (
          <tr key={at}>
            <th scope="row">{methodName(slow.request)} <code><bdi>{visible(slow.keys ?? '')}</bdi></code></th>
            <td>{latency(slow.took_ms)}</td>
            <td title={`It waited ${latency(slow.stage_ms)} for ${STAGES[slow.stage] ?? slow.stage}`}>{slow.stage}</td>
            <td class="text">{clientName(slow)}</td>
            <td>{slow.member}</td>
            <td>{slow.status}</td>
            <td>{clock(slow.time_ms)}</td>
          </tr>
        ))}
      </tbody>
    </Panel>
  );
}
