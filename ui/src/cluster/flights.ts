// Messages on their way: dots that move along the edges of a ring. All of them take their steps at the same time: the browser draws
// once for all, and not for each picture that the screen could show.

import { atTick } from './tick';

export type Tone = 'ask' | 'yes' | 'no' | 'beat';

/** In parts of the ring's width and height. */
export interface Point {
  x: number;
  y: number;
}

const FLIGHT_MS = 650;
/** Between two steps of all dots. */
const STEP_MS = 100;
/** Least time between two messages of one kind that are shown of one link: heartbeats are a pulse, not a stream. */
const PAUSE_MS: Record<Tone, number> = { beat: 400, ask: 150, yes: 150, no: 50 };
/** More heartbeats would be a blur. Other messages are limited only by `PAUSE_MS`, so that none is dropped for a heartbeat. */
const BEATS_MAX = 30;

const stands = matchMedia('(prefers-reduced-motion: reduce)');

const place = ({ x, y }: Point) => `translate(${100 * x}cqw, ${100 * y}cqh)`;

export class Flights {
  #layer: HTMLElement | null = null;
  /** When each link last showed a message of each kind. */
  #shown = new Map<string, number>();
  #flying = new Set<{ dot: HTMLElement; tone: Tone; from: Point; to: Point; begun: number }>();
  #timer: ReturnType<typeof setTimeout> | undefined;

  /** Where to draw, the ring's size; null once that is gone. */
  attach = (layer: HTMLElement | null): void => {
    this.#layer = layer;
  };

  send(from: Point, to: Point, tone: Tone, label: string): void {
    const layer = this.#layer;
    if (!layer || document.hidden) return;
    if (tone === 'beat' && [...this.#flying].filter((flight) => flight.tone === 'beat').length >= BEATS_MAX) return;
    const [link, now] = [`${tone} ${place(from)} ${place(to)}`, performance.now()];
    if (now - (this.#shown.get(link) ?? -Infinity) < PAUSE_MS[tone]) return;
    this.#shown.set(link, now);
    const dot = document.createElement('span');
    dot.className = `dot ${tone}`;
    dot.title = label;
    this.#flying.add({ dot, tone, from, to, begun: now });
    if (this.#timer === undefined) this.#timer = atTick(STEP_MS, () => this.#step());
  }

  #step(): void {
    const now = performance.now();
    for (const flight of this.#flying) {
      const { dot, from, to, begun } = flight;
      if (now - begun >= FLIGHT_MS || !this.#layer) {
        dot.remove();
        this.#flying.delete(flight);
        continue;
      }
      // Who wants no motion sees where the message is, not how it moves.
      const way = stands.matches ? 0.6 : (now - begun) / FLIGHT_MS;
      const at = place({ x: from.x + way * (to.x - from.x), y: from.y + way * (to.y - from.y) });
      if (dot.style.transform !== at) dot.style.transform = at;
      if (!dot.isConnected) this.#layer.append(dot);
    }
    this.#timer = this.#flying.size > 0 ? atTick(STEP_MS, () => this.#step()) : undefined;
  }
}

/** How a message looks: questions, what was accepted, what was refused, and the pulse. */
export function toneOf(message: string): Tone {
  if (message.startsWith('Heartbeat')) return 'beat';
  if (/Refused|Rejected|Removed|LostData/.test(message)) return 'no';
  return /Granted|Appended|ReadIndexAt|Forwarded|LeaseAnswer/.test(message) ? 'yes' : 'ask';
}
