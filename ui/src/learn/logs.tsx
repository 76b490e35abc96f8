// Short logs side by side, with the content and the term of each entry.

import type { JSX } from 'preact';

export interface ShownLog {
  commit: number;
  entries: [index: number, term: number, text: string][];
}

const COLUMNS_MIN = 4;
const COLUMNS_MAX = 8;

export function Logs({ logs }: { logs: ShownLog[] }): JSX.Element {
  const last = Math.max(COLUMNS_MIN, ...logs.map(({ entries }) => entries.at(-1)?.[0] ?? 0));
  const indexes = Array.from({ length: last }, (_, at) => at + 1).slice(-COLUMNS_MAX);
  return (
    <table class="logs">
      <caption class="soft">A filled entry is known to be committed.</caption>
      <thead><tr><th scope="col">Log</th>{indexes.map((index) => <th key={index} scope="col">{index}</th>)}</tr></thead>
      <tbody>
        {logs.map(({ commit, entries }, node) => (
          <tr key={node}>
            <th scope="row">{`n${node + 1}`}</th>
            {indexes.map((index) => {
              const [, term, text] = entries.find(([own]) => own === index) ?? [];
              if (term === undefined) return <td key={index} />;
              return (
                <td key={index} class={`entry term-${term % 6} ${index <= commit ? 'committed' : ''}`}>
                  <span>{text === 'configuration' ? 'members' : text}</span> <small>{`term ${term}`}</small>
                  <span class="hidden">{index <= commit ? ', committed' : ', not committed'}</span>
                </td>
              );
            })}
          </tr>
        ))}
      </tbody>
    </table>
  );
}
