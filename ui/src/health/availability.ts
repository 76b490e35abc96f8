// What the node that serves the web UI can do at the moment.

import { computed } from '@preact/signals';
import { isConnected, model } from '../cluster/feed';
import { followOf, hasReason } from '../cluster/model';

/** Linearizable reads would wait for their timeout, and each would hold one of the browser's six connections. */
export const lacksQuorum = computed(() => {
  const here = model.value.members.get(model.value.here ?? '');
  if (!here?.status) return false;
  return here.status.leader === null || hasReason(here, 'no_leader', 'no_quorum', 'unheard');
});

/** Why no change can commit, as a clause. Null if one can. */
export const outage = computed(() => {
  if (!isConnected.value) return 'this node is not responding';
  return lacksQuorum.value ? 'this node has no quorum' : null;
});

/** Why keys can be neither written nor deleted, as a clause. Null if they can. */
export const readOnlyReason = computed(() => {
  const phase = followOf(model.value)?.phase;
  if (phase === 'shadow') return 'this cluster is a read-only shadow of its source';
  return phase === 'fenced' ? 'this cluster is fenced' : outage.value;
});
