// The state of a cluster that follows another one, or that was fenced in favour of its standby.

import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { type Follow, askJson } from '../api';
import { isConnected, model } from '../cluster/feed';
import { followOf } from '../cluster/model';
import { capitalized, counted, whole } from '../format';
import { seesEverything } from '../login/session';

const PHASES: Record<Follow['phase'], string> = {
  shadow: 'This cluster copies every change from its source, and refuses writes.',
  forwarding: 'This cluster serves reads and watches, and forwards writes to its source.',
  promoting: 'This cluster is fencing its source and copying the last changes.',
  aborting: 'The promotion is being aborted, and the fence on the source lifted.',
  stopped: 'This cluster no longer copies changes from its source.',
  promoted: 'This cluster has taken over from its source, and commits writes itself.',
  fenced: 'This cluster refuses writes, because a standby was promoted in its place.',
};

export function FollowCard() {
  const follow = followOf(model.value);
  if (!follow) return null;
  const { phase, source_cluster_id, revision, source_revision, lag_revisions, verified_revision, problem } = follow;
  const isFollowing = phase !== 'promoted' && phase !== 'fenced';
  const live = (value: number | null, format: (value: number) => string) => (value === null || !isConnected.value ? 'unknown' : format(value));
  return (
    <section aria-labelledby="follow">
      <h2 id="follow">Follow</h2>
      <dl class="figures">
        <div><dt>Phase</dt><dd class={phase === 'stopped' || phase === 'fenced' ? 'bad' : ''}>{capitalized(phase)}</dd></div>
        {source_cluster_id !== null && <div><dt>Source cluster</dt><dd><code>{source_cluster_id}</code></dd></div>}
        <div><dt>Revision</dt><dd>{whole(revision)}</dd></div>
        {isFollowing && (
          <>
            <div><dt>Source revision</dt><dd>{live(source_revision, whole)}</dd></div>
            <div><dt>Lag</dt><dd>{live(lag_revisions, (lag) => counted(lag, 'revision'))}</dd></div>
            <div><dt>Verified revision</dt><dd>{verified_revision === null ? 'none yet' : whole(verified_revision)}</dd></div>
          </>
        )}
      </dl>
      <p class="soft">{PHASES[phase]}</p>
      {problem && <p class="bad"><strong>Problem:</strong> {problem}</p>}
      {(phase === 'shadow' || phase === 'forwarding') && seesEverything.value && <Warnings />}
    </section>
  );
}

/** What to know before a promotion. The node scans all keys for this, so it is requested once for each visit. */
function Warnings() {
  const warnings = useSignal<string[]>([]);
  useEffect(() => {
    void askJson<{ warnings?: string[] }>('/v1/follow').then(
      (report) => { warnings.value = report.warnings ?? []; },
      (refused: Error) => { warnings.value = [`The source was not checked against this cluster’s limits: ${refused.message}`]; },
    );
  }, [warnings]);
  return <>{warnings.value.map((warning) => <p key={warning}><strong>Warning:</strong> {warning}</p>)}</>;
}
