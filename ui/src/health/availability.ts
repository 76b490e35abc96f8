// What the node that serves the web UI can do at the moment.

import { computed } from '@preact/signals';
import { isConnected, model } from '../cluster/feed';
import { followOf } from '../cluster/model';

/** The reasons with which a node serves neither writes nor linearizable reads, each as a clause. */
const OBSTACLES = Object.entries({
  disk_stalled: 'this node’s disk is stalled',
  no_leader: 'this node has no quorum',
  no_quorum: 'this node has no quorum',
  unheard: 'this node is not in touch with the leader',
  not_caught_up: 'this node is not up to date',
});

const obstacle = computed(() => {
  const status = model.value.members.get(model.value.here ?? '')?.status;
  if (!status) return null;
  // A node that is still starting gives no coded reason.
  const codes = [...status.reason_codes, status.leader === null && 'no_leader'];
  return OBSTACLES.find(([code]) => codes.includes(code))?.[1] ?? null;
});

/** Linearizable reads would fail or wait for their timeout, and each would hold one of the browser's six connections. */
export const readsStale = computed(() => obstacle.value !== null);

/** Why no change can commit, as a clause. Null if one can. */
export const outage = computed(() => (isConnected.value ? obstacle.value : 'this node is not responding'));

/** Why keys can be neither written nor deleted, as a clause. Null if they can. */
export const readOnlyReason = computed(() => {
  const phase = followOf(model.value)?.phase;
  if (phase === 'shadow') return 'this cluster is a read-only shadow of its source';
  return phase === 'fenced' ? 'this cluster is fenced' : outage.value;
});

/** What was read earlier may have changed without this node, or this tab, hearing of it. */
export const mayMissWrites = computed(() => outage.value !== null || followOf(model.value)?.phase === 'fenced');
