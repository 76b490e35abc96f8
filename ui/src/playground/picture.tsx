// One moment of a run: nodes, timers, messages in flight, and logs.

import type { JSX } from 'preact';
import { toneOf } from '../cluster/flights';
import { type Edge, RADIUS, Ring, places, toward } from '../cluster/ring';
import { Logs } from '../learn/logs';
import { type Flight, type Recording, changeAt, inFlight, links, valueAt } from './recording';

/** The longest election timeout fills the circle, so that the shortest arc is the one that expires first. */
const FULL_CIRCLE_US = 600_000;
/** Messages keep to the right, so that those in opposite directions do not cover each other. */
const LANE = 9;

export interface Moment {
  recording: Recording;
  now: number;
  onAct: (action: string) => void;
}

/** Links and messages can be clicked. The panel has the same actions for the keyboard. */
export function Picture({ recording, now, onAct }: Moment): JSX.Element {
  const at = places(recording.nodes.length);
  const discs = recording.nodes.map(({ state }, index) => {
    const { role, term } = valueAt(state, now);
    return { id: `${index}`, name: `n${index + 1}`, role, term: ['down', 'starting'].includes(role) ? null : term };
  });
  const edges = links(recording, now).map(({ a, b, isCut }): Edge => ({ from: a - 1, to: b - 1, state: isCut ? 'cut' : 'idle' }));
  const ends = (from: number, to: number) => [toward(at[from]!, at[to]!, RADIUS + 12), toward(at[to]!, at[from]!, RADIUS + 12)] as const;
  const position = ({ from, to, sent, arrives }: Flight): { cx: number; cy: number } => {
    const [a, b] = ends(from - 1, to - 1);
    const share = (now - sent) / (arrives - sent);
    const aside = LANE / Math.hypot(b.x - a.x, b.y - a.y);
    return { cx: a.x + share * (b.x - a.x) - aside * (b.y - a.y), cy: a.y + share * (b.y - a.y) + aside * (b.x - a.x) };
  };
  return (
    <div class="stage">
      <Ring discs={discs} edges={edges} heightRem={20} label={discs.map(({ name, role }) => `${name}: ${role.replace('_', '-')}`).join(', ')}>
        {edges.map(({ from, to, state }) => {
          const [a, b] = ends(from, to);
          const verb = state === 'cut' ? 'restore' : 'cut';
          return <line key={`${from}-${to}`} class="link" x1={a.x} y1={a.y} x2={b.x} y2={b.y} onClick={() => onAct(`${verb}.${from + 1}.${to + 1}`)}><title>{`Click to ${verb} this link`}</title></line>;
        })}
        {recording.nodes.map(({ timer }, index) => {
          const [since, expires] = changeAt(timer, now);
          if (expires === null) return null;
          const left = Math.max(0, expires - now) / Math.max(FULL_CIRCLE_US, expires - since);
          return <circle key={index} class="timer" r={RADIUS + 6} pathLength={1} stroke-dashoffset={1 - left} transform={`translate(${at[index]!.x} ${at[index]!.y}) rotate(-90)`} />;
        })}
        {inFlight(recording, now).map((flight, index) => (
          <circle key={flight.id ?? `lost ${index}`} class={`flight arrow ${toneOf(flight.kind)}`} r={toneOf(flight.kind) === 'beat' ? 6 : 9} {...position(flight)} onPointerDown={() => flight.id !== null && onAct(`drop.${flight.id}`)}>
            <title>{`${flight.kind} from n${flight.from} to n${flight.to}. Click to drop it.`}</title>
          </circle>
        ))}
      </Ring>
      <Logs logs={recording.nodes.map(({ state, log }) => ({ commit: valueAt(state, now).commit, entries: valueAt(log, now) }))} />
    </div>
  );
}
