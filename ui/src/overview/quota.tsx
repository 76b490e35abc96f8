// The fuller of the store's two quotas.

import { isConnected, model } from '../cluster/feed';
import { percent, size } from '../format';
import { clusterHas } from '../health/findings';
import { Meter } from './meter';

export function Quota() {
  const quota = model.value.members.get(model.value.here ?? '')?.status?.quota;
  if (!quota || !isConnected.value) return null;
  const share = quota.bytes / quota.quota_bytes;
  const isNear = clusterHas('near_quota', 'near_memory_quota');
  const isFull = clusterHas('quota_exceeded', 'memory_quota_exceeded');
  return (
    <p class="quota">
      <Meter share={share} isNear={isNear} isFull={isFull} label={`Use of the ${quota.name}`} />
      <span>{`${percent(share)} of the ${size(quota.quota_bytes)} ${quota.name}`}</span> <code class="soft">{quota.flag}</code>
    </p>
  );
}
