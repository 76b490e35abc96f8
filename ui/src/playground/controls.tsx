// The controls that are about the whole run: its playback, and the actions on all nodes.

import { useSignal } from '@preact/signals';
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';
import { whole } from '../format';
import type { Run } from './run';

/** At normal speed, a message takes half a second. */
const SLOWDOWN = 30;
const SPEEDS = [0.25, 1, 4, 10];
const FRAME_MS = 33;
/** A slow browser drops frames and keeps the pace, but a tab that comes back from the background does not jump. */
const FRAME_MS_MAX = 250;
const SKIP_US = 500_000;

const SHORTCUTS = [
  { name: 'Split vote', action: 'split', about: 'Restart the leader, and make all nodes candidates at once' },
  { name: 'Partition', action: 'partition', about: 'Cut the leader and a minority off from the others' },
  { name: 'Heal all', action: 'heal', about: 'Restore all links, and restart all stopped nodes' },
];

export function Controls({ run, until }: { run: Run; until: number }): JSX.Element {
  const speed = useSignal(1);
  const isPlaying = run.isPlaying.value;
  useEffect(() => {
    if (!isPlaying) return undefined;
    let last = performance.now();
    const timer = setInterval(() => {
      const passedMs = Math.min(performance.now() - last, FRAME_MS_MAX);
      last = performance.now();
      // The timer outlives a pause by a frame.
      if (run.isPlaying.value && run.pending.value === 0) run.goTo((now) => now + (passedMs * 1_000 * speed.value) / SLOWDOWN);
    }, FRAME_MS);
    return () => clearInterval(timer);
  }, [run, isPlaying, speed]);
  const time = `${whole(run.now.value / 1_000)} ms`;
  return (
    <div class="controls">
      <div class="chips" role="group" aria-label="Playback">
        <button type="button" onClick={() => run.step(-1)}>Back</button>
        <button type="button" aria-pressed={isPlaying} onClick={() => run.setPlaying(true)}>Play</button>
        <button type="button" aria-pressed={!isPlaying} onClick={() => run.setPlaying(false)}>Pause</button>
        <button type="button" onClick={() => run.step(1)}>Step</button>
        <button type="button" title={`Skip ${SKIP_US / 1_000} ms`} onClick={() => run.goTo((now) => now + SKIP_US)}>Skip</button>
      </div>
      <div class="chips time">
        <select aria-label="Speed" value={speed.value} onChange={(event) => { speed.value = Number(event.currentTarget.value); }}>
          {SPEEDS.map((value) => <option key={value} value={value}>{`${value}×`}</option>)}
        </select>
        <input type="range" min={0} max={until} step={5_000} value={run.now.value} aria-label="Time" aria-valuetext={time} onInput={({ currentTarget: { valueAsNumber } }) => run.goTo(() => valueAsNumber)} />
        <span class="soft now">{time}</span>
      </div>
      <div class="chips" role="group" aria-label="Whole cluster">
        {SHORTCUTS.map(({ name, action, about }) => <button key={action} type="button" title={about} onClick={() => run.act(action)}>{name}</button>)}
      </div>
    </div>
  );
}
