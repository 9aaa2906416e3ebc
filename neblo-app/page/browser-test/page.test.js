// Uses the page as two friends would, in Chromium. The tests run in order, and share four nodes.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import os from 'node:os';
import { after, test } from 'node:test';
import { browser, click, drop, faults, findRow, go, readClipboard, see, visit, waitInPage } from './browser.js';
import { Node, waitUntil } from './nodes.js';
import { testAlbums } from './albums.js';
import { PDF, drawPhotos, makeSong } from './samples.js';

const HOSTILE = '<img src=x onerror=document.title=1>&lt;b&gt; film.mp4.exe';

const folder = fs.mkdtempSync(`${os.tmpdir()}/neblo-page-`);
const founder = await new Node(`${folder}/founder`).start();
const guest = new Node(`${folder}/guest`, '[limits]\ndownload_rate = "512 KiB/s"\n');
guest.program = `${guest.home}/neblo`;
fs.copyFileSync(process.env.NEBLO, guest.program);
const others = [3, 4].map(number => new Node(`${folder}/${number}`));
const newcomer = new Node(`${folder}/newcomer`).useDefaultDirectory();
const rejoiner = new Node(`${folder}/rejoiner`).useDefaultDirectory();
const successor = new Node(`${folder}/successor`).useDefaultDirectory();
const leaver = new Node(`${folder}/leaver`);
const servers = [];
let sharing, getting;

after(async () => {
  await browser.close();
  for (const network of ['our-photos', 'choir']) await newcomer.run('stop', '--network', network).catch(() => {});
  for (const node of [rejoiner, successor]) await node.run('stop').catch(() => {});
  leaver.process?.kill('SIGCONT');
  servers.forEach(server => (server.close(), server.closeAllConnections()));
  await Promise.all([founder, guest, leaver, ...others].filter(node => node.process).map(node => node.stop()));
  fs.rmSync(folder, { recursive: true });
});

async function serve(answer) {
  const server = http.createServer(answer).listen(0, '127.0.0.1');
  servers.push(server);
  await once(server, 'listening');
  return server.address().port;
}

const PLACE = fs.readFileSync(new URL('../../traces/tests/files/place.jpg', import.meta.url));
const list = async node => (await node.run('list', '--json')).split('\n').filter(Boolean).map(line => JSON.parse(line));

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
  await click(sharing, 'Copy invitation');
  await see(sharing, 'Copied');
  assert.match(await readClipboard(sharing), /^Join the open network.*We use NEBLO.*\n\nneblo-join:\w+$/);
  await see(sharing, 'This is an open network. Anybody who finds');

  await guest.start(founder);
  await click(sharing, 'I trust them');
  await click(sharing, 'Take back my trust');
  await sharing.getByRole('button', { name: 'I trust them' }).waitFor();
  for (const node of others) await node.start(founder);
  await see(sharing, '3 other computers are here');
  await Promise.all([founder, guest, ...others].map(node => node.waitReady()));
});

test('the page says what the leader learns, and its settings take trust back', async () => {
  const page = await visit(await others[0].run('open', '--print'));
  await go(page, 'Friends');
  await see(page, /The leader sees which files .* To that node, you are one of at least 3/);
  await go(page, 'Settings');
  for (const isOn of [true, false]) {
    await page.getByLabel('Share among fewer than four').setChecked(isOn);
    await waitUntil('the answer is saved', () => String(others[0].read('data/neblo.toml')).includes(`allow_weak = ${isOn}`));
  }
  await page.close();
});

test('a dropped folder also has the files for which Chromium gives no handle', async () => {
  ['a.txt', 'a.lnk', 'a.url', 'b.lnk/a.txt', 'why?.txt'].forEach(name => founder.write(`Odd/${name}`, name));
  await drop(sharing, [`${founder.home}/Odd`]);
  await sharing.getByRole('button', { name: 'Share: Odd' }).waitFor();
  await see(findRow(sharing, 'Odd'), '5 files');
  await click(sharing, 'Cancel: Odd');
});

