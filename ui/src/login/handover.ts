// Passes the tab from one user to the next. What a user leaves behind is set aside, and returns only to that user.

import { fragment, navigate } from '../address';
import { type Unsaved, setUnsaved, takeUnsaved } from '../keys/unsaved';
import { ANYONE, visitor } from './session';

const KEYS = '#keys';

/** By user. It is only in memory, so nothing of it outlasts the document. */
const setAside = new Map<string, { address: string; unsaved: Unsaved | null }>();

/** Whether the browser is at an entry of its history that names a key or a folder of somebody else. */
function isAtForeignEntry(user: string | null): boolean {
  const owner = (history.state as { owner?: string } | null)?.owner;
  return owner !== undefined && owner !== user && location.hash.startsWith(`${KEYS}?`);
}

function markEntry(): void {
  const owner = visitor.peek();
  if (owner !== null && owner !== ANYONE) history.replaceState({ owner }, '');
}

function leave(user: string): void {
  const address = fragment.peek();
  setAside.set(user, { address, unsaved: takeUnsaved() });
  // The address names a key or a folder. Without a user, it is a link that should open after the login.
  if (user !== ANYONE && address.startsWith(`${KEYS}?`)) navigate(KEYS, 'replace');
}

function enter(user: string): void {
  // The page was reloaded after the previous user's login had ended.
  if (user !== ANYONE && isAtForeignEntry(user)) navigate(KEYS, 'replace');
  markEntry();
  const left = setAside.get(user);
  if (!left) return;
  setAside.delete(user);
  // A link that was opened meanwhile wins, unless there is an edit: that is always on the screen.
  const resumesBrowsing = fragment.peek() === KEYS && left.address.startsWith(KEYS);
  if (left.unsaved || resumesBrowsing) navigate(left.address, 'replace');
  setUnsaved(left.unsaved);
}

/** Call it before the first render, so that each handover is complete before the views are drawn for the next user. */
export function followVisitor(): void {
  let previous: string | null = null;
  visitor.subscribe((next) => {
    if (previous !== null) leave(previous);
    if (next !== null) enter(next);
    previous = next;
  });
  fragment.subscribe(markEntry);
  // Back and Forward. This comes before `hashchange`, so no view sees the address.
  addEventListener('popstate', () => {
    if (isAtForeignEntry(visitor.peek())) history.replaceState(null, '', KEYS);
  });
  addEventListener('beforeunload', (event) => {
    // Whoever is at the login form may be the author.
    if (visitor.peek() === null && [...setAside.values()].some(({ unsaved }) => unsaved)) event.preventDefault();
  });
}
