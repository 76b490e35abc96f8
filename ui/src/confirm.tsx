// The button that confirms a change. It appears in response to a click or a key, and the rest of that gesture must not press it.

import { useSignal } from '@preact/signals';
import type { JSX } from 'preact';
import { useEffect } from 'preact/hooks';

/** The usual longest time between the clicks of a double-click. It also covers a double tap, which counts no clicks. */
export const DOUBLE_CLICK_MS = 500;

/** Never give it the focus, or a repeated Enter would press it. */
export function ConfirmButton({ name, onConfirm }: { name: string; onConfirm: () => void }): JSX.Element {
  const isArmed = useSignal(false);
  useEffect(() => {
    const timer = setTimeout(() => { isArmed.value = true; }, DOUBLE_CLICK_MS);
    return () => clearTimeout(timer);
  }, [isArmed]);
  // A user may have set a longer time for double-clicks. `detail` counts their clicks, on whichever element they began.
  return <button type="button" class="danger" disabled={!isArmed.value} onClick={(event) => { if (event.detail <= 1) onConfirm(); }}>{name}</button>;
}