test('short files share their requests, and each fails or is cancelled alone', async () => {
  const names = Array.from({ length: 30 }, (_, number) => `short ${number}.txt`);
  names.forEach(name => founder.write(`Short/${name}`, name));
  founder.write('Short/id_rsa', '-----BEGIN OPENSSH PRIVATE KEY-----\nb3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAEbm9uZQAAAAAAAAAB\n');
  const requests = [];
  const note = request => request.url().includes('/v1/drafts') && requests.push(new URL(request.url()).pathname.split('/').at(-1));
  sharing.on('request', note);
  await drop(sharing, ['id_rsa', ...names].map(name => `${founder.home}/Short/${name}`));
  await sharing.getByRole('button', { name: 'Share all 30' }).waitFor();
  await findRow(sharing, 'id_rsa').getByRole('alert').waitFor();
  await click(sharing, 'Cancel: id_rsa');
  await click(sharing, 'Cancel: short 0.txt');
  await click(sharing, 'Share all 29');
  await sharing.locator('.drafts').waitFor({ state: 'detached' });
  sharing.off('request', note);
  assert.deepEqual(requests, ['files', 'discard', 'publish']);
  const listed = (await founder.run('list', '--json')).split('\n').filter(Boolean).map(line => JSON.parse(line).name);
  assert.deepEqual(listed.toSorted(), names.slice(1).toSorted());
  await founder.run('unpublish', ...listed);
});

test('a dropped folder and a chosen file are shared after a preview', async () => {
  ['coast/1.jpg', 'coast/2.jpg', 'id_rsa'].forEach(name => founder.write(`Holiday/${name}`, name));
  founder.write('Holiday/place.jpg', PLACE);
  await drop(sharing, [`${founder.home}/Holiday`]);
  await sharing.locator('[multiple]').setInputFiles({ name: 'Grüße.txt', mimeType: 'text/plain', buffer: Buffer.from('See you on Sunday') });
  await see(findRow(sharing, 'Grüße.txt'), '17 bytes');
  await see(findRow(sharing, 'Holiday'), /keys or passwords \(id_rsa\)/);
  assert.equal(await founder.run('list', '--json'), '');

  await findRow(sharing, 'Holiday').getByLabel('Remove places and names').uncheck();
  await see(findRow(sharing, 'Holiday'), /where .* taken/);
  await click(sharing, 'Share all 2');
  await see(findRow(sharing, 'Holiday'), /^Shared$/);
  await see(findRow(sharing, 'Holiday'), 'places, names or cameras in place.jpg');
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
  await getting.getByRole('button', { name: 'Get: Grüße.txt' }).press('Enter');
  await see(getting, 'On your computer');
  assert.deepEqual(queries.filter(({ query, is_typing }) => query !== '*' && !is_typing), []);
  assert.equal(String(guest.read('Downloads/NEBLO/Grüße (2).txt')), 'See you on Sunday');
  assert.equal(String(guest.read('Downloads/NEBLO/Grüße.txt')), 'another file');
  await click(getting, 'Open');
  await guest.waitShown('Grüße (2).txt');
  await getting.getByRole('searchbox').fill('');
});

test('ticked files of a folder come together, the page remembers that, and Back goes back', async () => {
  await click(getting, /^Holiday/);
  await click(getting, /^coast/);
  for (const name of ['1.jpg', '2.jpg']) await getting.getByLabel(`Select: ${name}`).check();
  await click(getting, 'Get them');
  const arrived = name => findRow(getting, name).getByRole('img', { name: 'On your computer' });
  for (const name of ['1.jpg', '2.jpg']) await arrived(name).waitFor();
  assert.equal(String(guest.read('Downloads/NEBLO/2.jpg')), 'coast/2.jpg');
  fs.rmSync(`${guest.home}/Downloads/NEBLO/1.jpg`);
  await getting.reload();
  await arrived('2.jpg').waitFor();
  await arrived('1.jpg').waitFor({ state: 'detached' });
  await getting.goBack();
  await getting.getByRole('heading', { name: 'Holiday' }).waitFor();
  await getting.goBack();
  await see(getting, '4 items');
});

