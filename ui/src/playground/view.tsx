// The playground: simulated nodes that run the production Raft code, and a learner who breaks them.

import { useSignal } from '@preact/signals';
import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { fragment, navigate } from '../address';
import { capitalized, whole } from '../format';
import { sentenceOf } from '../learn/scenario';
import { Panel } from './panel';
import { Picture } from './picture';
import type { Recording } from './recording';
import { Run } from './run';

/** At normal speed, a message takes half a second. */
const SLOWDOWN = 30;
const SPEEDS = [0.25, 1, 4, 10];
const FRAME_MS = 33;
const SKIP_US = 500_000;
const EVENTS_SHOWN = 100;

export function PlaygroundView(): JSX.Element {
  const kept = useRef<Run | null>(null);
  // The run writes its own address. Any other comes from a link, or from the Back button.
  if (kept.current?.address !== fragment.value) kept.current = new Run(fragment.value);
  const run = kept.current;
  const recording = run.recording.value;
  const nodes = run.cluster.get('nodes') === '5' ? '5' : '3';
  const restart = (count: string): void => navigate(`#playground?nodes=${count}&seed=${1 + Math.floor(Math.random() * 9_999)}`, 'push');
  const problem = run.error.value || recording?.failure;
  return (
    <section class="learn playground" aria-labelledby="playground" aria-busy={!run.isPlaying.value && run.pending.value > 0}>
      <div class="card-head">
        <h2 id="playground">Raft playground</h2>
        <select aria-label="Nodes" value={nodes} onChange={(event) => restart(event.currentTarget.value)}><option value="3">Three nodes</option><option value="5">Five nodes</option></select>
        <button type="button" onClick={() => restart(nodes)}>Start again</button>
        <a href={run.address}>Link to this run</a>
        <a href="#learn">Back to the lessons</a>
      </div>
      {problem && <p role="alert" class="bad">{capitalized(problem)}</p>}
      {recording && <Board run={run} recording={recording} />}
      <p class="soft">
        These nodes are simulated, and run the same Raft code as your cluster, which they never touch. The arc around a node is its timer.
        Can you split a vote, have a leader’s entry overwritten, or get a node with an old log elected?
      </p>
    </section>
  );
}

function Board({ run, recording }: { run: Run; recording: Recording }): JSX.Element {
  const speed = useSignal(1);
  const isPlaying = run.isPlaying.value;
  useEffect(() => {
    if (!isPlaying) return undefined;
    const timer = setInterval(() => {
      if (run.pending.value === 0) run.goTo((now) => now + (FRAME_MS * 1_000 * speed.value) / SLOWDOWN);
    }, FRAME_MS);
    return () => clearInterval(timer);
  }, [run, isPlaying, speed]);
  const toggle = (): void => {
    run.isPlaying.value = !isPlaying;
    run.goTo((now) => now);
  };
  const moment = { recording, now: run.now.value, onAct: (action: string) => run.act(action) };
  const past = recording.events.slice(0, run.event.value + 1).filter(run.isShown).slice(-EVENTS_SHOWN).toReversed();
  const time = `${whole(moment.now / 1_000)} ms`;
  return (
    <div class="player">
      <div>
        <p class="caption" aria-live={isPlaying ? 'off' : 'polite'}>{run.hint.value || sentenceOf(past[0]!.text)}</p>
        <Picture {...moment} />
        <div class="controls" role="group" aria-label="Playback">
          <button type="button" onClick={() => run.step(-1)}>Back</button>
          <button type="button" class="main" onClick={toggle}>{isPlaying ? 'Pause' : 'Play'}</button>
          <button type="button" onClick={() => run.step(1)}>Step</button>
          <button type="button" onClick={() => run.goTo((now) => now + SKIP_US)}>{`Skip ${SKIP_US / 1_000} ms`}</button>
          <select aria-label="Speed" value={speed.value} onChange={(event) => { speed.value = Number(event.currentTarget.value); }}>
            {SPEEDS.map((value) => <option key={value} value={value}>{`${value}×`}</option>)}
          </select>
          <input type="range" min={0} max={recording.until} step={5_000} value={moment.now} aria-label="Time" aria-valuetext={time} onInput={({ currentTarget: { valueAsNumber } }) => run.goTo(() => valueAsNumber)} />
          <span class="soft now">{time}</span>
        </div>
      </div>
      <div class="aside">
        <Panel {...moment} />
        <label class="inline soft"><input type="checkbox" checked={run.showsDetails.value} onChange={() => { run.showsDetails.value = !run.showsDetails.value; }} /> Explain every message</label>
        <ol class="transcript happenings" aria-label="Events, the latest first" tabIndex={0}>
          {past.map(({ at, weight, text }, index) => <li key={index} class={weight}><time>{`${whole(at / 1_000)} ms`}</time> {sentenceOf(text)}</li>)}
        </ol>
      </div>
    </div>
  );
}
