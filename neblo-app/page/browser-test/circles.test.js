// Pasted and typed text, settings, services and invitations, in a circle of four. Each test leaves all four online.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import { test } from 'node:test';
import { click, findRow, go, openPage, see, takeScreenshot, visit, waitInPage } from './browser.js';
import { addComputer, startCircle } from './circle.js';
import { waitUntil } from './nodes.js';

const [ann, ben, cleo, eve] = await startCircle(...['Ann', 'Ben', 'Cleo', 'Eve'].map(name => addComputer(name)));
const [founder, member] = [await openPage(ann), await openPage(ben)];

const wrap = (text, width, lineBreak = '\n') => text.match(new RegExp(`.{1,${width}}`, 'g')).join(lineBreak);
const seeNo = (where, text) => where.getByText(text).first().waitFor({ state: 'detached' });
const waitForFile = (node, name) => waitUntil(`${name} has arrived`, () => fs.existsSync(`${node.home}/Downloads/NEBLO/${name}`));

/** Pastes into the search field, as Ctrl+V does. */
async function paste(page, text) {
  await go(page, 'Look around');
  await page.getByRole('searchbox').fill('');
  await page.evaluate(text => navigator.clipboard.writeText(text), text);
  await page.getByRole('searchbox').press('Control+V');
}

async function submit(page, label, text) {
  await page.getByLabel(label).fill(text);
  await page.getByLabel(label).press('Enter');
}

/** Clicks a button, and then the one of the same name in its question. */
async function confirm(where, name) {
  await click(where, name);
  await click(where.getByRole('group', { name }), name);
}

async function stopWhile(nodes, work) {
  await Promise.all(nodes.map(node => node.stop()));
  try {
    await work();
  } finally {
    await Promise.all(nodes.filter(node => node.process.exitCode !== null).map(node => node.launch('up')));
  }
}

test('links work as a chat sends them, and a damaged one is named', async () => {
  const scan = await ann.run('publish', ann.write('scan.txt', 'a scan'), '--unlisted');
  ann.write('Garden/My rose.txt', 'red');
  const garden = await ann.run('publish', 'Garden', '--unlisted');
  for (const [link, name] of [[scan, 'scan.txt'], [garden, 'Garden']]) {
    const signs = ['.', ',', '!', '?', '😀'].map(sign => `Here it is: ${link}${sign}`);
    const wrapped = [60, 72, 76].flatMap(width => [`${wrap(link, width)}\nYours, Ann`, `> ${wrap(link, width, '\n> ')}`]);
    for (const text of [...signs, ...wrapped, `(${link})`, `“${link}”`, `[x](${link})`, `\`${link}\``]) {
      const reading = member.waitForResponse('**/v1/typed/links');
      await paste(member, text);
      assert.deepEqual((await (await reading).json()).map(found => found.name), [name], text);
    }
  }
  await paste(member, `Here it is: ${wrap(scan, 60)}.\nYours, Ann`);
  await member.keyboard.press('Enter');
  await waitForFile(ben, 'scan.txt');

  await paste(member, `Look at ${garden}My%20rose.txt, and at all of ${garden}.`);
  await findRow(member, 'My rose.txt').waitFor();
  await takeScreenshot(member, 'two-links');
  await click(member, 'Get all 2');
  for (const name of ['My rose.txt', 'Garden/My rose.txt']) await waitForFile(ben, name);

  await paste(member, scan.slice(0, 40));
  await see(member.getByRole('alert'), /64 hex digits .* Copy the whole link again\.$/);
  await member.getByRole('searchbox').fill('');
});

test('a typed path counts, and its text and error do not outlast it', async () => {
  ben.write('Stuff/a.txt', 'a');
  await go(member, 'Settings');
  await click(member, 'Choose another folder');
  const [chooser, path] = [member.getByRole('dialog'), member.getByLabel('Path')];
  for (const [typed, reason] of [['~/Nowhere', 'There is nothing at'], ['Stuff', 'Type the whole path'], ['~/Stuff/a.txt', 'This is a file']]) {
    await path.fill(typed);
    await click(chooser, 'Choose this folder');
    await see(chooser, reason);
  }
  await takeScreenshot(member, 'chooser');
  await click(chooser, /^Stuff/);
  await waitInPage(member, () => document.querySelector('.where input').value.endsWith('/Stuff'));
  assert.equal(await chooser.getByRole('alert').count(), 0);
  await path.fill('/nowhere');
  await click(chooser, 'Cancel');
  await click(member, 'Choose another folder');
  assert.equal(await path.inputValue(), `${ben.home}/Stuff`);
  await path.fill('~/Downloads/');
  await click(chooser, 'Choose this folder');
  await see(member, `land in ${ben.home}/Downloads.`);
  assert.match(await ben.run('status'), /^downloads .*\/Downloads$/m);
  await click(member, 'Use the usual one');

  await go(member, 'Share');
  for (const [typed, name] of [[`"${ben.home}/Stuff"`, 'Stuff'], ['~/Stuff/a.txt', 'a.txt']]) {
    await click(member, 'Choose a folder');
    await path.fill(typed);
    await click(chooser, 'Choose this folder');
    await click(findRow(member, name), 'Cancel');
  }
});

