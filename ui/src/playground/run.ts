// A run of the playground, and the learner's place in it. The address holds both, so it is the link that reproduces the run.

import { batch, signal } from '@preact/signals';
import { navigate } from '../address';
import { type Refused, askJson } from '../api';
import { type Recording, type Told, valueAt } from './recording';

/** How far the node plays ahead of the learner. It is longer than any timeout, so a run without an event in it is at rest. */
const AHEAD_US = 3_000_000;
/** A new run opens this long before it has a leader: enough to see the whole election, without the ten idle seconds before it. */
const OPENING_US = 90_000;
/** The node spends at most this long on the action `split`. */
const SPLIT_US_MAX = 100_000;

export class Run {
  readonly recording = signal<Recording | null>(null);
  readonly now = signal(0);
  /** The index of the current event. Several events can have the same time. */
  readonly event = signal(0);
  readonly showsDetails = signal(false);
  readonly isPlaying = signal(false);
  readonly pending = signal(0);
  readonly error = signal('');
  readonly hint = signal('');
  readonly cluster: URLSearchParams;
  /** The address that it came from or wrote last. */
  address: string;
  #actions: string[];
  /** Whether it was playing when `hold` paused it. */
  #isHeld = false;
  #queue: Promise<void> = Promise.resolve();

  constructor(address: string) {
    const given = new URLSearchParams(address.split('?')[1]);
    this.address = address;
    this.cluster = new URLSearchParams([...given].filter(([name]) => ['seed', 'nodes', 'scenario'].includes(name)));
    this.#actions = given.get('actions')?.split(',').filter(Boolean) ?? [];
    const at = Math.max(0, Math.floor(Number(given.get('at'))) || 0);
    this.#enqueue(async () => {
      const recording = await this.#load(this.#actions, Math.max(at, AHEAD_US));
      // A link to a run shows the moment at which it was taken.
      const isNew = !given.has('at') && !given.has('actions');
      this.isPlaying.value = isNew;
      this.#moveTo(isNew && !given.has('scenario') ? openingOf(recording) : at);
    });
  }

  /** The address that reproduces this moment. */
  get link(): string {
    return `#playground?${this.#query(this.#actions)}&at=${this.now.value}`;
  }

  setPlaying(isPlaying: boolean): void {
    this.#isHeld = false;
    this.isPlaying.value = isPlaying;
    this.goTo((now) => now);
  }

  /** Pauses until `release`, so that a message stays where the learner has caught it. */
  hold(): void {
    if (!this.isPlaying.value) return;
    this.setPlaying(false);
    this.#isHeld = true;
  }

  release(): void {
    if (this.#isHeld) this.setPlaying(true);
  }

  isShown = (event: Told): boolean => this.showsDetails.value || event.weight !== 'detail';

  /** Acts now. If the learner has gone back, this replaces the later actions. */
  act(action: string): void {
    this.#enqueue(async () => {
      // A time of its own, so that Back can return to just before it.
      const at = this.now.value + 1;
      const actions = [...this.#actions.filter((one) => Number.parseInt(one, 10) < at), `${at}.${action}`];
      const recording = await this.#load(actions, at + AHEAD_US);
      this.#moveTo(endOf(action, at, recording), recording.events.findIndex((event) => event.at === at && event.weight === 'action'));
    });
  }

  step(direction: 1 | -1): void {
    this.#isHeld = false;
    this.isPlaying.value = false;
    this.#enqueue(async () => {
      const find = ({ events }: Recording): number => (direction === 1
        ? events.findIndex((event, index) => index > this.event.value && event.at >= this.now.value && this.isShown(event))
        : Math.max(0, events.findLastIndex((event, index) => (index < this.event.value || event.at < this.now.value) && this.isShown(event))));
      const recording = find(this.recording.value!) >= 0 ? this.recording.value! : await this.#reach(this.now.value + AHEAD_US);
      const index = find(recording);
      if (index >= 0) this.#moveTo(recording.events[index]!.at, index);
      else this.hint.value = 'Nothing new will happen by itself, so write a value, stop a node or change a link.';
    });
  }

  goTo(time: (now: number) => number): void {
    this.#enqueue(async () => {
      const at = Math.round(time(this.now.value));
      await this.#reach(at);
      this.#moveTo(at);
    });
  }

  /** Commands run in order, each on the result of the one before, however quickly they are typed. */
  #enqueue(command: () => Promise<void>): void {
    this.pending.value = this.pending.peek() + 1;
    this.#queue = this.#queue.then(command).catch((refused: Refused) => {
      this.error.value = refused.message;
      this.isPlaying.value = false;
    }).finally(() => { this.pending.value -= 1; });
  }

  #query(actions: string[]): string {
    return [`${this.cluster}`, `actions=${actions.map(encodeURIComponent).join(',')}`].filter(Boolean).join('&');
  }

  async #load(actions: string[], until: number): Promise<Recording> {
    const recording = await askJson<Recording>(`/v1/playground?${this.#query(actions)}&until=${Math.min(until, this.recording.value?.limit ?? until)}`);
    this.#actions = actions;
    this.recording.value = recording;
    return recording;
  }

  async #reach(at: number): Promise<Recording> {
    const known = this.recording.value!;
    return Math.min(at, known.limit) <= known.until ? known : this.#load(this.#actions, at + AHEAD_US);
  }

  #moveTo(at: number, event = -1): void {
    const { events, until, limit } = this.recording.value!;
    batch(() => {
      this.now.value = Math.min(at, until);
      this.event.value = event >= 0 ? event : events.findLastIndex((one) => one.at <= at && this.isShown(one));
      this.error.value = '';
      this.hint.value = at >= limit ? 'This run has reached its end, so go back or start again.' : '';
      if (at >= limit) this.isPlaying.value = false;
    });
    // Browsers limit how often the address may change. And the learner may have left while a request was under way.
    if ((this.isPlaying.value && event < 0) || location.hash !== this.address) return;
    this.address = this.link;
    navigate(this.address, 'replace');
  }
}

function openingOf({ nodes }: Recording): number {
  const elections = nodes.flatMap(({ state }) => state.filter(([, { role }]) => role === 'leader').map(([at]) => at));
  return elections.length === 0 ? 0 : Math.max(0, Math.min(...elections) - OPENING_US);
}

/** Returns when an action is complete. A restarted node reads its disk for a few milliseconds, and could not be acted on until then. */
function endOf(action: string, at: number, { nodes }: Recording): number {
  const started = nodes.filter(({ state }) => valueAt(state, at).role === 'starting').map(({ state }) => state.find(([since]) => since > at)?.[0] ?? at);
  const end = Math.max(at, ...started);
  const up = nodes.filter(({ state }) => valueAt(state, at).role !== 'down');
  if (action !== 'split' || up.length < 2) return end;
  // A split vote is complete when all of them are candidates in one term.
  const isSplit = (time: number): boolean => {
    const states = up.map(({ state }) => valueAt(state, time));
    return states.every(({ role, term }) => role === 'candidate' && term === states[0]!.term);
  };
  const changes = up.flatMap(({ state }) => state.map(([since]) => since)).filter((since) => since >= at && since <= at + SPLIT_US_MAX);
  return changes.toSorted((a, b) => a - b).find(isSplit) ?? end;
}
