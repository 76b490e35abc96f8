// The fragment of the browser's address: the name of a view, then that view's parameters after a `?`.

import { signal } from '@preact/signals';

export const fragment = signal(location.hash);
addEventListener('hashchange', () => { fragment.value = location.hash; });

/** Changes the address. After `push`, the Back button returns to the previous one. */
export function navigate(next: string, mode: 'push' | 'replace'): void {
  if (next === fragment.peek()) return;
  history[`${mode}State`](null, '', next);
  fragment.value = location.hash;
}