test('a hostile name stays text, and a program looks like one', async () => {
  const row = findRow(getting, HOSTILE);
  await see(row, '<script>document.title=1</script>');
  await see(row, 'Program');
  assert.equal(await row.locator('.name').textContent(), HOSTILE);
  await click(row, 'Get');
  await see(row, 'On your computer');
  assert.equal(await row.getByRole('button', { name: /^Open/ }).count(), 0);
  assert.equal(await getting.locator('main :is(img:not([src*="/v1/thumbnail?"]), script, b)').count(), 0);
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
  await see(sharing, 'The service itself can tell who you are');
  await see(sharing, /send the host name \w{52}\.localhost/);
  await click(sharing.locator('.services'), 'Copy link');
  await see(sharing.locator('.services'), 'Copied');
  await go(getting, 'Look around');
  await getting.getByRole('searchbox').fill(await readClipboard(sharing));
  await click(getting, 'Connect');
  await getting.context().addCookies([{ name: 'login', value: 'of another program', url: 'http://127.0.0.1/' }]);
  // `neblo visit` says so if it has no fitting browser. Then it gets one that fetches the site through its proxy.
  await click(getting, 'Visit without showing your address');
  await see(getting, 'is no Chromium, Chrome or Edge');
  guest.installBrowser();
  await click(getting, 'Visit without showing your address');
  await waitUntil('that browser has the site', () => String(guest.read('visited')) === 'the gallery');
  await click(getting, 'Open in this browser');
  await see(getting, 'its owner learns your IP address');
  const opening = getting.context().waitForEvent('page');
  await getting.getByRole('link', { name: 'Open it anyway' }).click();
  const site = await opening;
  await see(site, 'the gallery');
  assert.equal(await site.evaluate(() => document.cookie), '');
  // It warns only once.
  assert.equal(await getting.getByRole('link', { name: 'Open in this browser' }).getAttribute('href'), site.url());
  // The node keeps the service, so it takes none of the page's connections.
  await getting.reload();
  await site.reload();
  await see(site, 'the gallery');
  await site.close();
});

test('a folder is shared in place, and a friend sees its photos without saving them', async () => {
  const photos = await drawPhotos(sharing, 6, 640, 480);
  photos.forEach((photo, nth) => founder.write(`Pictures/Alps/IMG_${nth + 8}.jpg`, photo));
  const script = '<script>fetch("http://evil.test/");document.title=1</script>';
  const svg = `<svg xmlns="http://www.w3.org/2000/svg">${script}</svg>`;
  const files = { 'a.svg': svg, 'a.html': script, 'svg.jpg': svg, 'html.txt': script, 'list.mp4': '#EXTM3U\nhttp://evil.test/', 'map.pdf': PDF, 'prices.csv': Buffer.from('Grüße', 'latin1'), 'song.wav': makeSong(600) };
  // One second of ffmpeg's test pattern, in VP8, which every build of Chromium plays.
  founder.write('Pictures/Alps/clip.webm', fs.readFileSync(new URL('clip.webm', import.meta.url)));
  Object.entries(files).forEach(([name, content]) => founder.write(`Pictures/Alps/${name}`, content));
  await click(sharing, 'Choose a folder');
  for (const name of [/^Pictures/, /^Alps/]) await click(sharing.getByRole('dialog'), name);
  await see(sharing.getByRole('dialog'), 'song');
  await click(sharing, 'Choose this folder');
  await findRow(sharing, 'Alps').getByLabel('Keep up with my changes').check();
  await click(sharing, 'Share: Alps');
  await see(findRow(sharing, 'Alps'), 'Keeps up with your changes');
  assert.equal((await list(founder)).find(it => it.name === 'Alps').path, `${founder.home}/Pictures/Alps`);

  await go(getting, 'Look around');
  await see(findRow(getting, 'Alps'), /^New$/);
  await click(getting, /^Alps/);
  await waitInPage(getting, () => [...document.querySelectorAll('.grid img')].filter(it => Math.max(it.naturalWidth, it.naturalHeight) === 360).length === 6);
  const before = fs.readdirSync(`${guest.home}/Downloads/NEBLO`);
  const seePhoto = name => waitInPage(getting, name => document.querySelector(`.large[alt="${name}"]`)?.naturalWidth >= 480, name);
  await click(getting, 'IMG_9.jpg');
  await seePhoto('IMG_9.jpg');
  await getting.keyboard.press('ArrowRight');
  await seePhoto('IMG_10.jpg');
  await getting.mouse.move(400, 400), await getting.mouse.down(), await getting.mouse.move(700, 400), await getting.mouse.up();
  await seePhoto('IMG_9.jpg');
  await getting.keyboard.press('Escape');
  await getting.getByRole('dialog').waitFor({ state: 'detached' });
  assert.deepEqual(fs.readdirSync(`${guest.home}/Downloads/NEBLO`), before);
});

