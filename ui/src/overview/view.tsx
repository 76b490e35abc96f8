// The overview for operators: load, tenants and the archive.

import { model } from '../cluster/feed';
import { counted, elapsed } from '../format';
import { clusterHas } from '../health/findings';
import { archiveOf } from './archive';
import { FollowCard } from './follow';
import { LoadCharts } from './load';
import { Resources } from './resources';
import { Tenants } from './tenants';

export function OverviewView() {
  return (
    <>
      <FollowCard />
      <LoadCharts />
      <div class="cards below">
        <Resources />
        <ArchiveCard />
      </div>
      <Tenants />
    </>
  );
}

function ArchiveCard() {
  const archive = archiveOf(model.value);
  return (
    <section aria-labelledby="archive">
      <h2 id="archive">Archive</h2>
      {archive ? (
        <dl class="facts">
          <div><dt>Last sync</dt><dd class={clusterHas('archive_late') ? 'bad' : ''}>{elapsed(archive.ageMs)} ago</dd></div>
          <div><dt>Not yet archived</dt><dd>{counted(archive.behind, 'entry', 'entries')}</dd></div>
          <div><dt>Base backup</dt>{archive.baseAgeMs === null ? <dd class="bad">none yet</dd> : <dd>{elapsed(archive.baseAgeMs)} ago</dd>}</div>
        </dl>
      ) : <p class="soft">No archiver has reported to the reachable members since they started. <code>kuberaft archive</code> enables point-in-time restore.</p>}
    </section>
  );
}
