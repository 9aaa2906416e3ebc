// Uses the page as two friends would, in Chromium. The tests run in order, and share four nodes.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import os from 'node:os';
import { after, test } from 'node:test';
import { chromium } from 'playwright-core';
import { DEADLINE, Node, waitUntil } from './nodes.js';

const HOSTILE = '<img src=x onerror=document.title=1>&lt;b&gt; film.mp4.exe';

const folder = fs.mkdtempSync(`${os.tmpdir()}/neblo-page-`);
const args = ['--disable-gpu', '--disable-quic', '--host-resolver-rules=MAP evil.test 127.0.0.1'];
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
const founder = await new Node(`${folder}/founder`).start();
const guest = new Node(`${folder}/guest`, '[limits]\ndownload_rate = "512 KiB/s"\n');
const others = [3, 4].map(number => new Node(`${folder}/${number}`));
const newcomer = new Node(`${folder}/newcomer`);
/** Errors of scripts, and things that the policy has blocked. */
const faults = [];
const servers = [];
let sharing, getting;

after(async () => {
  await browser.close();
  await newcomer.run('stop').catch(() => {});
  servers.forEach(server => (server.close(), server.closeAllConnections()));
  await Promise.all([founder, guest, ...others].filter(node => node.process).map(node => node.stop()));
  fs.rmSync(folder, { recursive: true });
});

/** Opens an address in a browser that has seen nothing before. */
async function visit(address) {
  const context = await browser.newContext({ permissions: ['clipboard-read', 'clipboard-write'] });
  context.setDefaultTimeout(DEADLINE);
  const page = await context.newPage();
  page.on('pageerror', error => faults.push(error.message));
  page.on('console', message => /Content Security Policy|Trusted/.test(message.text()) && faults.push(message.text()));
  await page.goto(address);
  return page;
}

async function serve(answer) {
  const server = http.createServer(answer).listen(0, '127.0.0.1');
  servers.push(server);
  await once(server, 'listening');
  return server.address().port;
}

const see = (where, text) => where.getByText(text).first().waitFor();
const click = (where, name) => where.getByRole('button', { name }).first().click();
const go = (page, name) => page.getByRole('navigation').getByRole('link', { name }).click();
const findRow = (page, name) => page.getByRole('listitem').filter({ has: page.getByTitle(name, { exact: true }) }).last();
const readClipboard = page => page.evaluate(() => navigator.clipboard.readText());

