// The web UI: seven views of one cluster, through the node that serves it.

import { computed, effect, signal } from '@preact/signals';
import { render } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { fragment } from './address';
import { token } from './api';
import { follow, isConnected, model } from './cluster/feed';
import { called } from './cluster/model';
import { ClusterView } from './cluster/view';
import { reclaimFocus } from './focus';
import { Health } from './health/view';
import { KeysView } from './keys/view';
import { LearnView } from './learn/view';
import { followVisitor } from './login/handover';
import { forgetUser, learnWhatIsAllowed, visitor } from './login/session';
import { Account, FailedLogout } from './login/view';
import { MembersView } from './members/view';
import { OverviewView } from './overview/view';
import { PlaygroundView } from './playground/view';
import { TimelineView } from './timeline/view';
import { TopView } from './top/view';

const VIEWS = {
  overview: { name: 'Overview', View: OverviewView },
  keys: { name: 'Keys', View: KeysView },
  top: { name: 'Top', View: TopView },
  cluster: { name: 'Cluster', View: ClusterView },
  members: { name: 'Members', View: MembersView },
  timeline: { name: 'Timeline', View: TimelineView },
  learn: { name: 'Learn', View: LearnView },
  /** It is reached from Learn, and shares its tab. */
  playground: { name: null, View: PlaygroundView },
};

type ViewName = keyof typeof VIEWS;

function viewOfAddress(): ViewName {
  const name = fragment.value.slice(1).split('?')[0]!;
  return Object.hasOwn(VIEWS, name) ? (name as ViewName) : 'overview';
}

const current = computed(viewOfAddress);

const SCHEMES = ['auto', 'light', 'dark'] as const;
const scheme = signal(SCHEMES.find((one) => one === localStorage.getItem('scheme')) ?? 'auto');

/** Names the node through which the cluster is seen. */
function Source() {
  const here = model.value.members.get(model.value.here ?? '');
  useEffect(() => {
    document.title = here ? `${here.name} · kuberaft` : 'kuberaft';
  }, [here?.name]);
  if (!here) return null;
  return <footer class="soft">{`${isConnected.value ? 'Connected to' : 'Reconnecting to'} ${called(here.name)} · version ${here.status?.version}`}{here.status?.cluster_id && ` · cluster ${here.status.cluster_id}`}</footer>;
}

/** Does not look at the cluster, which changes many times a second: only the parts that show it are drawn again. */
function Page() {
  const { View } = VIEWS[current.value];
  const tab = current.value === 'playground' ? 'learn' : current.value;
  useEffect(() => {
    document.documentElement.dataset['scheme'] = scheme.value;
    localStorage.setItem('scheme', scheme.value);
  }, [scheme.value]);
  const main = useRef<HTMLElement>(null);
  const shown = useRef(current.value);
  useEffect(() => {
    // A link inside a view is gone with it. After the first load, Tab begins at the top as usual.
    if (shown.current !== current.value) reclaimFocus(main.current);
    shown.current = current.value;
  }, [current.value]);
  return (
    <>
      <header>
        <h1>kuberaft</h1>
        <nav aria-label="Views">
          {Object.entries(VIEWS).map(([id, { name }]) => name && (
            <a key={id} href={`#${id}`} aria-current={id === tab ? 'page' : undefined}>{name}</a>
          ))}
        </nav>
        <label class="inline scheme soft">Theme
          <select value={scheme.value} onChange={(event) => { scheme.value = SCHEMES.find((one) => one === event.currentTarget.value) ?? 'auto'; }}>
            {SCHEMES.map((one) => <option key={one} value={one}>{one}</option>)}
          </select>
        </label>
        <Account />
      </header>
      <main ref={main} tabIndex={-1}>
        <FailedLogout />
        {/* A scenario has a cluster of its own, which the banner would contradict. */}
        {tab !== 'learn' && <Health listsFindings={['overview', 'cluster'].includes(current.value)} />}
        {/* The key drops all that a view holds of the previous user. The lessons hold nothing of one. */}
        <View key={tab === 'learn' ? tab : JSON.stringify(visitor.value)} />
      </main>
      <Source />
    </>
  );
}

effect(() => {
  if (token.value === null) forgetUser();
  void learnWhatIsAllowed();
});
followVisitor();
follow();
render(<Page />, document.getElementById('page')!);
