// One moment of a run, in which every node, link and message is a control.

import type { JSX } from 'preact';
import { type Point, toneOf } from '../cluster/flights';
import { type Disc, type Edge, RADIUS, Ring, places, toward } from '../cluster/ring';
import type { Flight, Link, Moment, ShownNode } from './recording';
import type { Run } from './run';

/** The longest election timeout fills the circle, so that the shortest arc is the one that expires first. */
const FULL_CIRCLE_US = 600_000;
/** From the centre of a node to the edge of its timer, where its links begin. */
const REACH = RADIUS + 10;
/** Messages keep to the right, so that they cover neither those in the opposite direction nor the middle of the link. */
const LANE = 15;
/** Half the width of a link's or a message's target, which is larger than what is drawn, for fingers. */
const TOUCH = 14;
/** Messages that are sent within this time would cover each other. */
const TOGETHER_US = 2_000;
const VOTE_SPACING = 11;
const ASKED_FOR: Record<string, string> = { candidate: 'votes', pre_candidate: 'pre-votes' };

/** What the inspector shows. */
export type Selection = { node: number } | { message: number } | null;

interface PictureProps {
  run: Run;
  moment: Moment;
  selection: Selection;
  onSelect: (selection: Selection) => void;
}

/** The attributes that make a shape a button. */
function pressable(label: string, press: () => void) {
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.key !== 'Enter' && event.key !== ' ') return;
    event.preventDefault();
    press();
  };
  // SVG attributes are case-sensitive, so `tabIndex` would have no effect.
  return { class: 'target', role: 'button', tabindex: 0, 'aria-label': label, onClick: press, onKeyDown } as const;
}

export const summaryOf = ({ name, role, term, isRunning }: ShownNode): string => `${name}: ${role.replace('_', '-')}${isRunning ? `, term ${term}` : ''}`;
export const titleOf = ({ kind, from, to }: Flight): string => `${kind} from n${from} to n${to}`;

export function Picture({ run, moment, selection, onSelect }: PictureProps): JSX.Element {
  const { now, nodes, links, flights } = moment;
  const at = places(nodes.length);
  const discs = nodes.map(({ name, role, term, isRunning, votes }): Disc => {
    const note = ASKED_FOR[role] && `${votes.length} of ${nodes.length} ${ASKED_FOR[role]}`;
    return { id: name, name, role, term: isRunning ? term : null, note };
  });
  const edges = links.map(({ a, b, isCut }): Edge => ({ from: a - 1, to: b - 1, state: isCut ? 'cut' : 'idle' }));
  const openNode = selection && 'node' in selection ? selection.node : null;
  const openMessage = selection && 'message' in selection ? selection.message : null;
  const letGo = (): void => {
    if (openMessage === null) run.release();
  };
  return (
    <div class="stage">
      <Ring discs={discs} edges={edges} heightRem={25} label="The cluster" isInteractive>
        {nodes.map((node, index) => (
          <g key={node.name} transform={`translate(${at[index]!.x} ${at[index]!.y})`}>
            <Timer node={node} now={now} />
            <Votes node={node} count={nodes.length} />
            <circle r={REACH} {...pressable(summaryOf(node), () => onSelect({ node: node.number }))} aria-expanded={openNode === node.number} data-node={node.number} />
          </g>
        ))}
        {links.map((link) => <LinkTarget key={`${link.a}-${link.b}`} link={link} at={at} run={run} />)}
        {flights.map((flight, index) => {
          const { id, kind } = flight;
          const { x, y } = positionOf(flight, moment, at);
          return (
            <g key={id ?? `lost ${index}`} transform={`translate(${x} ${y})`}>
              <circle class={`flight arrow ${toneOf(kind)}`} r={toneOf(kind) === 'beat' ? 6 : 9} />
              {id !== null && (
                // Unless it is held, it has moved on by the end of a click, and is gone before the next key.
                <circle r={TOUCH} {...pressable(titleOf(flight), () => onSelect({ message: id }))} aria-expanded={openMessage === id}
                  onPointerDown={() => run.hold()} onPointerCancel={letGo} onFocusIn={() => run.hold()} onFocusOut={letGo}>
                  <title>{titleOf(flight)}</title>
                </circle>
              )}
            </g>
          );
        })}
      </Ring>
    </div>
  );
}

function Timer({ node: { timer }, now }: { node: ShownNode; now: number }): JSX.Element | null {
  if (!timer) return null;
  const left = Math.max(0, timer.expires - now) / Math.max(FULL_CIRCLE_US, timer.expires - timer.since);
  return <circle class="timer" r={RADIUS + 6} pathLength={1} stroke-dashoffset={1 - left} transform="rotate(-90)" />;
}

/** A dot for each node, which is filled once its vote has arrived. A leader keeps them, or the deciding vote would never be seen. */
function Votes({ node: { votes }, count }: { node: ShownNode; count: number }): JSX.Element | null {
  if (votes.length === 0) return null;
  return (
    <g class="votes">
      {Array.from({ length: count }, (_, index) => (
        <circle key={index} class={`vote ${votes.includes(index + 1) ? 'granted' : ''}`} r={4} cx={(index - (count - 1) / 2) * VOTE_SPACING} cy={-30} />
      ))}
    </g>
  );
}

function LinkTarget({ link: { a, b, isCut }, at, run }: { link: Link; at: Point[]; run: Run }): JSX.Element {
  const from = at[a - 1]!;
  const to = at[b - 1]!;
  const length = Math.hypot(to.x - from.x, to.y - from.y);
  const degrees = (Math.atan2(to.y - from.y, to.x - from.x) * 180) / Math.PI;
  const label = `${isCut ? 'Restore' : 'Cut'} the link between n${a} and n${b}`;
  return (
    <rect x={REACH} y={-TOUCH} width={length - 2 * REACH} height={2 * TOUCH} rx={TOUCH} transform={`translate(${from.x} ${from.y}) rotate(${degrees})`}
      {...pressable(label, () => run.act(`${isCut ? 'restore' : 'cut'}.${a}.${b}`))}>
      <title>{label}</title>
    </rect>
  );
}

function positionOf(flight: Flight, { now, flights }: Moment, at: Point[]): Point {
  const { from, to, sent, arrives } = flight;
  const a = toward(at[from - 1]!, at[to - 1]!, REACH + TOUCH);
  const b = toward(at[to - 1]!, at[from - 1]!, REACH + TOUCH);
  const covered = flights.slice(0, flights.indexOf(flight)).filter((other) => other.from === from && other.to === to && sent - other.sent < TOGETHER_US);
  const aside = (LANE * (1 + Math.min(covered.length, 2))) / Math.hypot(b.x - a.x, b.y - a.y);
  const share = (now - sent) / (arrives - sent);
  return { x: a.x + share * (b.x - a.x) - aside * (b.y - a.y), y: a.y + share * (b.y - a.y) + aside * (b.x - a.x) };
}
