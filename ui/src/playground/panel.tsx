// What the learner can do to the cluster.

import { useSignal } from '@preact/signals';
import type { JSX } from 'preact';
import { toneOf } from '../cluster/flights';
import type { Moment } from './picture';
import { inFlight, links, valueAt } from './recording';

export function Panel({ recording, now, onAct }: Moment): JSX.Element {
  const value = useSignal('1');
  const allLinks = links(recording, now);
  const hasPreVote = valueAt(recording.pre_vote, now);
  const flights = inFlight(recording, now).filter(({ id }) => id !== null);
  const write = (node: number): void => {
    onAct(`write.${node}.${value.value || '0'}`);
    // Different values can be told apart in the logs.
    if (/^\d{0,5}$/.test(value.value)) value.value = `${Number(value.value) + 1}`;
  };
  return (
    <div class="panel">
      <div class="chips">
        <label class="inline">Next write: x =
          <input size={6} maxLength={6} title="Letters and digits" value={value.value} onInput={({ currentTarget: field }) => { field.value = field.value.replaceAll(/[^a-z\d]/gi, ''); value.value = field.value; }} />
        </label>
        <button type="button" class="last" onClick={() => onAct(`prevote.${hasPreVote ? 'off' : 'on'}`)}>{`Turn PreVote ${hasPreVote ? 'off' : 'on'}`}</button>
      </div>
      {recording.nodes.map(({ state }, index) => {
        const node = index + 1;
        const isDown = valueAt(state, now).role === 'down';
        const isIsolated = allLinks.every(({ a, b, isCut }) => isCut || (a !== node && b !== node));
        return (
          <div key={node} class="node-actions" role="group" aria-label={`n${node}`}>
            <strong>{`n${node}`}</strong>
            <button type="button" disabled={isDown} onClick={() => write(node)}>Write</button>
            <button type="button" onClick={() => onAct(`${isDown ? 'start' : 'stop'}.${node}`)}>{isDown ? 'Restart' : 'Stop'}</button>
            <button type="button" disabled={isDown} onClick={() => onAct(`expire.${node}`)}>Expire timer</button>
            <button type="button" onClick={() => onAct(`${isIsolated ? 'restore' : 'cut'}.${node}`)}>{isIsolated ? 'Reconnect' : 'Isolate'}</button>
          </div>
        );
      })}
      <div class="chips" role="group" aria-label="Links">
        {allLinks.map(({ a, b, isCut }) => (
          <button key={`${a}-${b}`} type="button" class={isCut ? 'danger' : ''} onClick={() => onAct(`${isCut ? 'restore' : 'cut'}.${a}.${b}`)}>{`${isCut ? 'Restore' : 'Cut'} n${a}–n${b}`}</button>
        ))}
      </div>
      <div class="chips in-flight" role="group" aria-label="Messages in flight" tabIndex={-1}>
        {flights.length === 0 && <span class="soft">No message is in flight.</span>}
        {flights.map(({ id, kind, from, to }) => (
          // The button is about to go, and would take the focus with it.
          <button key={id} type="button" onClick={(event) => { event.currentTarget.parentElement!.focus(); onAct(`drop.${id}`); }}>
            <span class={`dot-sample ${toneOf(kind)}`} />{` Drop ${kind} n${from}→n${to}`}
          </button>
        ))}
      </div>
    </div>
  );
}
