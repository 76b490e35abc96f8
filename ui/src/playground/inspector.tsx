// The state and the actions of the node or message that the learner has selected in the picture.

import { type Signal, useSignal } from '@preact/signals';
import type { ComponentChildren, JSX } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { whole } from '../format';
import { type Selection, summaryOf, titleOf } from './picture';
import { type Fields, type Moment, type ShownNode, lastIndexOf } from './recording';
import type { Run } from './run';

interface InspectorProps {
  run: Run;
  moment: Moment;
  contents: Fields[];
  selection: Selection;
  onClose: () => void;
}

export function Inspector({ run, moment, contents, selection, onClose }: InspectorProps): JSX.Element {
  const nextValue = useSignal('1');
  const node = selection && 'node' in selection ? moment.nodes[selection.node - 1] : undefined;
  const flight = selection && 'message' in selection ? moment.flights.find(({ id }) => id === selection.message) : undefined;
  if (node) {
    return (
      <Card title={summaryOf(node)} fields={fieldsOf(node, moment.now)} selection={selection} onClose={onClose}>
        <NodeActions run={run} node={node} moment={moment} nextValue={nextValue} />
      </Card>
    );
  }
  if (flight) {
    const drop = (): void => {
      run.act(`drop.${flight.id}`);
      onClose();
    };
    return (
      <Card title={titleOf(flight)} fields={contents[flight.content]!} selection={selection} onClose={onClose}>
        <button type="button" class="danger" onClick={drop}>Drop</button>
      </Card>
    );
  }
  return (
    <div class="inspector">
      <p><strong>Select a node</strong> for its state and its actions: Write, Stop, Expire timer and Isolate.</p>
      <p><strong>Select a link</strong> to cut or restore it, and <strong>a message</strong> to read or drop it.</p>
      <p class="soft">The arc around a node is its timer, and the dots in it are its votes.</p>
    </div>
  );
}

interface CardProps {
  title: string;
  fields: Fields;
  selection: Selection;
  onClose: () => void;
  children: ComponentChildren;
}

function Card({ title, fields, selection, onClose, children }: CardProps): JSX.Element {
  const heading = useRef<HTMLHeadingElement>(null);
  useLayoutEffect(() => {
    // Otherwise the keyboard would have to pass every link and message on its way here.
    heading.current?.focus({ preventScroll: true });
    // On a phone it is below the picture, which stays in view.
    heading.current?.parentElement?.scrollIntoView({ block: 'nearest' });
  }, [selection]);
  return (
    <div class="inspector open" role="group" aria-labelledby="selected" onKeyDown={({ key }) => key === 'Escape' && onClose()}>
      <button type="button" class="close" aria-label="Close" onClick={onClose}>✕</button>
      <h3 id="selected" ref={heading} tabIndex={-1}>{title}</h3>
      <dl>{fields.map(([name, value]) => <div key={name}><dt>{name}</dt><dd>{value}</dd></div>)}</dl>
      <div class="chips">{children}</div>
    </div>
  );
}

const nameOf = (number: number | null): string => (number === null ? 'none' : `n${number}`);

function fieldsOf(node: ShownNode, now: number): Fields {
  const vote: Fields[number] = ['Vote on disk', nameOf(node.voted_for)];
  const last: Fields[number] = ['Last index', `${lastIndexOf(node)}`];
  if (!node.timer) return [['Term', `${node.term}`], vote, last];
  const left = `${whole(Math.max(0, node.timer.expires - now) / 1_000)} ms`;
  return [['Leader', nameOf(node.leader)], vote, last, ['Commit', `${node.commit}`], ['Timer', left]];
}

function NodeActions({ run, node, moment, nextValue }: { run: Run; node: ShownNode; moment: Moment; nextValue: Signal<string> }): JSX.Element {
  const { number } = node;
  const isDown = node.role === 'down';
  const isIsolated = moment.links.every(({ a, b, isCut }) => isCut || (a !== number && b !== number));
  const write = (): void => {
    run.act(`write.${number}.${nextValue.value || '0'}`);
    // Different values can be told apart in the logs.
    if (/^\d{0,5}$/.test(nextValue.value)) nextValue.value = `${Number(nextValue.value) + 1}`;
  };
  const type = (field: HTMLInputElement): void => {
    field.value = field.value.replaceAll(/[^a-z\d]/gi, '');
    nextValue.value = field.value;
  };
  return (
    <>
      <button type="button" onClick={() => run.act(`${isDown ? 'start' : 'stop'}.${number}`)}>{isDown ? 'Restart' : 'Stop'}</button>
      <button type="button" disabled={isDown} onClick={() => run.act(`expire.${number}`)}>Expire timer</button>
      <button type="button" onClick={() => run.act(`${isIsolated ? 'restore' : 'cut'}.${number}`)}>{isIsolated ? 'Reconnect' : 'Isolate'}</button>
      <span class="chips">
        <button type="button" disabled={isDown} onClick={write}>Write</button>
        <label class="inline">x =<input maxLength={6} title="Letters and digits" value={nextValue.value} onInput={({ currentTarget }) => type(currentTarget)} /></label>
      </span>
    </>
  );
}
