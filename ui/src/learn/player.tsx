// Plays a story step by step.

import { type Signal, useSignal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { toneOf } from '../cluster/flights';
import { type Arrow, type Edge, Ring } from '../cluster/ring';
import { Strips } from '../cluster/strip';
import { Logs } from './logs';
import type { Movement, Step, Story } from './story';

const STEP_MS = 2_400;
/** A long sentence stays until it can be read. */
const CHARACTER_MS = 50;
const SPEEDS = [0.5, 1, 2, 4];

interface PlayerProps {
  story: Story;
  /** The index of the current step. Without it the player keeps its own, and needs a new `key` for each story. */
  position?: Signal<number>;
  /** With it, the last step offers the next lesson. */
  onContinue?: () => void;
  /** They go above the list of steps. */
  children?: ComponentChildren;
}

export function Player({ story, position, onContinue, children }: PlayerProps) {
  const [own, isPlaying, speed] = [useSignal(0), useSignal(false), useSignal(1)];
  const place = position ?? own;
  const last = story.steps.length - 1;
  const at = Math.min(place.value, last);
  const step = story.steps[at]!;
  const go = (to: number) => { place.value = Math.min(Math.max(to, 0), last); };
  useEffect(() => {
    if (at === last) isPlaying.value = false;
    if (!isPlaying.value) return;
    const timer = setTimeout(() => go(at + 1), Math.max(STEP_MS, CHARACTER_MS * step.sentence.length) / speed.value);
    return () => clearTimeout(timer);
  }, [isPlaying.value, at, last, speed.value]);
  const toggle = () => {
    if (at === last) go(0);
    isPlaying.value = !isPlaying.value;
  };
  return (
    <div class="player">
      <div>
        <p class="chapter soft"><span>{step.chapter}</span> <span>{`Step ${at + 1} of ${last + 1}`}</span></p>
        <p class="caption" aria-live="polite">{step.sentence}</p>
        <Stage key={`${at} ${step.sentence}`} story={story} step={step} />
        <div class="controls" role="group" aria-label="Playback">
          {/* A disabled button would lose the focus. */}
          <button type="button" onClick={() => go(at - 1)} aria-disabled={at === 0}>Back</button>
          <button type="button" class="main" onClick={toggle}>{isPlaying.value ? 'Pause' : 'Play'}</button>
          {at === last && onContinue
            ? <button type="button" onClick={onContinue}>Next lesson</button>
            : <button type="button" onClick={() => go(at + 1)} aria-disabled={at === last}>Next</button>}
          <select aria-label="Speed" value={speed.value} onChange={(event) => { speed.value = Number(event.currentTarget.value); }}>
            {SPEEDS.map((value) => <option key={value} value={value}>{`${value}×`}</option>)}
          </select>
          <input type="range" min={0} max={last} value={at} aria-label="Step" onInput={(event) => go(Number(event.currentTarget.value))} />
        </div>
      </div>
      <div class="aside">
        {children}
        <Transcript steps={story.steps} at={at} onChoose={go} />
      </div>
    </div>
  );
}

/** It is mounted anew for each step, which restarts the animation. */
function Stage({ story: { names, showsLogs, contents }, step: { nodes, movement, cutLinks } }: { story: Story; step: Step }) {
  const moves = (kind: Movement['kind'], at: number) => movement.kind === kind && 'node' in movement && movement.node === at;
  const discs = nodes.map(({ role, term }, at) => ({ id: String(at), name: names[at]!, role, term: role === 'down' || role === 'silent' || term === 0 ? null : term, isLit: moves('node', at) }));
  const edges = nodes.flatMap((_, from) => nodes.slice(0, from).map((__, to): Edge => {
    const cuts = cutLinks.filter((link) => Math.max(link.from, link.to) === from && Math.min(link.from, link.to) === to);
    return { from, to, state: cuts.length > 0 ? 'cut' : 'idle', onlyFrom: cuts.length === 1 ? names[cuts[0]!.from] : undefined };
  }));
  const logs = nodes.map(({ log, commit, applied }, at) => ({
    name: names[at]!, last: log.length, commit, applied, terms: log.map((term, index) => ({ term, index: index + 1 })), isLit: moves('log', at),
  }));
  return (
    <div class={`stage ${movement.kind === 'cluster' ? 'lit' : ''}`}>
      <Ring discs={discs} edges={edges} arrows={arrowsOf(movement)} heightRem={showsLogs || contents ? 20 : 24} label="The nodes at this step" />
      {showsLogs && <Strips logs={logs} cells={8} />}
      {contents && <Logs logs={nodes.map(({ log, commit }) => ({ commit, entries: log.map((term, at) => [at + 1, term, contents[at]!]) }))} />}
    </div>
  );
}

function arrowsOf(movement: Movement): Arrow[] {
  if (movement.kind === 'request') return [{ from: 'client', to: movement.node, tone: 'ask' }];
  if (movement.kind === 'response') return [{ from: movement.node, to: 'client', tone: 'ask' }];
  if (movement.kind !== 'message') return [];
  return movement.messages.map(({ from, to, kind, label = kind, isLost }) => ({ from, to, tone: toneOf(kind), label, isLost }));
}

function Transcript({ steps, at, onChoose }: { steps: Step[]; at: number; onChoose: (to: number) => void }) {
  const list = useRef<HTMLOListElement>(null);
  useEffect(() => {
    // `scrollIntoView` would scroll the page too, and take the controls out of view.
    const current = list.current?.querySelector<HTMLElement>('[aria-current]');
    if (current) list.current!.scrollTop = current.offsetTop - list.current!.clientHeight / 3;
  }, [at, steps.length]);
  return (
    <ol ref={list} class="transcript" aria-label="All steps">
      {steps.map(({ chapter, sentence, checks }, index) => (
        <li key={index}>
          {chapter !== steps[index - 1]?.chapter && <strong>{chapter}</strong>}
          <button type="button" class={index > at ? 'soft' : ''} aria-current={index === at ? 'step' : undefined} onClick={() => onChoose(index)}>{sentence}</button>
          {checks.map(({ text, holds }) => <p class={holds ? 'good' : 'bad'}>{`${holds ? '✓' : '✗'} ${text}`}</p>)}
        </li>
      ))}
    </ol>
  );
}
