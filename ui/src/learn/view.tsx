// The seven scenarios, played on the node by the code that it runs itself.

import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { type Refused, askJson, post } from '../api';
import { model } from '../cluster/feed';
import { allows } from '../login/session';
import { leaderOf, nameOf } from '../cluster/model';
import { Player } from './player';
import { SENTENCES, type ScenarioName, type Story, fromScenario } from './story';

export function LearnView() {
  const names = useSignal<ScenarioName[]>([]);
  const chosen = useSignal('election-2');
  const story = useSignal<Story | null>(null);
  const trouble = useSignal('');
  useEffect(() => {
    askJson<{ scenarios: ScenarioName[] }>('/v1/scenarios')
      .then(({ scenarios }) => { names.value = scenarios; })
      .catch((error: Refused) => { trouble.value = error.message; });
  }, [names, trouble]);
  useEffect(() => {
    const wanted = chosen.value;
    askJson<Parameters<typeof fromScenario>[0]>(`/v1/scenarios/${wanted}`)
      .then((told) => { if (chosen.value === wanted) [story.value, trouble.value] = [fromScenario(told), '']; })
      .catch((error: Refused) => { trouble.value = error.message; });
  }, [chosen.value]);
  const sentence = SENTENCES[story.value?.name ?? ''];
  return (
    <section aria-labelledby="scenarios">
      <h2 id="scenarios">Seven scenarios, played by the code that this node runs</h2>
      <label>Scenario
        <select value={chosen.value} onChange={(event) => { chosen.value = event.currentTarget.value; }}>
          {names.value.map(({ name, title }) => <option key={name} value={name}>{`${name}: ${title}`}</option>)}
        </select>
      </label>
      {trouble.value && <p role="alert" class="bad">{trouble.value}</p>}
      {story.value && (
        <>
          <p>{story.value.about}</p>
          {sentence && <blockquote>“{sentence.text}” <cite>{sentence.source}</cite></blockquote>}
          <Player story={story.value} />
        </>
      )}
      <TryIt />
    </section>
  );
}

function TryIt() {
  const told = useSignal('');
  const leader = leaderOf(model.value);
  if (!allows.value.administration || !leader || (leader.status?.voters.length ?? 0) < 2) return null;
  const handOver = async () => {
    told.value = 'Handing over…';
    try {
      await post('/v1/leader/transfer');
      told.value = 'Done. The page “Cluster” shows the new leader, and “Timeline” the election.';
    } catch (error) {
      told.value = (error as Refused).message;
    }
  };
  return (
    <div class="try">
      <h3>Try it on this cluster</h3>
      <p>{nameOf(model.value, leader.id)} leads. It can ask the follower whose log reaches furthest to take over; clients wait for a few milliseconds.</p>
      <button type="button" onClick={handOver}>Hand leadership over</button> <output aria-live="polite">{told.value}</output>
    </div>
  );
}