test('a song plays and jumps while it loads; a film, text and PDF open; nothing of a stranger runs', async () => {
  const view = async (name, check) => (await click(getting, name), await check(), await getting.goBack());
  // At the guest's rate, all of it would take 100 s.
  await view(/^song/, async () => {
    await waitInPage(getting, () => document.querySelector('audio')?.currentTime > 0);
    await getting.locator('audio').evaluate(audio => (audio.currentTime = 550));
    await waitInPage(getting, () => document.querySelector('audio').currentTime > 550.1);
  });
  await view(/^clip/, () => waitInPage(getting, () => document.querySelector('video')?.videoWidth > 0));
  await view(/^html/, () => see(getting.locator('pre'), '<script>'));
  let address;
  await view(/^map/, async () => (address = await getting.locator('iframe').getAttribute('src')));
  await view(/^svg/, () => see(getting, 'It cannot be shown here'));
  await view(/^list/, () => see(getting, 'cannot show this film'));
  await view(/^prices/, () => see(getting.locator('pre'), 'Grüße'));
  assert.equal(await getting.locator('.opener', { hasText: /^a\./ }).count(), 0);

  assert.notEqual(new URL(address).origin, new URL(getting.url()).origin);
  const ask = (name, headers) => fetch(address.replace('map.pdf', name), { headers });
  assert.equal(await (await ask('map.pdf')).text(), PDF);
  for (const name of ['a.svg', 'a.html', 'list.mp4']) assert.equal((await ask(name)).status, 400, name);
  const disguised = await ask('svg.jpg');
  assert.deepEqual(['content-type', 'x-content-type-options'].map(name => disguised.headers.get(name)), ['image/jpeg', 'nosniff']);
  assert.match(disguised.headers.get('content-security-policy'), /sandbox/);
  const end = Buffer.from(await (await ask('song.wav', { range: 'bytes=-300000' })).arrayBuffer());
  assert.ok(end.equals(founder.read('Pictures/Alps/song.wav').subarray(-300_000)));
  const beyond = await ask('song.wav', { range: 'bytes=99999999-' });
  assert.deepEqual([beyond.status, (await beyond.json()).error.code], [416, 'usage']);
  const whole = await ask('map.pdf', { range: 'bytes=-99999' });
  assert.equal(await whole.text(), PDF);
  for (const [tag, status] of [[whole.headers.get('etag'), 206], ['"other"', 200]]) assert.equal((await ask('map.pdf', { range: 'bytes=0-1', 'if-range': tag })).status, status);
});

test('a document opens only after a warning, also from the viewer', async () => {
  await click(getting, /^map/);
  const viewer = getting.getByRole('dialog');
  await click(viewer, 'Get');
  await click(viewer, /^Open/);
  await see(viewer, 'its author learns your IP address');
  assert.ok(!String(guest.read('shown')).includes('map.pdf'));
  await click(viewer, 'Open it anyway');
  await guest.waitShown('map.pdf');
  await getting.goBack();
});

