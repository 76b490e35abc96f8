// The last entries of a log as a strip: a cell for each, coloured by its term.

export interface Log {
  name: string;
  last: number;
  commit: number;
  applied: number;
  /** Where each of the latest terms begins, rising. */
  terms: { term: number; index: number }[];
  /** Entries of the leader that it lacks. Reports of two members are not of the same moment, so their ends do not tell. */
  behind?: number;
  isLit?: boolean;
}

/** All logs on one scale, so that who lags is seen. */
export function Strips({ logs, cells = 20 }: { logs: Log[]; cells?: number }) {
  const furthest = Math.max(0, ...logs.map((log) => log.last));
  return (
    <div class="strips">
      {logs.map((log) => <Strip key={log.name} log={log} furthest={furthest} cells={cells} />)}
      <p class="legend soft">
        <span><span class="cell open" /> appended</span> <span><span class="cell committed" /> committed</span>{' '}
        <span><span class="cell applied" /> applied</span> <span>Each term has a colour.</span>
      </p>
    </div>
  );
}

function Strip({ log, furthest, cells }: { log: Log; furthest: number; cells: number }) {
  const first = Math.max(furthest, cells) - cells + 1;
  const words = (log.behind ?? 0) >= cells ? `${log.behind!.toLocaleString('en')} behind` : `ends at ${log.last.toLocaleString('en')}`;
  return (
    <div class={`strip ${log.isLit ? 'lit' : ''}`} role="img" aria-label={`Log of ${log.name}: last entry ${log.last}, committed ${log.commit}, applied ${log.applied}`}>
      <span class="who">{log.name}</span>
      <span class="cells">
        {Array.from({ length: cells }, (_, at) => <Cell key={at} log={log} index={first + at} />)}
      </span>
      <span class="soft">{words}</span>
    </div>
  );
}

function Cell({ log, index }: { log: Log; index: number }) {
  if (index < 1 || index > log.last) return <span class="cell none" />;
  const term = log.terms.findLast((start) => start.index <= index)?.term ?? 0;
  const state = index <= log.applied ? 'applied' : index <= log.commit ? 'committed' : 'open';
  return <span class={`cell ${state} term-${term % 6}`} title={`entry ${index}, ${term > 0 ? `term ${term}, ` : ''}${state === 'open' ? 'not committed' : state}`} />;
}
