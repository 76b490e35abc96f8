// Who the visitor is, and what this port lets that user do.

import { computed, signal } from '@preact/signals';
import { type Allows, type Refused, ask, askJson, post, setToken, token } from '../api';
import type { Permission } from '../schemas';

export type { Permission };

/** As `GET /v1/auth` has it. */
interface Identity {
  enabled: boolean;
  user: string | null;
  root: boolean;
  permissions: Permission[];
}

const OPEN: Identity = { enabled: false, user: null, root: false, permissions: [] };

/** Null until the node has responded. */
export const allows = signal<Allows | null>(null);
export const identity = signal(OPEN);
export const needsLogin = computed(() => identity.value.enabled && identity.value.user === null);
/** Stands for whoever uses a cluster without authentication. No user has this name. */
export const ANYONE = '';
/** Whose keys and drafts the views show. Null until someone logs in. */
export const visitor = computed(() => (identity.value.enabled ? identity.value.user : ANYONE));
/** A token that this tab no longer uses, but that the cluster may still accept, and why. */
export const failedLogout = signal<{ token: string; reason: string } | null>(null);
/** The log names everybody's keys. */
export const seesEverything = computed(() => allows.value?.keys === true && (!identity.value.enabled || identity.value.root));

let latest = 0;

export async function learnWhatIsAllowed(): Promise<void> {
  const turn = ++latest;
  try {
    const allowed = (await askJson<{ allows: Allows }>('/v1/cluster')).allows;
    const found = allowed.keys ? await askJson<Identity>('/v1/auth').catch(() => identity.peek()) : OPEN;
    if (turn !== latest) return;
    // The holder of a release's secret is no user.
    if (found.root) found.user ??= 'administrator';
    if (JSON.stringify(found) !== JSON.stringify(identity.peek())) identity.value = found;
    allows.value = allowed;
  } catch {
    // It is asked again with the next connection; meanwhile nothing can be changed.
  }
}

export async function logIn(name: string, password: string): Promise<void> {
  const response = await post('/v1/auth/login', { name, password });
  setToken(((await response.json()) as { token: string }).token);
  failedLogout.value = null;
}

/** Asks the cluster to end a token. The tab forgets it in any case, because the user may be about to walk away. */
export async function logOut(ending: string): Promise<void> {
  let reason: string | null = null;
  try {
    await ask('/v1/auth/logout', { method: 'POST', headers: { Authorization: `Bearer ${ending}` } });
  } catch (error) {
    const { status, message } = error as Refused;
    // After 401, it has ended already.
    if (status !== 401) reason = message;
  }
  // Another request may have got 401 meanwhile, and the next user may have logged in.
  if (token.peek() !== ending && token.peek() !== null) return;
  setToken(null);
  failedLogout.value = reason === null ? null : { token: ending, reason };
}

/** Takes what the user could see off the page at once. */
export function forgetUser(): void {
  identity.value = { ...OPEN, enabled: identity.peek().enabled };
  const allowed = allows.peek();
  allows.value = allowed && { ...allowed, administration: false };
}