test('sizes and speeds take their units, and an unclear one is refused with its reason', async () => {
  await go(member, 'Settings');
  const refusals = [['1,000', 'write 1000 or 1'], ['1.500 GB', 'write 1500 or 1.5'], ['200', 'with its unit'], ['999999999 GB', 'more than any disk']];
  for (const [typed, reason] of refusals) {
    await submit(member, 'Size', typed);
    await see(member, reason);
  }
  assert.equal((await ben.ask('keep'))[0].size, null);
  await submit(member, 'Size', '900TB');
  await see(member, 'Its whole disk has only');
  await submit(member, 'Size', '1,5 GB');
  await see(member, 'of 1.5 GB are used');
  for (const [typed, reason] of [['1,000', 'write 1000 or 1'], ['0.01 Mbit/s', '0.08 Mbit/s']]) {
    await submit(member, 'No limit for sending', typed);
    await see(member.locator('.card', { hasText: 'Speed' }), reason);
  }
  await submit(member, 'No limit for sending', '2 MB/s');
  await waitInPage(member, () => document.querySelector('[name=upload_rate]').value === '16 Mbit/s');
  assert.match(await ben.run('status'), /^speed .* for what you share, no limit[^]*^keeping .* up to 1.5 GB/m);
  await submit(member, 'No limit for sending', '');
});

test('a keeper gets what she keeps among two, and is asked before a last copy goes', async () => {
  await ben.run('keep', '1GB');
  cleo.write('Letters/1.txt', 'first');
  for (const path of [cleo.write('will.txt', 'all to Ben'), 'Letters']) await cleo.run('publish', path, '--wait-kept');
  await ben.run('keep', '--adopt', 'will.txt');
  await stopWhile([cleo, eve], async () => {
    await go(member, 'Look around');
    await click(member, 'I trust them');
    await click(member, 'Get: will.txt');
    await click(member, 'Get: Letters');
    for (const name of ['will.txt', 'Letters/1.txt']) await waitForFile(ben, name);
    await click(member, 'Take back my trust');

    await go(member, 'Settings');
    await member.locator('summary', { hasText: /cop(y|ies)$/ }).click();
    // A button stands beside its own name.
    const copy = member.locator('.copies > li', { hasText: 'will.txt' });
    const [name, refusal] = [await copy.locator('.words').boundingBox(), await copy.getByRole('button').boundingBox()];
    assert.ok(refusal.y < name.y + name.height);
    await click(copy, 'Do not keep');
    await see(copy, 'may be the last copy');
    await takeScreenshot(member, 'copies');
    await click(copy, 'Keep it');
  });
  await ben.run('keep', 'off');
  await Promise.all([ann, ben, cleo, eve].map(node => node.waitReady()));
});

test('a mistake in the settings is named, and the page stays', async () => {
  const settings = cleo.read('data/neblo.toml');
  const page = await openPage(cleo, 'Settings');
  cleo.write('data/neblo.toml', `${settings}\n[limits]\nupload_rate = 5 MB\n`);
  await page.reload();
  await see(page.getByRole('alert'), /cannot start again .* line \d+.*upload_rate/);
  await page.getByRole('button', { name: 'Quit NEBLO' }).waitFor();
  await takeScreenshot(page, 'damaged-settings');
  assert.match(await cleo.run('status'), /^trouble .*upload_rate/m);
  await stopWhile([cleo], async () => {
    // A start from the menu has no terminal.
    await assert.rejects(cleo.run('open'));
    assert.match(String(fs.readFileSync(await cleo.waitShown('.txt'))), /upload_rate/);
    cleo.write('data/neblo.toml', settings);
  });
  await seeNo(page, 'cannot start again');
  await see(page, 'Connected.');
  await page.close();
  await Promise.all([ann, ben, cleo, eve].map(node => node.waitReady()));
});

async function connect(link) {
  await paste(member, `Try ${link}.`);
  await click(member, 'Connect');
  await see(member.locator('.services'), /^Connected$/);
  return (await member.locator('.services .name').textContent()).split(' at ')[1];
}

