// A cluster as a ring of discs: the live one and those of the stories.

import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { Flights, Point } from './flights';
import { atTick } from './tick';

export interface Disc {
  id: string;
  name: string;
  /** As in `leader`; `down` and `silent` are drawn as such. */
  role: string;
  term: number | null;
  note?: string;
  isHere?: boolean;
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

const WIDTH = 560;
const RADIUS = 46;

function places(count: number): Point[] {
  const spread = count === 1 ? 0 : 1;
  return Array.from({ length: count }, (_, at) => {
    const angle = (at / count) * 2 * Math.PI - Math.PI / 2;
    return { x: WIDTH / 2 + 185 * spread * Math.cos(angle), y: 135 * spread * Math.sin(angle) };
  });
}

/** The part of the drawing that so many discs take. */
function frame(count: number): { top: number; height: number } {
  const heights = places(count).map(({ y }) => y);
  const top = Math.min(0, ...heights) - RADIUS - 14;
  return { top, height: Math.max(0, ...heights) + RADIUS + 28 - top };
}

/** The way of a message between two of so many discs, from edge to edge. */
export function way(count: number, from: number, to: number): [Point, Point] {
  const [a, b] = [places(count)[from]!, places(count)[to]!];
  const { top, height } = frame(count);
  const length = Math.hypot(b.x - a.x, b.y - a.y) || 1;
  const at = (start: Point, end: Point) => ({
    x: (start.x + ((end.x - start.x) * RADIUS) / length) / WIDTH,
    y: (start.y + ((end.y - start.y) * RADIUS) / length - top) / height,
  });
  return [at(a, b), at(b, a)];
}

/** Two ends of a link by the places of their discs, and how it is. */
export interface Edge {
  from: number;
  to: number;
  state: 'led' | 'idle' | 'cut';
}

export function Ring({ discs, edges, flights, label }: { discs: Disc[]; edges: Edge[]; flights: Flights; label: string }) {
  const at = places(discs.length);
  const { top, height } = frame(discs.length);
  return (
    <div class="ring" style={{ aspectRatio: `${WIDTH} / ${height}`, width: `min(100%, ${(30 * WIDTH) / height}rem)` }}>
      <svg viewBox={`0 ${top} ${WIDTH} ${height}`} role="img" aria-label={label}>
        {edges.map(({ from, to, state }) => {
          const [a, b] = [at[from]!, at[to]!];
          return (
            <g key={`${from}-${to}`} class={`edge ${state}`}>
              <line x1={a.x} y1={a.y} x2={b.x} y2={b.y} />
              {state === 'cut' && <text x={(a.x + b.x) / 2} y={(a.y + b.y) / 2 + 6}>✕</text>}
            </g>
          );
        })}
        {discs.map((disc, index) => <DiscView key={disc.id} disc={disc} at={at[index]!} />)}
      </svg>
      <div class="flights" aria-hidden="true" ref={flights.attach} />
    </div>
  );
}

function DiscView({ disc, at }: { disc: Disc; at: { x: number; y: number } }): JSX.Element {
  const { id, name, role, term, note, isHere, timer, isLit } = disc;
  const words = role.replace('_', '-');
  return (
    <g class={`disc ${role} ${isHere ? 'here' : ''} ${isLit ? 'lit' : ''}`} transform={`translate(${at.x} ${at.y})`}>
      <circle class="body" r={RADIUS} />
      {timer && <Timer id={id} {...timer} />}
      <text class="name" y={-10}>{name.length > 11 ? `…${name.slice(-10)}` : name}</text>
      <text class="role" y={8}>{role === 'leader' ? '★ leader' : words}</text>
      {term !== null && <text class="small" y={25}>{`term ${term}`}</text>}
      {note && <text class="small note" y={RADIUS + 17}>{note}</text>}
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