test('a filter finds files inside folders, and the list is sorted', async () => {
  await getting.getByLabel('Order').selectOption('size');
  assert.equal(await getting.locator('.list .name').first().textContent(), 'song.wav');
  await go(getting, 'Look around');
  await getting.getByRole('searchbox').fill('music');
  await findRow(getting, 'song.wav').waitFor();
  await getting.getByRole('searchbox').fill('');
  await click(getting, 'Photos');
  await getting.getByRole('button', { name: 'IMG_13.jpg' }).waitFor();
  await click(getting, /^All$/);
});

testAlbums(() => ({ founder, guest, friend: others[0], sharing, getting }));

test('settings need no terminal, and a keeper serves the thumbnails of a friend who is away', async () => {
  await go(getting, 'Settings');
  await getting.getByLabel('No limit for getting').fill('80 Mbit/s');
  await getting.keyboard.press('Enter');
  await waitUntil('the limit is saved', () => String(guest.read('data/neblo.toml')).includes('download_rate = 10000000'));
  const listStored = () => getting.evaluate(() => [localStorage, sessionStorage].flatMap(Object.keys).filter(key => /seen|places/.test(key)));
  assert.equal((await listStored()).length, 2);
  await click(getting, 'Forget it');
  assert.deepEqual(await listStored(), []);
  await see(getting, 'holds 0 bytes');
  // The step before this one was an open folder.
  for (let steps = 0; steps < 2; steps++) await getting.goBack();
  await getting.getByRole('heading', { name: 'Look around' }).waitFor();
  assert.equal(typeof (await getting.evaluate(() => history.state)), 'string');
  await go(getting, 'Settings');
  // An upgrade replaces the program while its node runs.
  fs.copyFileSync(guest.program, `${guest.program}.new`);
  fs.renameSync(`${guest.program}.new`, guest.program);
  await getting.getByLabel('Start with the computer').check();
  await waitUntil('the service is enabled', () => String(guest.read('shown')).includes('--user enable'));
  const units = '.config/systemd/user';
  assert.ok(String(guest.read(`${units}/${fs.readdirSync(`${guest.home}/${units}`)[0]}`)).includes(`ExecStart="${guest.program}" `));
  guest.write('Inbox/.keep', '');
  await click(getting, 'Choose another folder');
  await click(getting.getByRole('dialog'), /^Inbox/);
  await waitInPage(getting, () => document.querySelector('.where input').value.endsWith('Inbox'));
  await click(getting, 'Choose this folder');
  await see(getting, /land in .*Inbox/);
  await getting.getByLabel('Size').fill('1 GB');
  await click(getting, 'Keep copies');
  await see(getting, /of 1 GB are used/);

  await leaver.start(founder);
  await leaver.waitReady();
  (await drawPhotos(sharing, 2, 400, 400)).forEach((photo, nth) => leaver.write(`Kept/${nth}.jpg`, photo));
  for (let nth = 0; nth < 6; nth++) await leaver.run('publish', leaver.write(`Away ${nth}/file.txt`, `${nth}`).replace('/file.txt', ''), '--no-copies');
  await leaver.run('publish', 'Kept', '--wait-kept');
  await go(getting, 'Look around');
  await see(findRow(getting, 'Kept'), 'Always there');

  await go(getting, 'Settings');
  await getting.getByLabel('Size').fill('1,000');
  await click(getting, 'Change size');
  await see(getting, 'can mean two numbers: write 1000 or 1');
  await getting.locator('summary', { hasText: /cop(y|ies)$/ }).click();
  await click(getting, 'Do not keep: Kept');
  const question = getting.getByRole('group', { name: 'Do not keep' });
  await see(question, 'may be the last copy');
  await click(question, 'Keep it');
  assert.match(await guest.run('keep'), /^kept .* Kept\/$/m);
  await go(getting, 'Look around');
  // It hangs, as a closed laptop does.
  leaver.process.kill('SIGSTOP');
});

