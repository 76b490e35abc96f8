// Tenant quotas and their usage. The node returns only those that the user may see.

import { useSignal } from '@preact/signals';
import { size, whole } from '../format';
import { outage } from '../health/availability';
import { type Text, visible, visibleName } from '../keys/bytes';
import { allows, needsLogin, seesEverything } from '../login/session';
import { usePolled } from '../polling';
import { Meter } from './meter';

interface Tenant {
  quota: { name: string; prefix: Text; max_bytes: number | null; max_keys: number | null };
  bytes: number;
  keys: number;
}

const REFRESH_MS = 5_000;
/** The finding `tenant_near_quota` needs no login and so names no tenant. The meters show which one it means. */
const WARNS_AT = 0.9;
/** Rows before "Show all". */
const SHOWN = 8;

const shareOf = (used: number, limit: number | null) => (limit === null ? 0 : limit === 0 ? 1 : used / limit);
const fullness = ({ quota, bytes, keys }: Tenant) => Math.max(shareOf(bytes, quota.max_bytes), shareOf(keys, quota.max_keys));

export function Tenants() {
  return (
    <section aria-labelledby="tenants">
      <h2 id="tenants">Tenants</h2>
      {allows.value === null ? <p class="soft">Loading…</p>
        : !allows.value.keys ? <p class="soft">Tenants are shown only on the client port.</p>
        : needsLogin.value ? <p class="soft"><a href="#keys">Log in</a> to see the quotas of your prefixes.</p>
        : outage.value ? <p class="soft">{`Tenants cannot be shown while ${outage.value}.`}</p>
        : <TenantTable />}
    </section>
  );
}

function TenantTable() {
  const { report, error } = usePolled<{ quotas: Tenant[] }>('/v1/auth/quotas', REFRESH_MS);
  const showsAll = useSignal(false);
  if (error || !report) return <p class="soft">{error ? `Cannot load the tenants: ${error}` : 'Loading…'}</p>;
  const all = report.quotas.toSorted((a, b) => fullness(b) - fullness(a));
  if (all.length === 0) {
    return <p class="soft">{seesEverything.value ? <>There are no tenant quotas. Add one with <code>kuberaft quota set</code>.</> : 'None of your prefixes has a quota.'}</p>;
  }
  return (
    <>
      <table class="tenants">
        <thead><tr><th scope="col">Tenant</th><th scope="col">Size</th><th scope="col">Keys</th></tr></thead>
        <tbody>
          {(showsAll.value ? all : all.slice(0, SHOWN)).map(({ quota, bytes, keys }) => (
            <tr key={quota.name}>
              <th scope="row"><bdi>{visibleName(quota.name)}</bdi> <code class="soft"><bdi>{visible(quota.prefix)}</bdi></code></th>
              <Usage used={bytes} limit={quota.max_bytes} format={size} label="Use of the size limit" />
              <Usage used={keys} limit={quota.max_keys} format={whole} label="Use of the key limit" />
            </tr>
          ))}
        </tbody>
      </table>
      {!showsAll.value && all.length > SHOWN && <button type="button" onClick={() => { showsAll.value = true; }}>{`Show all ${whole(all.length)}`}</button>}
      {!seesEverything.value && <p class="soft">Only the quotas of your own prefixes are shown.</p>}
    </>
  );
}

function Usage({ used, limit, format, label }: { used: number; limit: number | null; format: (value: number) => string; label: string }) {
  if (limit === null) return <td>{format(used)} <span class="soft">(no limit)</span></td>;
  return <td>{format(used)} <span class="soft">of {format(limit)}</span> <Meter share={shareOf(used, limit)} isNear={shareOf(used, limit) >= WARNS_AT} isFull={used >= limit} label={label} /></td>;
}
