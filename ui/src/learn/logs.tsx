// Short logs side by side, with the content and the term of each entry.

import type { JSX } from 'preact';

export interface ShownLog {
  commit: number;
  entries: [index: number, term: number, text: string][];
}

/** How far a leader knows each other log to equal its own. Nodes are numbered from 1. */
export interface Matches {
  leader: number;
  indexes: Map<number, number>;
}

const COLUMNS_MIN = 4;
const COLUMNS_MAX = 8;

/** With `matches`, there is a column for them. It stays while they are null, so that an election does not move the entries. */
export function Logs({ logs, matches }: { logs: ShownLog[]; matches?: Matches | null }): JSX.Element {
  const last = Math.max(COLUMNS_MIN, ...logs.map(({ entries }) => entries.at(-1)?.[0] ?? 0));
  const indexes = Array.from({ length: last }, (_, at) => at + 1).slice(-COLUMNS_MAX);
  return (
    <table class="logs">
      <caption class="soft">
        A filled entry is known to be committed.
        {matches !== undefined && <> <span class="match-sample" /> marks the leader’s match index.</>}
      </caption>
      <thead>
        <tr>
          <th scope="col">Log</th>
          {indexes.map((index) => <th key={index} scope="col">{index}</th>)}
          {matches !== undefined && <th scope="col" class="match">Match</th>}
        </tr>
      </thead>
      <tbody>
        {logs.map(({ commit, entries }, node) => (
          <tr key={node}>
            <th scope="row">{`n${node + 1}`}</th>
            {indexes.map((index) => {
              const [, term, text] = entries.find(([own]) => own === index) ?? [];
              if (term === undefined) return <td key={index} />;
              const isMatch = matches?.indexes.get(node + 1) === index;
              return (
                <td key={index} class={`entry term-${term % 6} ${index <= commit ? 'committed' : ''} ${isMatch ? 'matched' : ''}`}>
                  <span>{text === 'configuration' ? 'members' : text}</span> <small>{`term ${term}`}</small>
                  <span class="hidden">{index <= commit ? ', committed' : ', not committed'}</span>
                </td>
              );
            })}
            {matches !== undefined && <td class="match">{matches?.leader === node + 1 ? '★' : matches?.indexes.get(node + 1)}</td>}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