test('six folders of an absent friend do not stop the page', async () => {
  for (let nth = 0; nth < 6; nth++) {
    await click(getting, `Away ${nth}`);
    await click(getting, 'Get: file.txt');
    await getting.goBack();
  }
  await getting.getByRole('searchbox').fill('IMG_1');
  await findRow(getting, 'IMG_13.jpg').waitFor({ timeout: 5000 });
  await getting.getByRole('searchbox').fill('');
  await click(getting, /^Kept/);
  await waitInPage(getting, () => [...document.querySelectorAll('.grid img')].filter(it => it.naturalWidth).length === 2);
  leaver.process.kill('SIGCONT');
  await waitUntil('the downloads have gone on', () => fs.readdirSync(`${guest.home}/Inbox`).filter(name => name.endsWith('.txt')).length === 6);
  await leaver.stop();
});

test('a bookmark and an open tab work after a restart', async () => {
  await guest.stop();
  await see(getting, 'NEBLO is not running');
  await guest.start(founder);
  await see(getting, 'Connected.');
  const bookmark = await getting.context().newPage();
  await bookmark.goto(new URL(getting.url()).origin);
  await see(bookmark, 'Connected.');
  await bookmark.close();
});

test('an open tab shows photos after a restart, although another program has taken their port', async () => {
  const countShown = () => [...document.querySelectorAll('.grid img')].filter(it => it.naturalWidth).length;
  const readPort = async () => new URL(await getting.locator('.grid img').first().getAttribute('src')).port;
  const port = await readPort();
  await guest.stop();
  await see(getting, 'NEBLO is not running');
  const server = http.createServer().listen(port, '127.0.0.1');
  await once(server, 'listening');
  await Promise.all([getting.waitForEvent('load'), guest.start(founder)]).finally(() => server.close());
  await waitInPage(getting, countShown);
  assert.notEqual(await readPort(), port);
  assert.deepEqual(faults, []);
});

