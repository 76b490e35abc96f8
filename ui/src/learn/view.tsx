// An introduction to Raft, and the scenarios, which the node runs on its own code.

import { useComputed, useSignal } from '@preact/signals';
import { useEffect, useLayoutEffect } from 'preact/hooks';
import { fragment, navigate } from '../address';
import { type Refused, askJson, post } from '../api';
import { isConnected, model } from '../cluster/feed';
import { leaderOf } from '../cluster/model';
import { DOUBLE_CLICK_MS } from '../confirm';
import { useExclusive } from '../exclusive';
import { outage } from '../health/availability';
import { Health } from '../health/view';
import { allows } from '../login/session';
import { sleep } from '../polling';
import { COURSE, abridged } from './course';
import { INTRODUCTION } from './introduction';
import { Player } from './player';
import { type Trace, storyOf } from './scenario';
import type { Lesson } from './story';

/** Browsers limit how often the address may change, and the slider passes many steps a second. */
const ADDRESS_DELAY_MS = 300;

/** The address counts steps from 1, as the player shows them. */
const linkTo = (lesson: string, showsAll: boolean, at: number): string => `#learn?lesson=${lesson}${showsAll ? '&all' : ''}${at > 0 ? `&step=${at + 1}` : ''}`;

export function LearnView() {
  const titles = useSignal<{ name: string; title: string }[]>([]);
  const given = useComputed(() => new URLSearchParams(fragment.value.split('?')[1]));
  const chosen = useComputed(() => given.value.get('lesson') || INTRODUCTION.name);
  const showsAll = given.value.has('all');
  const linkedStep = Math.max(Math.floor(Number(given.value.get('step'))) || 1, 1) - 1;
  const position = useSignal(linkedStep);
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
  // Until the chosen lesson has loaded, the previous one stays where it is.
  const isLoaded = loaded.value.name === chosen.value;
  useLayoutEffect(() => {
    if (isLoaded) position.value = linkedStep;
  }, [fragment.value, isLoaded]);
  const saveStep = (): void => {
    if (isLoaded && position.peek() !== linkedStep) navigate(linkTo(chosen.value, showsAll, position.peek()), 'replace');
  };
  useEffect(() => {
    const address = fragment.value;
    const timer = setTimeout(() => { if (location.hash === address) saveStep(); }, ADDRESS_DELAY_MS);
    return () => clearTimeout(timer);
  }, [position.value, fragment.value]);
  const choose = (name: string, all = showsAll, at = 0): void => {
    // For the Back button.
    saveStep();
    navigate(linkTo(name, all, at), 'push');
  };
  const lessons = [INTRODUCTION, ...Object.keys(COURSE).flatMap((name) => titles.value.filter((one) => one.name === name))];
  const topics = COURSE[loaded.value.name];
  const brief = abridged(loaded.value.story, topics ?? []);
  const toggleAll = (): void => {
    const { origins } = brief;
    // The brief story may lack this step, and then shows the last one before it.
    const at = showsAll ? origins.findLastIndex((origin) => origin <= position.value) : (origins[position.value] ?? origins.at(-1)!);
    choose(loaded.value.name, !showsAll, Math.max(at, 0));
  };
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
        <Player position={position} story={showsAll ? loaded.value.story : brief} onContinue={next && (() => choose(next.name))}>
          <p class="about">{loaded.value.about}</p>
          {brief.steps.length < loaded.value.story.steps.length && <label class="inline soft"><input type="checkbox" checked={showsAll} onChange={toggleAll} /> Show every message</label>}
        </Player>
      </section>
      <TryIt />
    </>
  );
}

/** Enter presses a button again and again while it is held. */
function ignoreRepeat(event: KeyboardEvent): void {
  if (event.repeat && event.key === 'Enter') event.preventDefault();
}

function TryIt() {
  const result = useSignal('');
  const exclusively = useExclusive();
  const leader = outage.value ? null : leaderOf(model.value);
  const voters = model.value.members.get(model.value.here ?? '')?.status?.voters.length ?? 0;
  if (!allows.value?.administration || voters < 2) return null;
  const transfer = async () => {
    // A transfer takes milliseconds, and would be over before the second tap of a double tap, which counts no clicks.
    const gestureEnd = sleep(DOUBLE_CLICK_MS);
    result.value = 'Transferring…';
    try {
      await post('/v1/leader/transfer');
      result.value = 'Done. You can replay the election in the Timeline.';
    } catch (error) {
      result.value = (error as Refused).message;
    }
    await gestureEnd;
  };
  return (
    <section class="try" aria-labelledby="try">
      <h2 id="try">Try it on this cluster</h2>
      <Health listsFindings={false} />
      <p>A transfer makes the most up-to-date follower start an election. Clients pause for a few milliseconds.</p>
      <button type="button" aria-disabled={!leader} onKeyDown={ignoreRepeat} onClick={(event) => { if (leader && event.detail <= 1) exclusively(transfer); }}>Transfer leadership</button> <output aria-live="polite">{result.value}</output>
      {outage.value && <p class="soft">{`Leadership cannot be transferred while ${outage.value}.`}</p>}
    </section>
  );
}
