// Times the page over lines of 20 Mbit/s, and takes screenshots. It needs `tc` and `ffmpeg`, and 2 GB in the temporary folder.
// SCREENSHOTS=FOLDER saves each view at three widths, light and dark, and measures nothing.

import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import { browser, click, findRow, go, see, visit, waitInPage } from './browser.js';
import { Node, waitUntil } from './nodes.js';
import { PDF, drawPhotos, makeSong } from './samples.js';

const [NODES, FIRST_PORT, RUNS] = [8, 4100, 3];
const folder = fs.mkdtempSync(`${os.tmpdir()}/neblo-page-`);
const nodes = Array.from({ length: NODES }, (_, nth) => new Node(`${folder}/${nth}`, '', `/ip4/127.0.0.1/udp/${FIRST_PORT + nth}/quic-v1`));
const [, publisher, viewer] = nodes;
const tc = line => execFileSync('tc', line.split(' '));

/** Each node sends from its own UDP port, so that port is its line. */
function limitLines() {
  tc('qdisc add dev lo root handle 1: htb');
  for (let nth = 1; nth <= NODES; nth++) {
    tc(`class add dev lo parent 1: classid 1:${nth} htb rate 20mbit burst 64kb quantum 60000`);
    tc(`qdisc add dev lo parent 1:${nth} tbf rate 20mbit burst 64kb latency 60ms`);
    tc(`filter add dev lo parent 1: protocol ip u32 match ip protocol 17 0xff match ip sport ${FIRST_PORT + nth - 1} 0xffff flowid 1:${nth}`);
  }
}

/** Prints the seconds of each run. `prepare` returns the work. */
async function measure(what, prepare) {
  const times = [];
  for (let run = 0; run < RUNS; run++) {
    const [work, began] = [await prepare(run), performance.now()];
    await work();
    times.push(((performance.now() - began) / 1000).toFixed(2));
  }
  console.log(`${what}: ${times.join(', ')} s`);
}

const waitForPreviews = () => waitUntil('the thumbnails are made', async () => !(await publisher.run('list', '--json')).includes('awaits_previews'));

/** Opens the list with an empty cache. */
async function begin(page) {
  await go(page, 'Settings');
  await click(page, 'Forget it');
  await page.goto(new URL(page.url()).origin);
  await findRow(page, 'Holiday').waitFor();
}

async function measureAll(page) {
  const photos = await drawPhotos(page, 10, 4000, 3000, 16);
  for (let nth = 0; nth < 200; nth++) publisher.write(`Holiday/IMG_${4000 + nth}.jpg`, Buffer.concat([photos[nth % 10], Buffer.from(`${nth}`)]));
  console.log(`a photo has ${(photos[0].length / 1e6).toFixed(1)} MB`);
  const began = performance.now();
  await publisher.run('publish', 'Holiday', '--no-copies');
  console.log(`its link: ${((performance.now() - began) / 1000).toFixed(1)} s`);
  await waitForPreviews();
  console.log(`200 thumbnails: ${((performance.now() - began) / 1000).toFixed(1)} s`);
  // Half an hour at 4.5 Mbit/s. Its index is at the end, as cameras write it.
  const [clip, film] = ['clip', 'film'].map(name => `${publisher.home}/${name}.mp4`);
  const ffmpeg = (line, output) => execFileSync('ffmpeg', ['-loglevel', 'error', ...line, output]);
  ffmpeg('-f lavfi -i testsrc2=s=640x360:d=20,noise=alls=40:allf=t -c:v libx264 -preset ultrafast -g 50 -b:v 4.5M -maxrate 4.5M -bufsize 2M'.split(' '), clip);
  ffmpeg(['-stream_loop', '89', '-i', clip, '-c', 'copy'], film);
  await publisher.run('publish', film);
  console.log(`the film has ${(fs.statSync(film).size / 1e9).toFixed(2)} GB`);

  limitLines();
  const isScreenFull = () => {
    const seen = [...document.querySelectorAll('.grid > li')].filter(tile => tile.getBoundingClientRect().top < innerHeight);
    return seen.length > 0 && seen.every(tile => tile.querySelector('img')?.naturalWidth);
  };
  await measure('first screen of 200 photos', async () => (await begin(page), async () => (await click(page, /^Holiday/), waitInPage(page, isScreenFull))));
  await measure('a whole photo', async run => {
    await page.keyboard.press('Escape');
    return async () => (await click(page, `IMG_${4000 + 5 * run}.jpg`), waitInPage(page, () => document.querySelector('.large')?.complete));
  });
  await page.keyboard.press('Escape');
  const hasPlayed = time => waitInPage(page, time => document.querySelector('video')?.currentTime > time, time);
  await measure('the film starts', async run => {
    if (run > 0) await page.goBack();
    await begin(page);
    return async () => (await click(page, /^film/), hasPlayed(0));
  });
  await measure('the film jumps', async run => {
    const time = [1301.3, 500.9, 1650.5][run];
    return async () => (await page.locator('video').evaluate((video, time) => (video.currentTime = time), time), hasPlayed(time + 0.01));
  });
}