test('a closed service says so, and so does a port without a program', async context => {
  const server = http.createServer((_, response) => response.end('the gallery')).listen(0, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  const { port } = server.address();
  await once(server.close(), 'close');
  await go(founder, 'Share');
  await submit(founder, 'Port', String(port));
  await see(founder, 'Nothing runs at this port');
  const link = (await ann.ask('list')).find(it => it.to).link;
  const at = await connect(link);
  await assert.rejects(fetch(`http://${at}/`));
  await see(member, 'The last visit has failed');
  await takeScreenshot(founder, 'unused-port');

  server.listen(port, '127.0.0.1');
  await see(founder, 'Open to those with the link');
  assert.equal(await (await fetch(`http://${at}/`)).text(), 'the gallery');
  await see(member.locator('.services'), /^Connected$/);
  await confirm(founder, 'Stop offering');
  await see(member, 'Not connected');
  assert.deepEqual(await member.locator('.services .actions > *').allTextContents(), ['Try again', 'Disconnect']);
  await takeScreenshot(member, 'closed-service');
  await click(member, 'Disconnect');
});

test('without consent, the page asks for it, and says what goes on', async context => {
  const server = http.createServer((_, response) => response.end('the gallery')).listen(0, '127.0.0.1');
  context.after(() => server.close());
  await once(server, 'listening');
  await ann.run('publish', ann.write('note.txt', 'a note'), ann.write('film.bin', randomBytes(8 << 20)));
  ann.write('Drawer/a.txt', 'a');
  await ann.run('publish', 'Drawer');
  const link = await ann.run('expose', String(server.address().port));
  await go(member, 'Settings');
  await submit(member, 'No limit for getting', '100 kB/s');
  await stopWhile([eve], async () => {
    await see(member, 'NEBLO begins nothing new');
    await go(member, 'Look around');
    // The node answers like this for a folder that is too large for the catalogue.
    await member.route('**/v1/folder/known', route => route.fulfill({ json: { files: [], is_whole: false } }));
    await click(member, /^Drawer/);
    await see(member, 'asks what is inside only if you trust them');
    await member.goBack();
    await click(member, /^note/);
    await see(member.getByRole('dialog'), 'unless you trust them');
    await takeScreenshot(member, 'viewer-consent');
    await click(founder, 'I trust them');
    await click(member.getByRole('dialog'), 'I trust them');
    await see(member.locator('pre'), 'a note');
    await member.goBack();

    await click(member, 'Get: film.bin');
    await see(findRow(member, 'film.bin'), /left$/);
    await connect(link);
    for (const page of [member, founder]) await click(page, 'Take back my trust');
    await see(member.locator('.headline'), /downloads go on.*Services that are connected stay so/);
    await see(founder.locator('.headline'), /get a file from you goes on.*Services/);
    assert.match(await ben.run('status'), /^going on .*your downloads, connections to services/m);
    await takeScreenshot(member, 'goes-on');
    await click(member, 'Disconnect');
    await go(member, 'Downloads');
    await confirm(member, 'Cancel download');
  });
  await ann.run('unpublish', link);
  await Promise.all([ann, ben, cleo, eve].map(node => node.waitReady()));
});

test('an invitation names its friend, and goes with its code', async () => {
  await go(founder, 'Friends');
  await click(founder, 'Invite a friend');
  await submit(founder, 'Your friend’s name', 'Fred');
  await see(founder, 'Your invitation for Fred');
  await confirm(founder.getByRole('listitem').filter({ hasText: 'Fred' }), 'Take invitation back');
  await seeNo(founder, 'Copy invitation');
  await seeNo(founder, 'Fred');
  await submit(founder, 'A friend’s message', 'hello');
  await see(founder, 'This is not a message with a new address');
});

test('a removal warns until a friend has heard of it, and the removed page offers nothing false', async () => {
  await ben.run('publish', ben.write('later.txt', 'for friends'));
  const page = await openPage(eve);
  await findRow(page, 'later.txt').waitFor();
  await stopWhile([ben, cleo, eve], async () => {
    await waitUntil('she is alone', async () => (await ann.ask('status'))[0].circle.people_here === 1);
    await go(founder, 'Friends');
    const row = founder.getByRole('listitem').filter({ hasText: 'Eve' });
    await confirm(row, 'Take invitation back');
    await see(row, 'No friend has heard yet');
    await row.scrollIntoViewIfNeeded();
    await takeScreenshot(founder, 'untold');
    await stopWhile([ann], () => see(founder, 'NEBLO is not running'));
    assert.match(await ann.run('status'), /^codes .*learn of it only once/m);
    await go(founder, 'Settings');
    await click(founder, 'Quit NEBLO');
    await see(founder.getByRole('group'), 'No friend has heard yet');
    await click(founder, 'Keep running');
  });
  await seeNo(founder, 'No friend has heard yet');

  await see(page, 'Your invitation has been taken back');
  await click(page, 'Get: later.txt');
  await see(findRow(page, 'later.txt'), /taken back.*Ask a friend for a new code/);
  await takeScreenshot(page, 'removed');
  await go(page, 'Friends');
  await see(page, 'Who is here');
  assert.equal(await page.getByRole('button', { name: 'Invite a friend' }).count(), 0);
  await assert.rejects(eve.run('invite'), /taken back/);
  await waitUntil('nobody is away', async () => JSON.stringify((await ben.ask('status'))[0].computers) === '{"here":3,"away":[]}');

  await click(page, 'Use a new code');
  await waitInPage(page, () => document.activeElement.name === 'join' && document.activeElement.getBoundingClientRect().bottom < innerHeight);
  // No poll sees this restart.
  const back = Promise.withResolvers();
  await page.route('**/v1/status', route => back.promise.then(() => route.continue()));
  await page.keyboard.insertText(await ann.run('invite'));
  await page.keyboard.press('Enter');
  await waitUntil('she is back', async () => (await eve.ask('status').catch(() => []))[0]?.ready);
  back.resolve();
  await see(page, 'Connected.');
  await stopWhile([eve], () => see(page, 'NEBLO is not running'));
  await page.close();
});

test('the address works with localhost too', async () => {
  const page = await member.context().newPage();
  await page.goto(`http://localhost:${new URL(member.url()).port}`);
  await page.getByRole('heading', { name: 'Look around' }).waitFor();
  await page.close();
});

/** Starts the page of somebody who is in no circle yet, for a browser of their choice. */
async function welcome(context, node) {
  context.after(() => node.run('stop').catch(() => {}));
  return visit(await node.readFirstLine('open', '--print'));
}

test('a recovery text is typed line by line, and the former computer is the founder’s own', async context => {
  const paper = (await ann.ask('recover', '--print'))[0].text.split('\n').slice(1);
  await stopWhile([ann], async () => {
    let former;
    for (const name of ['second', 'third']) {
      await former?.run('stop');
      const page = await welcome(context, (former = addComputer(name)));
      const field = page.getByLabel('Recovery text');
      for (const lines of [paper.with(2, paper[1]), paper]) {
        await field.fill('');
        await field.pressSequentially(lines.join('\n'));
        await click(page, 'Recover');
        if (lines === paper) break;
        await see(page, 'Line 3 of the recovery text');
        await takeScreenshot(page, 'recovery');
      }
      await see(page, 'Connected.');
      await go(page, 'Friends');
      if (name === 'third') await see(page, 'Another computer of yours');
      await page.close();
    }
  });
});

test('a newcomer is asked about IPFS, and a no leaves nothing behind', async context => {
  // Without bootstrap peers, no node asks a host of IPFS.
  const [host, guest] = ['host', 'guest'].map(name => addComputer(name, '[ipfs]\nbootstrap = []\n'));
  await startCircle(host);
  await host.stop();
  await host.launch('up', '--meet-through-ipfs');
  const page = await welcome(context, guest);
  await submit(page, 'Invitation code', await host.run('invite'));
  await see(page.getByRole('dialog'), 'see your IP address');
  await takeScreenshot(page, 'ipfs');
  await click(page, 'Do not join');
  assert.deepEqual(fs.readdirSync(`${guest.home}/data`), ['neblo.toml']);
  await click(page, /^Join$/);
  await click(page, 'Join anyway');
  await see(page, /one other computer is here/i);
  assert.match(String(guest.read('data/neblo.toml')), /^meet = true$/m);
});

test('Back leads to no dead page, and other circles have their titles, however long', async context => {
  const node = addComputer('collector').useDefaultDirectory();
  const long = 'a-'.repeat(31) + 'z';
  context.after(() => Promise.all(['家族の写真', long].map(title => node.run('stop', '--network', title).catch(() => {}))));
  const page = await welcome(context, node);
  await submit(page, 'Such as our-photos', '家族の写真');
  await page.locator('.brand', { hasText: '家族の写真' }).waitFor();
  await page.goBack();
  assert.equal(page.url(), 'about:blank');
  await page.goForward();
  await go(page, 'Settings');
  await submit(page, 'Such as our-photos', long);
  await page.locator('.brand', { hasText: long }).waitFor();
  await go(page, 'Settings');
  await page.getByRole('button', { name: 'Open: 家族の写真' }).scrollIntoViewIfNeeded();
  await takeScreenshot(page, 'circles');
});

test('a friend who cannot be reached is named without the number of an error', async () => {
  const [host, guest] = ['sleeper', 'caller'].map(name => addComputer(name));
  await startCircle(host);
  const code = await host.run('invite');
  await host.stop();
  const page = await openPage(await guest.launch('join', code));
  await see(page, /cannot be reached \(Connection refused\)/i);
});
