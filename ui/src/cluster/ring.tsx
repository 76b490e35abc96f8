// A cluster as a ring of discs: the live one and those of the stories.

import type { ComponentChildren, JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { Flights, Point, Tone } from './flights';
import { atTick } from './tick';

export interface Disc {
  id: string;
  name: string;
  /** As in `leader`; `down` and `silent` are drawn as such. */
  role: string;
  term: number | null;
  note?: string;
  isHere?: boolean;
  isSick?: boolean;
  /** How long a follower waits for its leader, and how long it has waited already. */
  timer?: { timeoutMs: number; waitedMs: number } | null;
  isLit?: boolean;
}

/** When the leader was heard last, by the ids of the followers that wait for it; by `performance.now()`. */
const heard = new Map<string, number>();

/** The leader was heard: the time until an election begins again. */
export function restartTimer(id: string): void {
  if (heard.has(id)) heard.set(id, performance.now());
}

export const RADIUS = 46;

export function places(count: number): Point[] {
  const [across, down] = count === 1 ? [0, 0] : count <= 4 ? [150, 125] : [185, 135].map((length) => length * Math.max(1, count / 7));
  return Array.from({ length: count }, (_, at) => {
    const angle = (at / count) * 2 * Math.PI - Math.PI / 2;
    return { x: across! * Math.cos(angle), y: down! * Math.sin(angle) };
  });
}

/** The box around so many discs. It is tight, so that the text stays legible on a phone. */
function frame(count: number): { left: number; top: number; width: number; height: number } {
  const at = places(count);
  const left = Math.min(-130, ...at.map(({ x }) => x)) - RADIUS - 12;
  const top = Math.min(0, ...at.map(({ y }) => y)) - RADIUS - 14;
  return { left, top, width: -2 * left, height: Math.max(0, ...at.map(({ y }) => y)) + RADIUS + 28 - top };
}

/** The point at `distance` from `start` on the way to `end`. */
export function toward(start: Point, end: Point, distance: number): Point {
  const share = distance / (Math.hypot(end.x - start.x, end.y - start.y) || 1);
  return { x: start.x + share * (end.x - start.x), y: start.y + share * (end.y - start.y) };
}

/** The way of a message between two of so many discs, from edge to edge, in parts of the frame. */
export function way(count: number, from: number, to: number): [Point, Point] {
  const [a, b] = [places(count)[from]!, places(count)[to]!];
  const { left, top, width, height } = frame(count);
  const scaled = ({ x, y }: Point) => ({ x: (x - left) / width, y: (y - top) / height });
  return [scaled(toward(a, b, RADIUS)), scaled(toward(b, a, RADIUS))];
}

/** A message that stays in the picture. */
export interface Arrow {
  from: number | 'client';
  to: number | 'client';
  tone: Tone;
  label?: string;
  isLost?: boolean;
}

/** Two ends of a link by the places of their discs, and how it is. */
export interface Edge {
  from: number;
  to: number;
  state: 'led' | 'idle' | 'cut';
  /** The sender's name, if only one direction is cut. */
  onlyFrom?: string | undefined;
}

interface RingProps {
  discs: Disc[];
  edges: Edge[];
  flights?: Flights;
  arrows?: Arrow[];
  heightRem: number;
  label: string;
  /** Drawn on top, in the coordinates of `places`. */
  children?: ComponentChildren;
  /** Whether `children` has controls, which an image would hide from screen readers. */
  isInteractive?: boolean;
}

export function Ring({ discs, edges, flights, arrows = [], heightRem, label, children, isInteractive }: RingProps) {
  const at = places(discs.length);
  const { left, top, width, height } = frame(discs.length);
  return (
    <div class="ring" style={{ aspectRatio: `${width} / ${height}`, width: `min(100%, ${Math.min((heightRem * width) / height, width / 11)}rem)` }}>
      <svg viewBox={`${left} ${top} ${width} ${height}`} role={isInteractive ? 'group' : 'img'} aria-label={label}>
        {edges.map(({ from, to, state, onlyFrom }) => {
          const [a, b] = [at[from]!, at[to]!];
          return (
            <g key={`${from}-${to}`} class={`edge ${state}`}>
              <line x1={a.x} y1={a.y} x2={b.x} y2={b.y} />
              {state === 'cut' && <text x={(a.x + b.x) / 2} y={(a.y + b.y) / 2 + 6}>✕</text>}
              {onlyFrom && <text class="way" x={(a.x + b.x) / 2} y={(a.y + b.y) / 2 - 14}>{`only from ${onlyFrom}`}</text>}
            </g>
          );
        })}
        {discs.map((disc, index) => <DiscView key={disc.id} disc={disc} at={at[index]!} />)}
        {arrows.length > 0 && <g class="arrows">{arrows.map((arrow, index) => <ArrowView key={index} arrow={arrow} at={at} />)}</g>}
        {children}
      </svg>
      {flights && <div class="flights" aria-hidden="true" ref={flights.attach} />}
    </div>
  );
}

/** The client stands in the top left corner. */
const CLIENT: Point = { x: -145, y: -140 };

function ArrowView({ arrow: { from, to, tone, label, isLost }, at }: { arrow: Arrow; at: Point[] }) {
  const [a, b] = [from, to].map((end) => (end === 'client' ? CLIENT : at[end]!)) as [Point, Point];
  const [start, end] = [toward(a, b, from === 'client' ? 36 : RADIUS + 3), toward(b, a, to === 'client' ? 36 : RADIUS + 3)];
  const length = Math.hypot(end.x - start.x, end.y - start.y) * (isLost ? 0.42 : 1);
  const angle = (Math.atan2(b.y - a.y, b.x - a.x) * 180) / Math.PI;
  const middle = { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 };
  // The label is outside of the ring: beside a slanted link, and below a level one.
  const side = Math.abs(middle.x) < 1 ? 'below' : middle.x < 0 ? 'left' : 'right';
  return (
    <g class={`arrow ${tone} ${isLost ? 'lost' : ''}`}>
      <g transform={`translate(${start.x} ${start.y}) rotate(${angle})`}>
        <g class="shaft"><path d={`M0 0H${length - 8}`} /><polygon points={`${length},0 ${length - 13},-7 ${length - 13},7`} /></g>
      </g>
      {label && <text class={`small ${side}`} x={middle.x + { below: 0, left: -14, right: 14 }[side]} y={middle.y + (side === 'below' ? 26 : -4)}>{label}</text>}
      {[from, to].includes('client') && <g transform={`translate(${CLIENT.x} ${CLIENT.y})`}><rect class="body" x={-32} y={-16} width={64} height={32} rx={8} /><text y={5}>client</text></g>}
    </g>
  );
}

function DiscView({ disc, at }: { disc: Disc; at: { x: number; y: number } }): JSX.Element {
  const { id, name, role, term, note, isHere, isSick, timer, isLit } = disc;
  const words = role === 'silent' ? 'unreachable' : role.replace('_', '-');
  return (
    <g class={`disc ${role} ${isHere ? 'here' : ''} ${isSick ? 'sick' : ''} ${isLit ? 'lit' : ''}`} transform={`translate(${at.x} ${at.y})`}>
      <circle class="body" r={RADIUS} />
      {timer && <Timer id={id} {...timer} />}
      <text class="name" y={-10} textLength={name.length > 9 ? 80 : undefined} lengthAdjust="spacingAndGlyphs">{name.length > 11 ? `…${name.slice(-10)}` : name}</text>
      <text class="role" y={8}>{role === 'leader' ? '★ leader' : words}</text>
      {term !== null && <text class="small" y={25}>{`term ${term}`}</text>}
      {note && <text class="small note" y={RADIUS + 22}>{note}</text>}
      <title>{`${name}: ${words}${term === null ? '' : `, term ${term}`}${note ? `, ${note}` : ''}`}</title>
    </g>
  );
}

/** Time between two looks at a timer: more would draw the ring again and again. */
const TIMER_MS = 200;

/** An arc that runs down until the follower starts an election, and begins again with each heartbeat. */
function Timer({ id, timeoutMs, waitedMs }: { id: string; timeoutMs: number; waitedMs: number }) {
  const circle = useRef<SVGCircleElement>(null);
  useEffect(() => { heard.set(id, performance.now() - waitedMs); });
  useEffect(() => {
    const stands = matchMedia('(prefers-reduced-motion: reduce)').matches;
    const draw = () => {
      const waited = performance.now() - (heard.get(id) ?? 0);
      circle.current?.setAttribute('stroke-dashoffset', Math.min(waited / timeoutMs, 1).toFixed(2));
      timer = atTick(TIMER_MS, draw);
    };
    let timer = stands ? undefined : atTick(TIMER_MS, draw);
    return () => {
      clearTimeout(timer);
      heard.delete(id);
    };
  }, [id, timeoutMs]);
  return <circle ref={circle} class="timer" r={RADIUS + 6} pathLength={1} transform="rotate(-90)" />;
}