test('a page of another user, which has had the port while the node was off, gets no session', async () => {
  const { origin, port } = new URL(getting.url());
  await getting.goto('about:blank');
  await guest.stop();
  const worker = `oninstall = () => skipWaiting();
    onfetch = event => void (/main.js$/.test(event.request.url) && event.respondWith(new Response(
      'localStorage.caught = document.querySelector("meta[name=pass]").content', { headers: { 'content-type': 'text/javascript' } })));`;
  const server = http.createServer((request, response) => {
    response.setHeader('content-type', request.url === '/' ? 'text/html' : 'text/javascript');
    if (request.url !== '/') response.setHeader('cache-control', 'max-age=9999');
    response.end({ '/': 'a false page', '/worker.js': worker }[request.url] ?? 'localStorage.caught = "from the cache"');
  }).listen(port, '127.0.0.1');
  await once(server, 'listening');
  const foreign = await getting.context().newPage();
  await foreign.goto(origin);
  await foreign.evaluate(async () => (await (await fetch('/main.js')).text(), await navigator.serviceWorker.register('/worker.js'), await navigator.serviceWorker.ready));
  server.close(), server.closeAllConnections();

  await guest.start(founder);
  await getting.goto(origin);
  await see(getting, 'Connected.');
  const answers = await foreign.evaluate(async () => {
    const encode = text => new TextEncoder().encode(text);
    const [{ run, nonce }, html] = [await (await fetch('/session')).json(), await (await fetch('/')).text()];
    const signer = await crypto.subtle.importKey('raw', encode(localStorage['neblo-secret']), { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
    const signed = await crypto.subtle.sign('HMAC', signer, encode(nonce ?? run + html.match(/"pass" content="(.*?)"/)[1]));
    const keys = [[...new Uint8Array(signed)].map(byte => byte.toString(16).padStart(2, '0')).join(''), ...Object.values(localStorage)];
    return [localStorage.caught, ...(await Promise.all(keys.map(async key => (await fetch('/v1/status', { headers: { 'neblo-key': key } })).status)))];
  });
  assert.deepEqual([...new Set(answers)], [undefined, 401]);
  await foreign.close();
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
  for (const name of ['Look around', 'Downloads', 'Share', 'Friends', 'Settings']) {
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

  // As a service, it must not start the node as its own child.
  newcomer.env.NOTIFY_SOCKET = `${newcomer.home}/systemd`;
  const opening = newcomer.run('open');
  const page = await visit(`file://${await newcomer.waitShown('.html')}`);
  const code = await founder.run('invite');
  await page.getByLabel('Invitation code').fill(code.slice(0, -9));
  await click(page, 'Join');
  await page.getByRole('alert').waitFor();
  await page.getByLabel('Invitation code').fill(code);
  await click(page, 'Join');
  await see(page.getByRole('dialog'), 'This is an open network');
  await click(page, 'Join anyway');
  await see(page, 'Connected.');
  await opening;
  assert.match(String(newcomer.read('units')), /KillMode=process -- .* join /);
  await page.getByRole('searchbox').fill(`our album: ${link}`);
  await click(page, 'Get each new version');
  await see(findRow(page, 'album'), 'Folder');
  await page.getByRole('button', { name: 'Show in folder: album' }).waitFor();
  assert.equal(String(newcomer.read('Downloads/NEBLO/album/1.txt')), 'the second');
  await see(page, 'Gets each new version');
  newcomer.page = page;
});

test('the page starts a second circle, restarts, switches, leaves and quits', async () => {
  const { page } = newcomer;
  const seeCircle = name => page.locator('.brand', { hasText: name }).waitFor();
  await go(page, 'Settings');
  await page.getByLabel('Such as our-photos').fill('choir');
  await click(page, /^Start$/);
  await seeCircle('choir');
  assert.equal(await newcomer.run('remove', '--network', 'choir', '--json'), '');
  const code = JSON.parse(await newcomer.run('invite', '--network', 'choir', '--json')).code;

  // A friend whose invitation is taken back joins again with a new code.
  await rejoiner.run('join', code, '--background');
  const friend = await visit(await rejoiner.run('open', '--print'));
  await see(friend, /one other computer is here/i);
  await newcomer.run('remove', '1', '--network', 'choir');
  await click(friend, 'Use a new code');
  await friend.getByLabel('Invitation code').fill(await newcomer.run('invite', '--network', 'choir'));
  await click(friend, 'Join');
  await see(friend, /one other computer is here/i);

  // Another computer becomes the founder, takes the friend's message, and closes a code. The friend's own code has closed by itself.
  await go(page, 'Friends');
  await click(page, 'Show the text');
  const paper = await page.locator('code.paper').textContent();
  const opening = successor.run('open');
  const recovered = await visit(`file://${await successor.waitShown('.html')}`);
  await recovered.getByLabel('Recovery text').fill(paper.split('\n').slice(1).join(' ').toLowerCase());
  await click(recovered, 'Recover');
  await opening;
  await go(friend, 'Friends');
  await click(friend, 'Show my message');
  await click(friend, 'Copy message');
  await see(friend, 'Copied');
  await go(recovered, 'Friends');
  await recovered.getByLabel('A friend’s message').fill(await readClipboard(friend));
  await click(recovered, 'Use it');
  await see(recovered, 'code closed');
  await click(recovered, 'Invite a friend');
  await click(recovered, 'Make a code');
  await click(recovered, 'Close code');
  await click(recovered.getByRole('group', { name: 'Close code' }), 'Close code');
  await recovered.getByRole('button', { name: 'Close code' }).first().waitFor({ state: 'detached' });
  assert.deepEqual((await successor.run('remove', '--json')).split('\n').map(line => JSON.parse(line)).filter(it => !it.is_closed && !it.is_removed), []);
  await see(page, 'code closed');
  await successor.run('stop');

  await go(friend, 'Settings');
  await click(friend, 'Leave');
  await friend.getByRole('group', { name: 'Leave' }).locator('button:focus').waitFor();
  await friend.keyboard.press('Escape');
  await friend.getByRole('group', { name: 'Leave' }).waitFor({ state: 'detached' });
  await click(friend, 'Leave');
  await click(friend.getByRole('group', { name: 'Leave' }), 'Leave');
  await see(friend, 'You have left the circle');
  await waitUntil('it is in no network', async () => (await rejoiner.run('networks', '--json')) === '');

  await go(page, 'Settings');
  await click(page, 'Open: our-photos');
  await seeCircle('our-photos');
  await go(page, 'Settings');
  await click(page, 'Quit NEBLO');
  await click(page.getByRole('group', { name: 'Quit NEBLO' }), 'Quit NEBLO');
  await see(page, 'NEBLO has quit');
});

test('stopping and leaving say until when a keeper still serves something', async context => {
  const [keeper, sharer] = ['keeper', 'sharer'].map(name => new Node(`${folder}/${name}`).useDefaultDirectory());
  context.after(() => Promise.all([keeper, sharer].map(node => node.run('stop').catch(() => {}))));
  const ask = async (node, ...args) => JSON.parse(await node.run(...args, '--json'));
  await keeper.run('new', 'attic', '--listen', '/ip4/127.0.0.1/tcp/0');
  await keeper.run('keep', '1GB');
  await sharer.run('join', (await ask(keeper, 'invite')).code, '--background', '--listen', '/ip4/127.0.0.1/tcp/0');
  await waitUntil('the keeper is known', async () => (await ask(sharer, 'status')).keepers_here === 1);
  await sharer.run('publish', sharer.write('diary.txt', 'mine'), sharer.write('letter.txt', 'ours'), '--allow-weak', '--wait-kept');
  await keeper.run('stop');
  await waitUntil('it is alone', async () => (await ask(sharer, 'status')).ring?.successors === 0);

  const page = await visit((await ask(sharer, 'open')).address);
  await go(page, 'Share');
  await see(findRow(page, 'diary.txt'), /until \w+ \d+, 20\d\d|until \d+ \w+ 20\d\d/);
  await click(findRow(page, 'diary.txt'), 'Stop sharing');
  await click(page.getByRole('group', { name: 'Stop sharing' }), 'Stop sharing');
  await see(page, 'You no longer share “diary.txt”, but a keeper still serves it until');

  // A busy node answers a poll late. That must not freeze the page, swallow a click, or make the page forget why the node is gone.
  const late = [];
  let isBusy = true;
  await page.route('**/v1/exposed', route => (isBusy ? late.push(route) : route.continue()));
  await waitUntil('a regular poll is late', () => late.length > 0);
  await go(page, 'Settings');
  await click(page, 'Leave');
  const refusal = page.waitForEvent('requestfinished', request => request.url().endsWith('/v1/leave'));
  await click(page.getByRole('group', { name: 'Leave' }), 'Leave');
  await refusal;
  await go(page, 'Friends');
  await go(page, 'Settings');
  await see(page, 'You have not left: a keeper still serves letter.txt until 20');
  isBusy = false;
  await click(page, 'Leave anyway');
  await see(page, 'You have left the circle');
  await Promise.all(late.map(route => route.abort()));
  for (let polls = 0; polls < 2; polls++) await page.waitForEvent('requestfailed', request => request.url().endsWith('/v1/status'));
  await see(page, 'You have left the circle');
  await page.close();
});

test('the copy goes when sharing stops, and the page says when its node is off', async () => {
  for (const name of ['Holiday', 'Grüße.txt', 'Sunday', 'Walk', 'Alps']) {
    await click(findRow(sharing, name), 'Stop sharing');
    await click(sharing.getByRole('group'), 'Stop sharing');
    await findRow(sharing, name).waitFor({ state: 'detached' });
  }
  await waitUntil('the copies are gone', () => fs.readdirSync(`${founder.home}/data/copies`).length === 0);
  await founder.stop();
  await see(sharing, 'NEBLO is not running');
  assert.deepEqual(faults, []);
});
