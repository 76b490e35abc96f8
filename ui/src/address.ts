// The fragment of the browser's address: the name of a view, then that view's parameters after a `?`.

import { signal } from '@preact/signals';
// Takes the login out of the fragment before it is read here.
import './api';
import { mayGoTo } from './keys/unsaved';

export const fragment = signal(location.hash);
addEventListener('hashchange', () => {
  if (mayGoTo(location.hash)) fragment.value = location.hash;
  else history.pushState(null, '', fragment.peek());
});

/** Changes the address. After `push`, the Back button returns to the previous one. */
export function navigate(next: string, mode: 'push' | 'replace'): void {
  if (next === fragment.peek() || !mayGoTo(next)) return;
  history[`${mode}State`](null, '', next);
  fragment.value = location.hash;
}
