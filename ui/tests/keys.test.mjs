// The Keys view: folders, values and the editor.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { assertFits, assertInView, browser, button, close, hasFocus, inEveryLook, open, rewriteStatus, row, visit } from './browser.mjs';
import { Cluster, until } from './cluster.mjs';

describe('keys', () => {
  let cluster;
  let url;
  const address = (key) => `${url}/v1/kv/${encodeURIComponent(key)}`;
  const put = async (key, body) => assert.equal((await fetch(address(key), { method: 'PUT', body })).status, 200);
  const stored = async (key) => Buffer.from(await (await fetch(address(key))).arrayBuffer()).toString();
  /** Edits a key by the keyboard, and returns what is stored afterwards. */
  const edit = async (page, key, type) => {
    await button(page, 'Edit').click();
    await page.getByLabel('New value').focus();
    await type(page.keyboard);
    await button(page, 'Save').click();
    await button(page, 'Edit').waitFor();
    const { headers } = await fetch(address(key));
    await page.getByText(`Revision ${JSON.parse(headers.get('etag'))} ·`).waitFor();
    return stored(key);
  };
  before(async () => {
    cluster = await Cluster.start(1);
    ({ url } = cluster.nodes[0]);
  });
  after(() => cluster?.stop());

  test('folders have counts and sizes, and follow the writes of others', async () => {
    for (const key of ['app/db/host', 'app/db/port', 'app/name', 'top']) await put(key, '12345');
    const page = await open(url, 'keys');
    await row(page, 'app/').filter({ hasText: '3 keys 45 B' }).waitFor();
    await page.getByText('4 keys, 53 B').waitFor();
    await row(page, 'app/').click();
    await row(page, 'name').filter({ hasText: '13 B' }).waitFor();
    await put('app/db/user', 'x'.repeat(2_048 - 43));
    await row(page, 'db/').filter({ hasText: '3 keys 2 KiB' }).click();
    await row(page, 'host').waitFor();
    await button(page, 'app/').click();
    await row(page, 'name').waitFor();
    await button(page, 'All keys').click();
    await row(page, 'top').waitFor();
    await close(page);
  });

  test('an edit keeps the lease, and does not bring back a key that has expired', async () => {
    await fetch(`${address('leased')}?ttl=600s`, { method: 'PUT', body: 'a' });
    const lease = async () => (await (await fetch(`${url}/v1/kv?prefix=leased`)).json()).keys[0].lease;
    const [granted, page] = [await lease(), await open(url, 'keys?key=leased')];
    await edit(page, 'leased', (keyboard) => keyboard.type('b'));
    assert.equal(await lease(), granted);
    await button(page, 'Edit').click();
    await page.getByLabel('New value').focus();
    await fetch(`${url}/v1/leases/${granted}`, { method: 'DELETE' });
    // The editor moves up when the value goes, and a click in that moment would miss its button.
    await page.getByText('This key does not exist.').waitFor();
    assert.equal(await page.evaluate(() => document.activeElement.id), 'draft');
    for (const [action, refusal] of [['Save', 'someone else has changed'], ['Create again', 'has expired with its lease']]) {
      await button(page, action).click();
      await page.getByText(refusal).waitFor();
    }
    assert.equal((await fetch(address('leased'))).status, 404);
    await close(page);
  });

  test('blanks in a name are shown, and an unsaved edit is only discarded after a question', async () => {
    for (const key of ['blank/ a  b ', 'blank/a b']) await put(key, 'old');
    const page = await open(url, `keys?key=${encodeURIComponent('blank/ a  b ')}`);
    await button(page, 'Edit').click();
    await page.getByLabel('New value').fill('new');
    const links = page.locator('.entries a bdi');
    await links.first().waitFor();
    assert.deepEqual(await links.allInnerTexts(), [' a  b ', 'a b']);
    await assertFits(page, 'blanks');
    const answering = (answer, act) => Promise.all([page.waitForEvent('dialog').then((dialog) => dialog[answer]()), act()]);
    for (const leave of [() => links.last().click(), () => visit(page, 'Members'), () => button(page, 'New key').click(), () => button(page, 'Cancel').click()]) {
      await answering('dismiss', leave);
      assert.equal(await page.getByLabel('New value').inputValue(), 'new');
    }
    await answering('accept', () => links.last().click());
    await button(page, 'Edit').waitFor();
    await close(page);
  });

  test('the overview spells a member as it is named', async () => {
    const page = await open(url, 'overview');
    await rewriteStatus(page, (status) => { status.learners = [{ name: 'alpha', node_id: 'a' }]; });
    await page.locator('.resources').getByText(/^alpha/).waitFor();
    await close(page);
  });

  test('ten tabs of one browser all follow a key that one of them saves', async () => {
    await put('tabs/key', '');
    const [context, tabs] = [await browser.newContext(), []];
    context.setDefaultTimeout(60_000);
    while (tabs.length < 10) {
      tabs.push(await context.newPage());
      await tabs.at(-1).goto(`${url}/ui#keys?key=tabs/key`);
      await tabs.at(-1).getByText('Connected to').waitFor();
    }
    // The stream must outlive the tab that has opened it.
    await tabs.shift().close();
    assert.equal(await edit(tabs[0], 'tabs/key', (keyboard) => keyboard.type('saved')), 'saved');
    for (const tab of tabs) await tab.locator('pre').getByText('saved').waitFor();
    await context.close();
  });

  test('JSON is formatted with its numbers, order and escapes intact, and saved as it was', async () => {
    const json = '{"id":12345678901234567890,"2":1.10,"1":[1e400,{ },"\\u00e9\\"<b>,"],"id":null}';
    await put('app/config', json);
    const page = await open(url, 'keys');
    await row(page, 'app/').click();
    await row(page, 'config').click();
    const formatted = ['{', '  "id": 12345678901234567890,', '  "2": 1.10,', '  "1": [', '    1e400,', '    {},', '    "\\u00e9\\"<b>,"', '  ],', '  "id": null', '}'];
    assert.equal(await page.locator('pre').textContent(), formatted.join('\n'));
    assert.equal(await page.locator('pre b').count(), 0);
    await inEveryLook(page, 'keys');
    assert.equal(await edit(page, 'app/config', () => {}), json);
    await close(page);
  });

  test('the editor keeps CRLF, and each ending of a value with mixed ones', async () => {
    await put('crlf', '\uFEFFone\r\ntwo\r\n');
    await put('mixed', 'a\r\n\n\r\nb\rc\nd');
    const page = await open(url, 'keys');
    await row(page, 'crlf').click();
    const append = async (keyboard) => {
      await keyboard.press('Control+End');
      await keyboard.type('three\n');
    };
    assert.equal(await edit(page, 'crlf', append), '\uFEFFone\r\ntwo\r\nthree\r\n');
    await button(page, 'Edit').click();
    await inEveryLook(page, 'editor', async () => assert.equal(await page.getByLabel('Line endings').inputValue(), 'CRLF'));
    await row(page, 'mixed').click();
    const atBothEnds = async (keyboard) => {
      for (const key of ['Control+End', 'z', 'Control+Home', 'y', 'ArrowDown', 'Delete']) await keyboard.press(key);
    };
    assert.equal(await edit(page, 'mixed', atBothEnds), 'ya\r\n\r\nb\rc\ndz');
    assert.equal(await edit(page, 'mixed', () => page.getByLabel('Line endings').selectOption('LF')), 'ya\n\nb\nc\ndz');
    await close(page);
  });

  test('keys are created, changed and deleted, unless someone else was faster', async () => {
    const page = await open(url, 'keys');
    await page.getByLabel('Prefix').fill('page/');
    await page.getByText('No key has this prefix.').waitFor();
    await page.getByLabel('Key', { exact: true }).fill('page/one');
    await page.getByLabel('Value', { exact: true }).fill('first');
    await button(page, 'Create').click();
    await page.getByText('Saved at revision').waitFor();
    assert.equal(await stored('page/one'), 'first');
    assert.equal(await edit(page, 'page/one', () => page.getByLabel('New value').fill('second')), 'second');

    await put('page/one', 'third');
    await page.locator('pre').filter({ hasText: 'third' }).waitFor();
    await page.getByText('History').click();
    await page.locator('.history').getByText('second').waitFor();
    await button(page, 'Edit').click();
    await page.getByLabel('New value').fill('mine');
    await put('page/one', 'fourth');
    await button(page, 'Save').click();
    await page.getByText('someone else has changed this key').waitFor();
    await page.locator('pre').filter({ hasText: 'fourth' }).waitFor();
    await button(page, 'Overwrite').click();
    await page.locator('pre').filter({ hasText: 'mine' }).waitFor();
    await button(page, 'Delete').click();
    await button(page, 'Yes, delete').click();
    await until('it is deleted', async () => (await fetch(address('page/one'))).status === 404);
    await close(page);
  });

  test('Save never overwrites another’s change, and Overwrite replaces only the one that it names', async () => {
    await put('contested', 'first');
    const page = await open(url, 'keys?key=contested');
    await button(page, 'Edit').click();
    await page.getByLabel('New value').fill('mine');
    await put('contested', 'theirs');
    await page.locator('pre').filter({ hasText: 'theirs' }).waitFor();
    const isApplied = async (act) => (await (await Promise.all([page.waitForResponse('**/v1/txn'), act()]))[0].json()).succeeded;
    assert.equal(await isApplied(() => button(page, 'Save').dblclick()), false);
    await button(page, 'Overwrite').click({ trial: true });
    await hasFocus(button(page, 'Save'));
    assert.equal(await isApplied(() => page.keyboard.press('Enter')), false);
    await inEveryLook(page, 'conflict');
    await button(page, 'Overwrite').dispatchEvent('click', { detail: 2 });
    assert.equal(await stored('contested'), 'theirs');

    const { revision } = await (await fetch(address('contested'), { method: 'PUT', body: 'later' })).json();
    assert.equal(await isApplied(() => button(page, 'Overwrite').click()), false);
    await page.getByText(`Replace their revision ${revision} `).waitFor();
    assert.equal(await isApplied(() => button(page, 'Overwrite').click()), true);
    assert.equal(await stored('contested'), 'mine');
    await close(page);
  });

  test('the second click of a double-click does not confirm a deletion', async () => {
    await put('kept', 'value');
    const page = await open(url, 'keys?key=kept');
    const methods = [];
    page.on('request', (request) => methods.push(request.method()));
    // In the browser and without a timer, so that a busy machine cannot stretch it into two clicks.
    await button(page, 'Delete').evaluate(async (first) => {
      const appeared = new Promise((resolve) => { new MutationObserver(() => document.querySelector('.danger') && resolve()).observe(document, { subtree: true, childList: true }); });
      first.click();
      await appeared;
      document.querySelector('.danger').click();
    });
    await button(page, 'Yes, delete').click({ trial: true });
    await button(page, 'Yes, delete').dispatchEvent('click', { detail: 2 });
    await assertFits(page, 'delete');
    await button(page, 'Cancel').click();
    assert.deepEqual(methods.filter((method) => method !== 'GET'), []);
    await close(page);
  });

  test('a new key lands in the open folder, whatever the bytes of its name', async () => {
    const page = await open(url, 'keys');
    const name = page.getByLabel('Key', { exact: true });
    const begins = (text) => until(`the name is ${text}`, async () => (await name.inputValue()) === text);
    for (const [folder, shown] of [['shop/', 'shop/'], ['shop/%C3%B6%20/', 'shop/ö /'], ['line%0A/', 'line\\u{a}/'], ['raw%FF/', 'raw\\xff/']]) {
      await page.goto(`${url}/ui#keys?prefix=${folder}`);
      await begins(shown);
      await name.press('End');
      await page.keyboard.type('color\n');
      await page.getByText('Saved at revision').waitFor();
      assert.equal((await fetch(`${url}/v1/kv/${folder}color`)).status, 200);
    }
    await page.goto(`${url}/ui#keys?prefix=shop/co`);
    await begins('shop/');
    await button(page, 'Create').click();
    await page.getByRole('alert').getByText('Add the key’s name after shop/').waitFor();
    assert.equal((await fetch(address('shop/'))).status, 404);
    await inEveryLook(page, 'new-key');
    await button(page, 'All keys').click();
    await begins('');
    await name.fill('typed');
    await row(page, 'shop/').click();
    await row(page, 'color').waitFor();
    assert.equal(await name.inputValue(), 'typed');
    await close(page);
  });

  test('a form that is opened takes the focus, and gives it back', async () => {
    await put('focus/key', '');
    const page = await open(url, 'keys?key=focus/key');
    await button(page, 'Edit').press('Enter');
    await hasFocus(page.getByLabel('New value'));
    await page.keyboard.type('typed');
    await button(page, 'Save').press('Enter');
    await hasFocus(button(page, 'Edit'));
    assert.equal(await stored('focus/key'), 'typed');
    await button(page, 'Delete').press('Enter');
    await hasFocus(button(page, 'Cancel'));
    await page.keyboard.press('Enter');
    await hasFocus(button(page, 'Delete'));
    await button(page, 'New key').press('Enter');
    await hasFocus(page.getByLabel('Key', { exact: true }));
    await page.keyboard.type('next');
    assert.equal(await page.getByLabel('Key', { exact: true }).inputValue(), 'focus/next');
    await page.getByLabel('Prefix').pressSequentially('ke');
    await hasFocus(page.getByLabel('Prefix'));
    await close(page);
  });

  test('a large folder is counted by the node, and listed a page at a time', async () => {
    const name = (at) => String(at).padStart(4, '0');
    for (let first = 0; first < 5_000; first += 125) {
      const puts = Array.from({ length: 125 }, (_, at) => ({ put: { key: `many/${name(first + at)}`, value: 'old' } }));
      const body = `{"then":${JSON.stringify(puts)}}`;
      assert.ok((await fetch(`${url}/v1/txn`, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body })).ok);
    }
    const page = await open(url, 'keys');
    await row(page, 'many/').filter({ hasText: '5,000 keys 58.6 KiB' }).click();
    await row(page, '0099').waitFor();
    assert.equal(await page.locator('.entries li').count(), 100);
    await button(page, 'Next').click();
    await row(page, '0100').waitFor();
    await put('many/0100', 'longer');
    await put('many/5000', 'new');
    await row(page, '0100').filter({ hasText: '15 B' }).waitFor();
    await page.getByText('5,001 keys', { exact: true }).waitFor();
    await button(page, 'Previous').click();
    await row(page, '0000').waitFor();
    await close(page);
  });

  test('every key has a link, which survives a reload and the Back button', async () => {
    const keys = [['plain', 'plain'], [encodeURIComponent('ö &prefix=?#%41+'), 'ö &prefix=?#%41+'], ['%FF', '\\xff']];
    for (const [at, [key]] of keys.entries()) assert.ok((await fetch(`${url}/v1/kv/links/${key}`, { method: 'PUT', body: `value ${at}` })).ok);
    const page = await open(url, 'keys?prefix=links/');
    const shows = (text) => page.locator('pre', { hasText: text }).waitFor();
    assert.equal(await row(page, 'plain').getAttribute('href'), '#keys?key=links/plain');
    for (const [at, [, name]] of keys.entries()) {
      await row(page, name).click();
      await shows(`value ${at}`);
      await page.reload();
      await shows(`value ${at}`);
    }
    await page.goBack();
    await shows('value 1');
    await page.goto(`${url}/ui#keys?key=links/100%`);
    await page.getByText('This key does not exist.').waitFor();
    await put('links/100%', 'created');
    await shows('created');
    await close(page);
  });

  test('a long key does not widen the page', async () => {
    const key = `${'folder'.repeat(30)}/${'name'.repeat(60)}`;
    await put(key, 'x');
    const page = await open(url, `keys?key=${key}`);
    await page.locator('.entries a').waitFor();
    await button(page, 'Edit').waitFor();
    await assertFits(page, 'long-key');
    await close(page);
  });

  test('a key of 4 KB leaves its value on the screen', async () => {
    const key = 'ö'.repeat(2_048);
    await put(key, 'in view');
    const page = await open(url, `keys?key=${encodeURIComponent(key)}`);
    await page.locator('pre', { hasText: 'in view' }).waitFor();
    await assertInView(page.locator('pre'));
    assert.equal(await edit(page, key, () => page.getByLabel('New value').fill('saved')), 'saved');
    await page.getByText('History').click();
    await page.locator('.history').getByText('in view').waitFor();
    await inEveryLook(page, 'key-of-4-kb');
    await fetch(address(key), { method: 'DELETE' });
    await close(page);
  });

  test('the keys . and .. are created, edited and deleted', async () => {
    const valueOf = async (key) => (await (await fetch(`${url}/v1/kv?prefix=.`)).json()).keys.find((entry) => entry.key === key)?.value;
    const page = await open(url, 'keys');
    for (const key of ['.', '..']) {
      await page.getByLabel('Key', { exact: true }).fill(key);
      await page.getByLabel('Value', { exact: true }).fill('first');
      await button(page, 'Create').click();
      await button(page, 'Edit').click();
      await page.getByLabel('New value').fill('second');
      await button(page, 'Save').click();
      await page.locator('pre', { hasText: 'second' }).waitFor();
      assert.equal(await valueOf(key), 'second');
      await button(page, 'Delete').click();
      await button(page, 'Yes, delete').click();
      await page.getByText('Deleted.').waitFor();
      assert.equal(await valueOf(key), undefined);
    }
    await close(page);
  });

  test('typing in Prefix narrows the open folder, whatever the bytes of its name', async () => {
    const page = await open(url, 'keys');
    for (const folder of ['typed/%FF/', 'typed/%0A/']) {
      for (const name of ['%C3%B6l', 'other']) await fetch(`${url}/v1/kv/${folder}${name}`, { method: 'PUT', body: '' });
      await page.goto(`${url}/ui#keys?prefix=${folder}`);
      await row(page, 'other').waitFor();
      await page.getByLabel('Prefix').press('End');
      await page.keyboard.type('öl');
      await page.getByText(/^1 key, /).waitFor();
      await row(page, 'öl').waitFor();
      for (const key of ['Backspace', 'Backspace']) await page.keyboard.press(key);
      await row(page, 'other').waitFor();
    }
    await close(page);
  });

  test('“Saved” goes when someone else writes or deletes the key, whichever folder is open', async () => {
    for (const prefix of ['mine/', 'elsewhere/']) {
      await put('mine/key', 'first');
      const page = await open(url, `keys?key=mine/key&prefix=${prefix}`);
      for (const method of ['PUT', 'DELETE']) {
        await edit(page, 'mine/key', (keyboard) => keyboard.type('x'));
        await page.getByText('Saved at revision').waitFor();
        await fetch(address('mine/key'), { method });
        await page.getByText('Saved at revision').waitFor({ state: 'detached' });
      }
      await page.getByText('This key does not exist.').waitFor();
      await close(page);
    }
  });

  test('hostile keys, folders and values are text', async () => {
    const markup = '<img src=x onerror=alert(1)>';
    const hostile = [
      [encodeURIComponent(markup), markup, markup, '<img src=x'],
      ['%E2%80%AEgpj.exe', '\\u{202e}gpj.exe', '["\u202Eright to left"]', '"\\u{202e}right to left"'],
      ['nul%00%FF', 'nul\\x00\\xff', Buffer.from([0, 0xff, 0x3c]), '00 ff 3c'],
      ['long', 'long', 'x'.repeat(1 << 20), 'xxx'],
      ['deep', 'deep', '['.repeat(2_000) + ']'.repeat(2_000), '['],
      ['json', 'json', JSON.stringify({ [markup]: markup }), `"${markup}": "${markup}"`],
    ];
    for (const [key, , body] of [...hostile, [`${encodeURIComponent(markup)}%FF/inner`, '', '']]) {
      assert.equal((await fetch(`${url}/v1/kv/hostile%2F${key}`, { method: 'PUT', body })).status, 200);
    }
    const page = await open(url, 'keys');
    page.on('dialog', () => page.troubles.push('a dialog'));
    await page.getByLabel('Prefix').fill('hostile/');
    for (const [, name, , value] of hostile) {
      await row(page, name).click();
      await page.getByRole('heading', { name: `hostile/${name}` }).waitFor();
      await page.locator('pre').filter({ hasText: value }).waitFor();
      assert.ok((await page.locator('pre').textContent()).length <= 64 << 10);
      assert.equal(await page.locator('img').count(), 0);
    }
    await inEveryLook(page, 'hostile');
    await row(page, `${markup}\\xff/`).click();
    await row(page, 'inner').waitFor();
    assert.equal(await page.locator('img').count(), 0);
    await close(page);
  });
});
