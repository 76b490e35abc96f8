// A line chart over time. Its legend shows the latest values, or those under the pointer.

import { useSignal } from '@preact/signals';
import { clock, elapsed } from '../format';

export interface Series {
  name: string;
  /** One for each time. Null leaves a gap: nothing is known, which is not the same as zero. */
  values: (number | null)[];
  colour: 'blue' | 'green' | 'violet' | 'red';
  isDashed?: boolean;
}

/** An event on the time axis. */
export interface Mark {
  at: number;
  text: string;
}

interface ChartProps {
  label: string;
  times: number[];
  marks: Mark[];
  series: Series[];
  format: (value: number) => string;
  /** The axis reaches at least this high, so that noise around zero stays flat. */
  topMin: number;
  /** 1,024 for sizes, whose round numbers are binary. */
  unitStep?: number;
}

/** Rounds up to a number whose half is round too. */
function roundUp(value: number, unitStep: number): number {
  const unit = unitStep ** Math.floor(Math.log(value) / Math.log(unitStep));
  const power = 10 ** Math.floor(Math.log10(value / unit));
  return unit * Math.min(power * ([1, 2, 4, 6, 8].find((step) => step * power * unit >= value) ?? 10), unitStep);
}

/** Draws each run of values as a line. A round cap makes a run of one value a dot. */
function pathOf(values: (number | null)[], top: number): string {
  const point = (value: number, at: number) => `${at} ${(100 - (100 * value) / top).toFixed(1)}`;
  return values.map((value, at) => (value === null ? '' : (values[at - 1] ?? null) === null ? `M${point(value, at)}h0` : `L${point(value, at)}`)).join('');
}

export function Chart({ label, times, marks, series, format, topMin, unitStep = 1_000 }: ChartProps) {
  const pointed = useSignal<number | null>(null);
  const last = times.length - 1;
  const at = pointed.value === null ? last : Math.round(pointed.value * last);
  const peak = Math.max(0, ...series.flatMap(({ values }) => values.map((value) => value ?? 0)));
  const top = roundUp(Math.max(peak, topMin), unitStep);
  const point = (event: PointerEvent) => {
    const { left, width } = (event.currentTarget as Element).getBoundingClientRect();
    pointed.value = Math.min(Math.max((event.clientX - left) / width, 0), 1);
  };
  return (
    <>
      <div class="chart">
        <div class="y-axis" aria-hidden="true"><span>{format(top)}</span><span>{format(top / 2)}</span><span>0</span></div>
        <svg viewBox={`0 0 ${last} 100`} preserveAspectRatio="none" role="img" aria-label={`${label}, with a peak of ${format(peak)}`} onPointerMove={point} onPointerDown={point} onPointerLeave={() => { pointed.value = null; }}>
          <path class="grid" d={`M0 0H${last}M0 50H${last}M0 100H${last}`} />
          {marks.map((mark) => {
            const line = `M${((last * (mark.at - times[0]!)) / (times[last]! - times[0]!)).toFixed(2)} 0V100`;
            return <g key={mark.text}><title>{mark.text}</title><path class="mark" d={line} /><path class="hover-area" d={line} /></g>;
          })}
          {series.toReversed().map(({ name, values, colour, isDashed }) => <path key={name} class={`line ${colour} ${isDashed ? 'dashed' : ''}`} d={pathOf(values, top)} />)}
          {pointed.value !== null && <path class="cursor" d={`M${at} 0V100`} />}
        </svg>
        <div class="x-axis" aria-hidden="true">
          <span>{elapsed(times[last]! - times[0]!)} ago</span>
          <span>{pointed.value === null ? 'now' : clock(times[at]!)}</span>
        </div>
      </div>
      <dl class="readings">
        {series.map(({ name, values, colour, isDashed }) => (
          <div key={name}>
            <dt><span class={`swatch ${colour} ${isDashed ? 'dashed' : ''}`} />{name}</dt>
            <dd>{values[at] == null ? '–' : format(values[at])}</dd>
          </div>
        ))}
      </dl>
    </>
  );
}
