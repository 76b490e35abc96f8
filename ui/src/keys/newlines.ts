// Keeps line endings through an edit. A textarea turns every CRLF and CR into LF, so its value must never be saved as it is.

export type Endings = 'LF' | 'CRLF' | 'mixed';

/** The text as a textarea holds it. */
export const normalized = (text: string) => text.replaceAll(/\r\n?/g, '\n');

export function endingsOf(text: string): Endings {
  if (!text.includes('\r')) return 'LF';
  return /\r(?!\n)|(?<!\r)\n/.test(text) ? 'mixed' : 'CRLF';
}

export const withEndings = (text: string, endings: Endings) => (endings === 'CRLF' ? normalized(text).replaceAll('\n', '\r\n') : normalized(text));

/**
 * Applies one edit of a textarea to the stored text. All that is before and after the edit keeps its bytes, and new lines
 * get `endings`. The caret is at the end of the edit, which tells equal lines apart.
 */
export function applyEdit(stored: string, shown: string, caret: number, endings: Endings): string {
  // One piece for each character of the textarea's previous value.
  const pieces = stored.match(/\r\n|[^]/g) ?? [];
  const before = normalized(stored);
  let [head, tail] = [0, 0];
  while (tail < Math.min(before.length, shown.length - caret) && before.at(-1 - tail) === shown.at(-1 - tail)) tail++;
  while (head < Math.min(before.length, shown.length) - tail && before[head] === shown[head]) head++;
  const inserted = withEndings(shown.slice(head, shown.length - tail), endings);
  return pieces.slice(0, head).join('') + inserted + pieces.slice(pieces.length - tail).join('');
}
