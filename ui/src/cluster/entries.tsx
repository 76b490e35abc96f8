// The latest entries of this node's log in words, without values.

import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { askJson } from '../api';
import { type Text, visible } from '../keys/bytes';

interface Entry {
  index: number;
  term: number;
  type: 'noop' | 'command' | 'configuration';
  operation?: string;
  key?: Text;
  operations?: number;
}

const SHOWN = 6;
/** Between two looks: a busy log changes thousands of times a second. */
const PAUSE_MS = 500;

export function Entries({ last }: { last: number }) {
  const entries = useSignal<Entry[]>([]);
  const asked = useSignal(0);
  useEffect(() => {
    // Asked for again while it changes, and once more when it stands still.
    const wait = Math.max(0, asked.value + PAUSE_MS - performance.now());
    const timer = setTimeout(() => {
      asked.value = performance.now();
      askJson<{ entries: Entry[] }>(`/v1/log?limit=${SHOWN}`)
        .then((log) => { entries.value = log.entries.reverse(); })
        .catch(() => { entries.value = []; });
    }, wait);
    return () => clearTimeout(timer);
  }, [last]);
  return (
    <ol class="log-entries">
      {entries.value.map((entry) => (
        <li key={entry.index}><span class={`cell applied term-${entry.term % 6}`} /> <span class="soft">{entry.index}</span> {inWords(entry)}</li>
      ))}
    </ol>
  );
}

function inWords({ type, operation, key, operations }: Entry) {
  if (type === 'noop') return 'no-op of a new leader';
  if (type === 'configuration') return 'membership configuration';
  const more = operations ? ` and ${operations - 1} more` : '';
  return <>{operation?.replaceAll('_', ' ')} {key !== undefined && <bdi>{visible(key)}</bdi>}{more}</>;
}