async function takeScreenshots(page, into) {
  (await drawPhotos(page, 40, 1200, 900)).forEach((photo, nth) => publisher.write(`Holiday/IMG_${4180 + nth}.jpg`, photo));
  for (const [name, content] of Object.entries({ 'Choir/Evening song.wav': makeSong(60), 'Way to the hut.pdf': PDF, 'Recipes/Plum cake.txt': 'Plums' })) publisher.write(name, content);
  await nodes[0].run('keep', '200GB');
  await waitUntil('the keeper is known', async () => JSON.parse(await publisher.run('status', '--json')).keepers);
  await publisher.run('publish', 'Choir', 'Way to the hut.pdf', 'Recipes', 'Holiday', '--wait-kept');
  viewer.write('Garden/pond.jpg', fs.readFileSync(new URL('../../traces/tests/files/place.jpg', import.meta.url)));
  const shoot = async name => {
    for (const width of [1200, 768, 360]) {
      for (const colorScheme of ['light', 'dark']) {
        await page.setViewportSize({ width, height: 780 });
        await page.mouse.move(0, 0);
        await page.emulateMedia({ colorScheme, reducedMotion: 'reduce' });
        await page.screenshot({ path: `${into}/${name}-${width}-${colorScheme}.png` });
      }
    }
    await page.setViewportSize({ width: 1200, height: 780 });
  };
  await see(findRow(page, 'Holiday'), 'Always there');
  await shoot('list');
  await click(page, /^Holiday/);
  await waitInPage(page, () => [...document.querySelectorAll('.grid img')].filter(it => it.naturalWidth).length >= 20);
  await shoot('grid');
  for (const name of ['IMG_4181.jpg', 'IMG_4184.jpg']) await page.getByLabel(`Select: ${name}`).check();
  await shoot('ticks');
  await click(page, 'IMG_4182.jpg');
  await waitInPage(page, () => document.querySelector('.large')?.complete);
  await shoot('viewer');
  await page.goBack();
  await go(page, 'Share');
  await click(page, 'Choose a folder');
  await click(page.getByRole('dialog'), /^Garden/);
  await see(page, 'pond');
  await shoot('chooser');
  await click(page, 'Choose this folder');
  await page.getByLabel('Let keepers hold a copy').scrollIntoViewIfNeeded();
  await shoot('draft');
  await click(page, 'Cancel');
  for (const [name, text] of [['Friends', 'Who is here'], ['Settings', 'Your circles']]) await go(page, name), await see(page, text), await shoot(name.toLowerCase());
}

try {
  await nodes[0].start();
  for (const node of nodes.slice(1)) await node.start(nodes[0]);
  await Promise.all(nodes.map(node => node.waitReady()));
  const page = await visit(await viewer.run('open', '--print'), { viewport: { width: 1440, height: 900 } });
  await (process.env.SCREENSHOTS ? takeScreenshots(page, process.env.SCREENSHOTS) : measureAll(page));
} finally {
  await browser.close();
  await Promise.all(nodes.filter(node => node.process).map(node => node.stop()));
  fs.rmSync(folder, { recursive: true });
}
