// Reads and changes one key.
//
// `/v1/kv/{key}` is of no use here: a browser resolves the keys `.` and `..` as parts of the path, however they are escaped.

import { askJson, post } from '../api';
import { readsStale } from '../health/availability';
import type { Schemas } from '../schemas';
import { type Text, bytesOf, encoded } from './bytes';

export interface Value {
  bytes: Uint8Array;
  revision: number;
  version: number;
  lease: string | undefined;
  /** Read from the node's own copy, which no quorum has confirmed. */
  isStale: boolean;
}

/** Returns the path of a listing that has only this key. */
export function listingOf(key: Text, isStale: boolean): string {
  return `/v1/kv?start=${encoded(key)}&end=${encoded(key)}%00${isStale ? '&consistency=stale' : ''}`;
}

/** Returns the value that a key has, or had at a revision. Null if the key does not exist. */
export async function read(key: Text, revision?: number): Promise<Value | null> {
  const isStale = readsStale.peek();
  const { keys: [entry] } = await askJson<Schemas['KeyPage']>(listingOf(key, isStale) + (revision === undefined ? '' : `&revision=${revision}`));
  return entry ? { bytes: bytesOf(entry.value ?? ''), revision: entry.mod_revision, version: entry.version, lease: entry.lease, isStale } : null;
}

/** Runs an operation if the key still has the value `base`, or with null if it does not exist. Returns the new revision, or null if not. */
export async function changeIfStill(key: Text, base: Value | null, operation: Schemas['Operation']): Promise<number | null> {
  const compare = [{ key, target: 'mod_revision', operand: base?.revision ?? 0 }];
  // oxlint-disable-next-line unicorn/no-thenable -- the API names it so
  const response = await post('/v1/txn', { compare, then: [operation] });
  const { succeeded, revision } = (await response.json()) as Schemas['TxnReport'];
  return succeeded ? revision : null;
}
