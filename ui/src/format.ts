// Numbers, sizes and durations for display.

export const whole = (value: number) => Math.round(value).toLocaleString('en');

/** "1 key", "1,200 keys". */
export function counted(count: number, noun: string, plural = `${noun}s`): string {
  return `${whole(count)} ${count === 1 ? noun : plural}`;
}

/** Three significant digits, or all that are before the point. */
export function decimal(value: number): string {
  return value >= 100 ? whole(value) : String(Number(value.toPrecision(3)));
}

const COMPACT = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 });

/** "12.5K". */
export const compact = (value: number) => COMPACT.format(value);

export function size(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${decimal(bytes / 1024 ** power)} ${units[power]}`;
}

export function latency(ms: number): string {
  return ms >= 1_000 ? `${Number((ms / 1_000).toPrecision(2))} s` : `${Number(ms.toPrecision(2))} ms`;
}

/** Rounds down to a unit that keeps the number small: "45 s", "3 min". */
export function elapsed(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1_000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

/** Rounds down, so that 100% means full. */
export function percent(share: number): string {
  return share > 0 && share < 0.01 ? '<1%' : `${Math.floor(100 * share + 1e-9)}%`;
}

export const clock = (at: number) => new Date(at).toLocaleTimeString('en-GB');

/** "31 Jan 2026, 13:00:00", in the browser's time zone. */
export const dateAndTime = (date: Date) => date.toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });

export const capitalized = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);
