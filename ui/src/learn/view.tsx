// An introduction to Raft, and the scenarios, which the node runs on its own code.

import { useComputed, useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { fragment, navigate } from '../address';
import { type Refused, askJson, post } from '../api';
import { isConnected, model } from '../cluster/feed';
import { leaderOf } from '../cluster/model';
import { useExclusive } from '../exclusive';
import { outage } from '../health/availability';
import { Health } from '../health/view';
import { allows } from '../login/session';
import { COURSE, abridged } from './course';
import { INTRODUCTION } from './introduction';
import { Player } from './player';
import { type Trace, storyOf } from './scenario';
import type { Lesson } from './story';

export function LearnView() {
  const titles = useSignal<{ name: string; title: string }[]>([]);
  const given = useComputed(() => new URLSearchParams(fragment.value.split('?')[1]));
  const chosen = useComputed(() => given.value.get('lesson') || INTRODUCTION.name);
  const showsAll = given.value.has('all');
  const choose = (name: string, all = showsAll) => navigate(`#learn?lesson=${name}${all ? '&all' : ''}`, 'push');
  const loaded = useSignal<Lesson>(INTRODUCTION);
  const error = useSignal('');
  useEffect(() => {
    askJson<{ scenarios: typeof titles.value }>('/v1/scenarios')
      .then(({ scenarios }) => { titles.value = scenarios; })
      .catch((refused: Refused) => { error.value = refused.message; });
  }, [isConnected.value]);
  useEffect(() => {
    const name = chosen.value;
    error.value = '';
    if (name === INTRODUCTION.name) {
      loaded.value = INTRODUCTION;
      return;
    }
    askJson<Trace>(`/v1/scenarios/${encodeURIComponent(name)}`)
      .then((trace) => { if (chosen.value === name) [loaded.value, error.value] = [{ name, about: trace.about, story: storyOf(trace) }, '']; })
      .catch((refused: Refused) => { error.value = refused.message; });
  }, [chosen.value, isConnected.value]);
  const lessons = [INTRODUCTION, ...Object.keys(COURSE).flatMap((name) => titles.value.filter((one) => one.name === name))];
  const topics = COURSE[loaded.value.name];
  const brief = abridged(loaded.value.story, topics ?? []);
  const next = lessons[lessons.findIndex(({ name }) => name === loaded.value.name) + 1];
  return (
    <>
      <section class="learn" aria-labelledby="scenarios">
        <div class="card-head">
          <h2 id="scenarios">How Raft works</h2>
          <select aria-label="Scenario" value={chosen.value} onChange={(event) => choose(event.currentTarget.value)}>
            {lessons.map(({ name, title }, at) => <option key={name} value={name}>{`${at + 1}. ${title}`}</option>)}
          </select>
          <a href={topics ? `#playground?scenario=${loaded.value.name}` : '#playground'}>{topics ? 'Continue in the playground' : 'Open the playground'}</a>
        </div>
        {error.value && <p role="alert" class="bad">{error.value}</p>}
        <Player key={`${loaded.value.name} ${showsAll}`} story={showsAll ? loaded.value.story : brief} onContinue={next && (() => choose(next.name))}>
          <p class="about">{loaded.value.about}</p>
          {brief !== loaded.value.story && <label class="inline soft"><input type="checkbox" checked={showsAll} onChange={() => choose(loaded.value.name, !showsAll)} /> Show every message</label>}
        </Player>
      </section>
      <TryIt />
    </>
  );
}

function TryIt() {
  const result = useSignal('');
  const exclusively = useExclusive();
  const leader = outage.value ? null : leaderOf(model.value);
  const voters = model.value.members.get(model.value.here ?? '')?.status?.voters.length ?? 0;
  if (!allows.value?.administration || voters < 2) return null;
  const transfer = async () => {
    result.value = 'Transferring…';
    try {
      await post('/v1/leader/transfer');
      result.value = 'Done. You can replay the election in the Timeline.';
    } catch (error) {
      result.value = (error as Refused).message;
    }
  };
  return (
    <section class="try" aria-labelledby="try">
      <h2 id="try">Try it on this cluster</h2>
      <Health listsFindings={false} />
      <p>A transfer makes the most up-to-date follower start an election. Clients pause for a few milliseconds.</p>
      <button type="button" disabled={!leader} onClick={(event) => { if (event.detail <= 1) exclusively(transfer); }}>Transfer leadership</button> <output aria-live="polite">{result.value}</output>
      {outage.value && <p class="soft">{`Leadership cannot be transferred while ${outage.value}.`}</p>}
    </section>
  );
}
