// The Learn view.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { assertInView, assertStripsAreLegible, button, close, hasFocus, inEveryLook, open } from './browser.mjs';
import { Cluster, until } from './cluster.mjs';

/** Runs in the page: goes through all steps, and returns what each shows. */
async function stepThrough() {
  const steps = [];
  const [texts, count] = [(selector) => [...document.querySelectorAll(selector)].map((one) => one.textContent), (selector) => document.querySelectorAll(selector).length];
  for (const step of document.querySelectorAll('.transcript button')) {
    step.click();
    await new Promise((resolve) => { setTimeout(resolve); });
    steps.push({
      sentence: texts('.caption')[0],
      movements: count('.arrows, .lit'),
      isClusterWide: count('.stage.lit') === 1,
      chapter: texts('.chapter span')[0],
      parts: [...texts('.disc title'), ...[...document.querySelectorAll('.strip')].map((strip) => strip.ariaLabel)],
      lostWithoutCause: count('.arrow.lost') > 0 && count('.edge.cut, .disc.down') === 0,
      movesWhileDown: count('.disc.lit.down') > 0,
      controlsBottom: document.querySelector('.controls').getBoundingClientRect().bottom + scrollY,
    });
  }
  return steps;
}

describe('learn', () => {
  let cluster;
  let url;
  let scenarios;
  const choose = async (page, { name, about }) => {
    await page.getByLabel('Scenario').selectOption(name);
    await page.getByText(about).waitFor();
  };
  before(async () => {
    cluster = await Cluster.start(1);
    ({ url } = cluster.nodes[0]);
    ({ scenarios } = await (await fetch(`${url}/v1/scenarios`)).json());
  });
  after(() => cluster?.stop());

  test('it opens with a short lesson without jargon, which leads to the scenarios', async () => {
    const page = await open(url, 'learn');
    await page.locator('.caption').waitFor();
    assert.doesNotMatch(await page.locator('.player').textContent(), /pre-vote|quorum/i);
    const steps = await page.evaluate(stepThrough);
    assert.ok(steps.length <= 15);
    assert.match(steps[1].sentence, /the leader, decides the order/);
    assert.match(steps.find(({ sentence }) => sentence.includes('term')).sentence, /is called a term/);
    assert.equal(await page.locator('.logs .committed').count(), 6);
    for (const { sentence, movements } of steps) assert.equal(movements, 1, sentence);
    await page.getByRole('slider').fill('3');
    await inEveryLook(page, 'introduction', () => assertInView(page.getByRole('group', { name: 'Playback' })));
    await page.getByRole('slider').press('End');
    await button(page, 'Next lesson').click();
    await page.getByText(scenarios.find(({ name }) => name === 'replicate-log-1').about).waitFor();
    assert.match(page.url(), /#learn\?lesson=replicate-log-1$/);
    await close(page);
  });

  test('it fits every screen, with its controls in view and its strips legible', async () => {
    const page = await open(url, 'learn');
    await choose(page, scenarios.find(({ name }) => name === 'election-2'));
    await page.locator('.strip').first().waitFor();
    await page.getByRole('slider').fill('10');
    await inEveryLook(page, 'learn', async () => {
      await assertInView(page.getByRole('group', { name: 'Playback' }));
      await assertStripsAreLegible(page);
    });
    await choose(page, scenarios.find(({ name }) => name === 'election-4'));
    await page.getByRole('button', { name: 'The client asks' }).click();
    await inEveryLook(page, 'learn-partition', async () => assert.equal(await page.locator('.edge.cut').count(), 2));
    await close(page);
  });

  test('titles have no ids, and the paper is cited by section, not quoted', async () => {
    const page = await open(url, 'learn');
    for (const scenario of scenarios) {
      await choose(page, scenario);
      assert.doesNotMatch(await page.locator('main').textContent(), /election-\d|replicate-log-\d|“/);
      assert.match(scenario.about, /sections? \d\.\d/);
    }
    await close(page);
  });

  test('every step of every scenario has one sentence and one movement', async () => {
    const page = await open(url, 'learn?all', { reducedMotion: 'reduce' });
    for (const scenario of scenarios) {
      await choose(page, scenario);
      const steps = await page.evaluate(stepThrough);
      assert.ok(steps.length > 8, scenario.name);
      for (const [at, step] of steps.entries()) {
        const [where, previous] = [`${scenario.name}, step ${at + 1}: ${step.sentence}`, steps[at - 1]];
        assert.match(step.sentence, /^(n\d|[A-Z])[^.:;?→]+\.$/, where);
        assert.deepEqual([step.movements, step.lostWithoutCause, step.movesWhileDown], [1, false, false], where);
        assert.ok(step.controlsBottom <= 800, where);
        if (step.isClusterWide || step.chapter !== previous?.chapter) continue;
        const changed = step.parts.filter((part, index) => part !== previous.parts[index]);
        assert.ok(new Set(changed.map((part) => /n\d/.exec(part)[0])).size <= 1, `${where} changes ${changed}`);
      }
    }
    await close(page);
  });

  test('each lesson has its own address and about 20 steps, no sentence twice, and all messages on request', async () => {
    const page = await open(url, 'learn');
    const steps = page.locator('.transcript button');
    for (const { name, about } of scenarios) {
      await page.goto(`${url}/ui#learn?lesson=${name}`);
      await page.getByText(about).waitFor();
      const count = await steps.count();
      assert.ok(count >= 14 && count <= 25, `${name} has ${count} steps`);
      const sentences = await page.locator('.transcript :is(button, p)').allTextContents();
      assert.deepEqual(sentences.filter((sentence, at) => sentences.indexOf(sentence) < at), [], `${name} repeats itself`);
    }
    await page.getByLabel('Show every message').click();
    await steps.nth(50).waitFor();
    await close(page);
  });

  test('a node is drawn as down from its stop to its restart, and at no other step', async () => {
    let restarts = 0;
    for (const { name, about } of scenarios) {
      const page = await open(url, `learn?lesson=${name}`, { reducedMotion: 'reduce' });
      await page.getByText(about).waitFor();
      for (const { sentence, parts } of await page.evaluate(stepThrough)) {
        const isDown = (node) => parts.some((part) => part.startsWith(`${node}: down`));
        const [, subject, verb] = /^(n\d) (\w+)/.exec(sentence) ?? [];
        if (subject) assert.equal(isDown(subject), ['dies', 'loses'].includes(verb), `${name}: ${sentence}`);
        if (verb === 'restarts') restarts += 1;
      }
      await close(page);
    }
    assert.equal(restarts, 3);
  });

  test('a cut in one direction is drawn as one, and a lesson ends with the roles of its scenario', async () => {
    const page = await open(url, 'learn?lesson=election-3');
    await page.getByRole('button', { name: /^n2 has lost touch .*, but the message is lost/ }).click();
    await page.getByText('only from n2').nth(1).waitFor();
    await inEveryLook(page, 'learn-one-way');
    await choose(page, scenarios.find(({ name }) => name === 'election-1'));
    await page.getByRole('slider').press('End');
    await page.locator('.disc.follower').nth(1).waitFor();
    await page.getByRole('link', { name: 'Continue in the playground' }).press('Enter');
    await hasFocus(page.getByRole('main'));
    await close(page);
  });

  test('the step and the focus survive “Show every message”, a link and the next lesson', async () => {
    const page = await open(url, 'learn?lesson=replicate-log-2');
    await page.getByText(scenarios.find(({ name }) => name === 'replicate-log-2').about).waitFor();
    await page.getByRole('slider').fill('6');
    await page.getByText('Step 7 of').waitFor();
    const sentence = await page.locator('.caption').innerText();
    const showsAll = page.getByLabel('Show every message');
    for (const address of [/&all&step=\d+$/, /log-2&step=7$/]) {
      await showsAll.press('Space');
      await page.waitForURL(address);
      await hasFocus(showsAll);
      await page.locator('.caption', { hasText: sentence }).waitFor();
    }
    await button(page, 'Next').click();
    await page.waitForURL(/&step=8$/);
    const shared = await open(url, page.url().split('#')[1]);
    await shared.getByText('Step 8 of').waitFor();
    await shared.locator('.caption', { hasText: await page.locator('.caption').innerText() }).waitFor();
    await close(shared);

    await page.getByRole('slider').press('End');
    await button(page, 'Next lesson').press('Enter');
    await page.getByText(scenarios.find(({ name }) => name === 'election-4').about).waitFor();
    await page.getByText('Step 1 of').waitFor();
    await hasFocus(button(page, 'Next'));
    await page.keyboard.press('Enter');
    await button(page, 'Back').press('Enter');
    await page.getByText('Step 1 of').waitFor();
    await hasFocus(button(page, 'Back'));
    await close(page);
  });

  test('the playground gives the core’s reason for a rejection', async () => {
    const page = await open(url, 'playground?actions=422448.cut.2,422449.write.2.lone,922450.restore.2&at=941900');
    await page.getByLabel('Explain every message').check();
    await page.locator('.happenings').getByText('n3 rejects the AppendEntries from n2 because n2 has an older term').first().waitFor();
    assert.equal(await page.getByText('because it lacks').count(), 0);
    await close(page);
  });

  test('a scenario can be played, and stepped forward and back', async () => {
    const page = await open(url, 'learn');
    const current = () => page.locator('.caption').innerText();
    await choose(page, scenarios.find(({ name }) => name === 'replicate-log-2'));
    const first = await current();
    await button(page, 'Next').click();
    const second = await current();
    assert.notEqual(second, first);
    await button(page, 'Back').click();
    assert.equal(await current(), first);
    await page.getByLabel('Speed').selectOption('4');
    await button(page, 'Play').click();
    await until('the story plays', async () => ![first, second].includes(await current()));
    await button(page, 'Pause').click();
    await close(page);
  });
});
