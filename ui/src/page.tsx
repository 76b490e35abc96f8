// The page: five views of one cluster, through the node that serves it.

import { effect, signal } from '@preact/signals';
import { render } from 'preact';
import { useEffect } from 'preact/hooks';
import { token } from './api';
import { follow, isConnected, model } from './cluster/feed';
import { ClusterView } from './cluster/view';
import { describe } from './cluster/words';
import { KeysView } from './keys/view';
import { LearnView } from './learn/view';
import { forgetUser, learnWhatIsAllowed } from './login/session';
import { Account } from './login/view';
import { MembersView } from './members/view';
import { TimelineView } from './timeline/view';

const VIEWS = {
  cluster: { name: 'Cluster', View: ClusterView },
  timeline: { name: 'Timeline', View: TimelineView },
  keys: { name: 'Keys', View: KeysView },
  learn: { name: 'Learn', View: LearnView },
  members: { name: 'Members', View: MembersView },
};

type ViewName = keyof typeof VIEWS;

function viewOfAddress(): ViewName {
  const name = location.hash.slice(1);
  return name in VIEWS ? (name as ViewName) : 'cluster';
}

const current = signal(viewOfAddress());
addEventListener('hashchange', () => { current.value = viewOfAddress(); });

const SCHEMES = ['auto', 'light', 'dark'] as const;
const scheme = signal(SCHEMES.find((one) => one === localStorage.getItem('scheme')) ?? 'auto');

/** The state in a sentence, and through which node it is seen. */
function State() {
  const sentence = describe(model.value, isConnected.value);
  const here = model.value.members.get(model.value.here ?? '');
  useEffect(() => {
    document.title = here ? `${here.name} · kuberaft` : 'kuberaft';
  }, [here?.name]);
  return (
    <>
      <p class={`sentence ${sentence.tone}`} role="status">{sentence.text}</p>
      {here && <p class="soft through">{`Seen through ${here.name}, version ${here.status?.version}`}{here.status?.cluster_id && `, cluster ${here.status.cluster_id}`}</p>}
    </>
  );
}

/** Does not look at the cluster, which changes many times a second: only the parts that show it are drawn again. */
function Page() {
  const { View } = VIEWS[current.value];
  useEffect(() => {
    document.documentElement.dataset['scheme'] = scheme.value;
    localStorage.setItem('scheme', scheme.value);
  }, [scheme.value]);
  return (
    <>
      <header>
        <h1>kuberaft</h1>
        <nav aria-label="Views">
          {Object.entries(VIEWS).map(([id, { name }]) => (
            <a key={id} href={`#${id}`} aria-current={id === current.value ? 'page' : undefined}>{name}</a>
          ))}
        </nav>
        <label class="inline scheme">Colours
          <select value={scheme.value} onChange={(event) => { scheme.value = SCHEMES.find((one) => one === event.currentTarget.value) ?? 'auto'; }}>
            {SCHEMES.map((one) => <option key={one} value={one}>{one}</option>)}
          </select>
        </label>
        <Account />
      </header>
      <main>
        <State />
        <View />
      </main>
    </>
  );
}

effect(() => {
  if (token.value === null) forgetUser();
  void learnWhatIsAllowed();
});
follow();
render(<Page />, document.getElementById('page')!);
