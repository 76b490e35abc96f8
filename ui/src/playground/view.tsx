// The playground: simulated nodes that run the production Raft code, and a learner who breaks them.

import { useSignal } from '@preact/signals';
import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { fragment, navigate } from '../address';
import { capitalized, whole } from '../format';
import { Logs } from '../learn/logs';
import { sentenceOf } from '../learn/scenario';
import { Controls } from './controls';
import { headlineOf } from './headline';
import { Inspector } from './inspector';
import { Picture, type Selection } from './picture';
import { type Recording, leadersOf, momentOf, valueAt } from './recording';
import { Run } from './run';

const EVENTS_SHOWN = 100;

export function PlaygroundView(): JSX.Element {
  const kept = useRef<Run | null>(null);
  // The run writes its own address. Any other comes from a link, or from the Back button.
  if (kept.current?.address !== fragment.value) kept.current = new Run(fragment.value);
  const run = kept.current;
  const recording = run.recording.value;
  const problem = run.error.value || recording?.failure;
  return (
    <section class="learn playground" aria-labelledby="playground" aria-busy={!run.isPlaying.value && run.pending.value > 0}>
      <div class="card-head">
        <h2 id="playground">Raft playground</h2>
        <a href="#learn">Back to the lessons</a>
      </div>
      <Setup run={run} />
      {problem && <p role="alert" class="bad">{capitalized(problem)}</p>}
      {recording && <Board run={run} recording={recording} />}
      <p class="soft">
        These nodes are simulated, and run the same Raft code as your cluster, which they never touch.
        Can you get two leaders at once, have a leader’s entry overwritten, or get a node with an old log elected?
      </p>
    </section>
  );
}

function Setup({ run }: { run: Run }): JSX.Element {
  const nodes = run.cluster.get('nodes') === '5' ? '5' : '3';
  const restart = (count: string): void => navigate(`#playground?nodes=${count}&seed=${1 + Math.floor(Math.random() * 9_999)}`, 'push');
  const recording = run.recording.value;
  const hasPreVote = recording && valueAt(recording.pre_vote, run.now.value);
  return (
    <div class="chips setup">
      {recording && <button type="button" onClick={() => run.act(`prevote.${hasPreVote ? 'off' : 'on'}`)}>{`Turn PreVote ${hasPreVote ? 'off' : 'on'}`}</button>}
      <select aria-label="Nodes" value={nodes} onChange={(event) => restart(event.currentTarget.value)}><option value="3">Three nodes</option><option value="5">Five nodes</option></select>
      <button type="button" onClick={() => restart(nodes)}>Start again</button>
      <a href={run.link}>Link to this run</a>
    </div>
  );
}

function Board({ run, recording }: { run: Run; recording: Recording }): JSX.Element {
  const selection = useSignal<Selection>(null);
  const player = useRef<HTMLDivElement>(null);
  const moment = momentOf(recording, run.now.value);
  const selected = selection.value;
  const select = (next: Selection): void => {
    selection.value = next;
    if (next && 'message' in next) run.hold();
    else run.release();
  };
  const flight = selected && 'message' in selected ? moment.flights.find(({ id }) => id === selected.message) : null;
  const close = (): void => {
    // The focus would be lost with the inspector. A message does not stay, so its receiver takes its place.
    const node = selected && 'node' in selected ? selected.node : flight?.to;
    player.current?.querySelector<SVGElement>(`[data-node="${node}"]`)?.focus({ preventScroll: true });
    select(null);
  };
  const hasArrived = flight === undefined;
  useEffect(() => { if (hasArrived) selection.value = null; }, [hasArrived, selection]);
  const headline = headlineOf(moment);
  const [leader] = leadersOf(moment);
  const past = recording.events.slice(0, run.event.value + 1).filter(run.isShown).slice(-EVENTS_SHOWN).toReversed();
  return (
    <div>
      <Controls run={run} until={recording.until} />
      <div aria-live={run.isPlaying.value ? 'off' : 'polite'}>
        <p class={`caption ${headline.tone}`}>{headline.text}</p>
        <p class="latest">{run.hint.value || sentenceOf(past[0]!.text)}</p>
      </div>
      <div class="player" ref={player}>
        <Picture run={run} moment={moment} selection={selected} onSelect={select} />
        <Inspector run={run} moment={moment} contents={recording.contents} selection={selected} onClose={close} />
        <Logs logs={moment.nodes.map(({ commit, log }) => ({ commit, entries: log }))} matches={leader ? { leader: leader.number, indexes: new Map(leader.matched) } : null} />
        <div class="aside">
          <label class="inline soft"><input type="checkbox" checked={run.showsDetails.value} onChange={() => { run.showsDetails.value = !run.showsDetails.value; }} /> Explain every message</label>
          <ol class="transcript happenings" aria-label="Events, the latest first" tabIndex={0}>
            {past.map(({ at, weight, text }, index) => <li key={index} class={weight}><time>{`${whole(at / 1_000)} ms`}</time> {sentenceOf(text)}</li>)}
          </ol>
        </div>
      </div>
    </div>
  );
}