test('`neblo open` leads a browser in, and no command line or log has the token', async () => {
  assert.equal(await founder.run('open'), '');
  const entrance = await founder.waitShown('.html');
  assert.equal(fs.statSync(entrance).mode & 0o077, 0);
  const [address, token] = String(fs.readFileSync(entrance)).match(/http:[^"]*token=(\w+)/);
  sharing = await visit(`file://${entrance}`);
  await see(sharing, 'You are the only one here');
  assert.ok(![entrance, founder.log, sharing.url()].join().includes(token));
  assert.deepEqual(await sharing.context().cookies(), []);

  const second = await visit(address);
  await see(second, 'This page is locked');
  await second.close();
});

test('the page invites, says where the code works, and sees friends come', async () => {
  await click(sharing, 'Invite a friend');
  await see(sharing, 'This code works only on this computer');
  await click(sharing, 'Copy code');
  await see(sharing, 'Copied');
  assert.match(await readClipboard(sharing), /^neblo-join:\w+$/);
  await sharing.locator('.qr path[d^=M]').waitFor();

  await guest.start(founder);
  await sharing.getByRole('button', { name: 'I trust them' }).waitFor();
  for (const node of others) await node.start(founder);
  await see(sharing, '3 other computers are here');
  await Promise.all([founder, guest, ...others].map(node => node.waitReady()));
});

test('a dropped folder and a chosen file are shared after a preview', async () => {
  ['coast/1.jpg', 'coast/2.jpg', 'id_rsa'].forEach(name => founder.write(`Holiday/${name}`, name));
  founder.write('Holiday/place.jpg', fs.readFileSync(new URL('../../traces/tests/files/place.jpg', import.meta.url)));
  const data = { items: [], files: [`${founder.home}/Holiday`], dragOperationsMask: 1 };
  const mouse = await sharing.context().newCDPSession(sharing);
  for (const type of ['dragEnter', 'dragOver', 'drop']) await mouse.send('Input.dispatchDragEvent', { type, x: 300, y: 300, data });
  await sharing.locator('[multiple]').setInputFiles({ name: 'Grüße.txt', mimeType: 'text/plain', buffer: Buffer.from('See you on Sunday') });
  await see(findRow(sharing, 'Grüße.txt'), '17 bytes');
  await see(findRow(sharing, 'Holiday'), /keys or passwords \(id_rsa\)/);
  await see(findRow(sharing, 'Holiday'), /where .* taken/);
  assert.equal(await founder.run('list', '--json'), '');

  await click(sharing, 'Share all 2');
  await see(findRow(sharing, 'Holiday'), /^Shared$/);
  await click(findRow(sharing, 'Grüße.txt'), 'Copy link');
  await see(sharing, 'Copied');
  await others[0].run('get', await readClipboard(sharing));
  assert.equal(String(others[0].read('Grüße.txt')), 'See you on Sunday');
});

test('typing narrows the list and tells no leader the words; the keyboard gets a file', async () => {
  await others[0].run('publish', others[0].write('hostile', 'x'), '--name', HOSTILE, '--tag', '<b>=<script>document.title=1</script>');
  await others[0].run('publish', others[0].write('film.mp4', randomBytes(5 << 20)));
  guest.write('Downloads/NEBLO/Grüße.txt', 'another file');
  getting = await visit(await guest.run('open', '--print'));
  const queries = [];
  getting.on('request', request => request.url().endsWith('/search') && queries.push(request.postDataJSON()));
  await see(getting, '4 items');
  await getting.getByRole('searchbox').pressSequentially('gru');
  await getting.keyboard.press('Enter');
  await see(getting, 'One item');
  await getting.keyboard.press('Tab');
  await getting.keyboard.press('Enter');
  await see(getting, 'On your computer');
  assert.deepEqual(queries.filter(({ query, is_typing }) => query !== '*' && !is_typing), []);
  assert.equal(String(guest.read('Downloads/NEBLO/Grüße (2).txt')), 'See you on Sunday');
  assert.equal(String(guest.read('Downloads/NEBLO/Grüße.txt')), 'another file');
  await click(getting, 'Open');
  await guest.waitShown('Grüße (2).txt');
  await getting.getByRole('searchbox').fill('');
});

test('a folder opens in place, and one file of it comes alone', async () => {
  await click(getting, /^Holiday/);
  await click(getting, /^coast/);
  await click(getting, 'Get: 2.jpg');
  await see(findRow(getting, '2.jpg'), 'On your computer');
  assert.equal(String(guest.read('Downloads/NEBLO/2.jpg')), 'coast/2.jpg');
});

test('a hostile name stays text, and a program looks like one', async () => {
  const row = findRow(getting, HOSTILE);
  await see(row, '<script>document.title=1</script>');
  await see(row, 'Program');
  assert.equal(await row.locator('.name').textContent(), HOSTILE);
  await click(row, 'Get');
  await see(row, 'On your computer');
  assert.equal(await row.getByRole('button', { name: /^Open/ }).count(), 0);
  assert.equal(await getting.locator('main :is(img, script, b)').count(), 0);
});

test('a download pauses, survives a closed page, and resumes', async () => {
  await click(getting, 'Get: film.mp4');
  await see(findRow(getting, 'film.mp4'), /left$/);
  await click(getting, 'Pause');
  await see(getting, 'Paused');
  await getting.reload();
  await go(getting, 'Downloads');
  await click(getting, 'Resume');
  await see(findRow(getting, 'film.mp4'), 'On your computer');
  assert.ok(guest.read('Downloads/NEBLO/film.mp4').equals(others[0].read('film.mp4')));
});

test('a service is offered on one page, and reached from the other', async () => {
  await sharing.getByLabel('Port').fill(String(await serve((_, response) => response.end('the gallery'))));
  await click(sharing, 'Offer it');
  await click(sharing.locator('.services'), 'Copy link');
  await see(sharing.locator('.services'), 'Copied');
  await go(getting, 'Look around');
  await getting.getByRole('searchbox').fill(await readClipboard(sharing));
  await click(getting, 'Connect');
  await getting.context().addCookies([{ name: 'login', value: 'of another program', url: 'http://127.0.0.1/' }]);
  await click(getting, 'Open as web site');
  await see(getting, 'its owner learns your IP address');
  const opening = getting.context().waitForEvent('page');
  await getting.getByRole('link', { name: 'Open it anyway' }).click();
  const site = await opening;
  await see(site, 'the gallery');
  assert.equal(await site.evaluate(() => document.cookie), '');
  // It warns only once.
  assert.equal(await getting.getByRole('link', { name: 'Open as web site' }).getAttribute('href'), site.url());
  await site.close();
});

test('a site on another port learns nothing, and its cookies do not lock the page', async () => {
  const { origin, port } = new URL(sharing.url());
  let cookie;
  const foreignPort = await serve((request, response) => ((cookie ??= request.headers.cookie), response.end('a foreign site')));
  const foreign = await sharing.context().newPage();
  await foreign.goto(`http://127.0.0.1:${foreignPort}/v1/`);
  assert.equal(cookie, undefined);
  await foreign.evaluate(port => [`neblo-${port}=mine; path=/v1`, 'user=Jürgen; path=/'].forEach(it => (document.cookie = it)), port);
  await sharing.reload();
  await see(sharing, 'Connected');

  const reading = foreign.evaluate(origin => fetch(`${origin}/v1/status`, { credentials: 'include' }), origin);
  await assert.rejects(reading, /Failed to fetch/);
  await foreign.evaluate(origin => fetch(`${origin}/v1/stop`, { method: 'POST', mode: 'no-cors', credentials: 'include' }).catch(() => {}), origin);
  assert.equal((await foreign.goto(`http://evil.test:${port}/`)).status(), 403);
  await foreign.close();
  await founder.waitReady();
  assert.ok(!founder.log.includes('leaving'));
});

test('no view is wider than a phone', async () => {
  await getting.setViewportSize({ width: 360, height: 700 });
  for (const name of ['Look around', 'Downloads', 'Share', 'Friends']) {
    await go(getting, name);
    await getting.getByRole('heading', { name, level: 1 }).waitFor();
    assert.ok((await getting.evaluate(() => document.documentElement.scrollWidth)) <= 360, name);
  }
});

test('a newcomer joins on the page, and a link of a followed folder leads to its latest version', async () => {
  others[1].write('album/1.txt', 'first');
  const link = await others[1].run('publish', 'album', '--follow');
  others[1].write('album/1.txt', 'the second');
  await others[1].run('publish', 'album', '--follow');

  const opening = newcomer.run('open');
  const page = await visit(`file://${await newcomer.waitShown('.html')}`);
  const code = await founder.run('invite');
  await page.getByLabel('Invitation code').fill(code.slice(0, -9));
  await click(page, 'Join');
  await page.getByRole('alert').waitFor();
  await page.getByLabel('Invitation code').fill(code);
  await click(page, 'Join');
  await see(page, 'Connected.');
  await opening;
  await page.getByRole('searchbox').fill(`our album: ${link}`);
  await page.keyboard.press('Enter');
  await see(findRow(page, 'album'), 'Folder');
  await page.getByRole('button', { name: 'Show in folder: album' }).waitFor();
  assert.equal(String(newcomer.read('Downloads/NEBLO/album/1.txt')), 'the second');
  await page.close();
});

test('the copy goes when sharing stops, and the page says when its node is off', async () => {
  for (const name of ['Holiday', 'Grüße.txt']) {
    await click(findRow(sharing, name), 'Stop sharing');
    await click(sharing.getByRole('group'), 'Stop sharing');
    await findRow(sharing, name).waitFor({ state: 'detached' });
  }
  await waitUntil('the copies are gone', () => fs.readdirSync(`${founder.home}/data/copies`).length === 0);
  await founder.stop();
  await see(sharing, 'NEBLO is not running');
  assert.deepEqual(faults, []);
});
