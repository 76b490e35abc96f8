// Keeps a double-click or a repeated Enter from sending a change twice.

import { useRef } from 'preact/hooks';

/** Returns a function that runs an action unless its previous one is still running. A disabled button would lose the focus. */
export function useExclusive(): (action: () => Promise<void>) => void {
  const isRunning = useRef(false);
  return (action) => {
    if (isRunning.current) return;
    isRunning.current = true;
    void action().finally(() => { isRunning.current = false; });
  };
}
