// The edit that is not saved yet. It is kept outside the editor, so that `login/handover.ts` can keep it for its author.

import type { Value } from './access';
import { type Text, idOf } from './bytes';
import { parseLink } from './links';

/** What was typed as the name of a new key, and in which folder. */
export interface TypedName {
  folder: Text;
  text: string;
}

export interface Unsaved {
  /** Null for a new key. */
  existing: { key: Text; value: Value } | null;
  name: TypedName | null;
  text: string;
}

let unsaved: Unsaved | null = null;

export function setUnsaved(next: Unsaved | null): void {
  unsaved = next;
}

/** Returns the edit, and forgets it. */
export function takeUnsaved(): Unsaved | null {
  const taken = unsaved;
  unsaved = null;
  return taken;
}

/** Returns the edit of this key, or with null that of a new key. */
export function unsavedOf(key: Text | null): Unsaved | null {
  return idOf(unsaved?.existing?.key ?? '') === idOf(key ?? '') ? unsaved : null;
}

/** Asks the user, if there is something to lose. */
export function mayDiscard(): boolean {
  if (unsaved !== null && confirm('Discard your unsaved changes?')) unsaved = null;
  return unsaved === null;
}

/** The editor stays open while the user browses other folders. */
export function mayGoTo(fragment: string): boolean {
  return (/^#keys(\?|$)/.test(fragment) && unsavedOf(parseLink(fragment).key) !== null) || mayDiscard();
}

addEventListener('beforeunload', (event) => {
  if (unsaved !== null) event.preventDefault();
});
