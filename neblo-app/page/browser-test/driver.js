// Does the jobs of `neblo-app/benches/jobs` on the page. It reads and answers lines of JSON, like the drivers of the clients.
// The page times each action itself, from the user's input to the frame that shows the result. So Playwright's time does not count.

import { basename } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { browser, drop } from './browser.js';
import { PLAIN_PAGE } from './plain.js';

/** Milliseconds that a user takes between two jobs, at least. */
const PAUSE = 100;
/** The rows of a first screen. */
const LIST = 100;

/** Runs in each page. A goal has the `selector` of an element, and perhaps the `number` that it must state. */
function addStopwatch() {
  const isShown = ({ selector, number }) => {
    const element = document.querySelector(selector);
    return element && (!number || Number(element.textContent.replace(/\D/g, '')) === number);
  };
  const waitForChange = () => new Promise(resume => {
    const observer = new MutationObserver(() => (observer.disconnect(), resume()));
    observer.observe(document, { subtree: true, childList: true, attributes: true, characterData: true });
  });
  const stopwatch = {
    began: 0,
    click(selector) {
      const element = document.querySelector(selector);
      this.began = performance.now();
      element.click();
    },
    type(text) {
      const field = Object.assign(document.querySelector('input[type=search]'), { value: text });
      this.began = performance.now();
      field.dispatchEvent(new InputEvent('input'));
    },
    submit(text) {
      this.type(text);
      document.querySelector('form.search').requestSubmit();
    },
    /** Returns the seconds since the last input, or since the page began to load. */
    async stop(goal) {
      while (!isShown(goal)) await waitForChange();
      await new Promise(requestAnimationFrame);
      await scheduler.postTask(() => {}, { priority: 'user-blocking' });
      return (performance.now() - this.began) / 1000;
    },
  };
  addEventListener('drop', () => (stopwatch.began = performance.now()), { capture: true });
  globalThis.stopwatch = stopwatch;
}

async function openTab() {
  const tab = await browser.newPage({ viewport: { width: 1440, height: 900 } });
  await tab.addInitScript(addStopwatch);
  return tab;
}

const page = await openTab();
const plain = await openTab();
const PLAIN_ROW = { selector: 'li' };
/** The seconds of the present job on the page, and those of the same actions on the plain one. */
let times;

const waitFor = (tab, goal) => tab.evaluate(goal => stopwatch.stop(goal), goal);
const act = (tab, input, argument, goal) => tab.evaluate(([input, argument, goal]) => (stopwatch[input](argument), stopwatch.stop(goal)), [input, argument, goal]);
const clearPlain = () => plain.evaluate(() => (document.querySelector('ul').replaceChildren(), new Promise(requestAnimationFrame)));

/** The plain page goes first, because the node may stay busy after an action. */
async function timeInput(input, argument, goal, rows = 1) {
  await clearPlain();
  times.own_seconds += await act(plain, 'click', `button[value="${rows}"]`, PLAIN_ROW);
  times.seconds += await act(page, input, argument, goal);
}

async function timeDrop(paths, goal) {
  const dropOn = async (tab, goal) => (await Promise.all([waitFor(tab, goal), drop(tab, paths)]))[0];
  await clearPlain();
  times.own_seconds += await dropOn(plain, PLAIN_ROW);
  times.seconds += await dropOn(page, goal);
}

async function load(tab, address, goal) {
  await tab.goto('about:blank');
  await tab.goto(address, { waitUntil: 'commit' });
  return waitFor(tab, goal);
}

const findTab = view => `nav a[href="#${view}"]`;
const findRow = (rows, name) => `${rows} .name[title="${name}"]`;
const takeLinkName = link => new URL(link).searchParams.get('name');
const listNames = rows => page.locator(`${rows} .name`).evaluateAll(names => names.map(name => name.title));

/** Prepares a job, and is not timed. */
async function go(view) {
  await act(page, 'click', findTab(view), { selector: `${findTab(view)}[aria-current]` });
  if (view === 'look') await act(page, 'type', '', { selector: '.list .name' });
  await sleep(PAUSE);
}

async function showList(view, rows) {
  await go('friends');
  await timeInput('click', findTab(view), { selector: `body:has(${findTab(view)}[aria-current]) ${rows} .name` }, LIST);
  return listNames(rows);
}

const verbs = {
  async enter({ text }) {
    await load(plain, PLAIN_PAGE, PLAIN_ROW);
    await load(page, text, { selector: 'nav' });
  },
  async load() {
    times.own_seconds += await load(plain, PLAIN_PAGE, PLAIN_ROW);
    times.seconds += await load(page, new URL('/', page.url()).href, { selector: '.list .name' });
    return listNames('.list');
  },
  async publish({ paths }) {
    const name = basename(paths.at(-1));
    const button = paths.length > 1 ? { selector: '.drafts > .title button', number: paths.length } : { selector: `[aria-label="Share: ${name}"]` };
    await go('share');
    await timeDrop(paths, button);
    await timeInput('click', button.selector, { selector: findRow('main:not(:has(.drafts)) .shared', name) });
  },
  async unpublish({ text }) {
    const name = takeLinkName(text);
    const confirm = '.shared [role=group] button.danger';
    await go('share');
    await timeInput('click', `[aria-label="Stop sharing: ${name}"]`, { selector: confirm });
    await timeInput('click', confirm, { selector: `main:not(:has(${findRow('.shared', name)}))` });
  },
  async get({ links }) {
    // The list shows only the newest downloads. Its tab counts all that are under way.
    const newest = links.slice(-LIST).map(link => `[title="${takeLinkName(link)}"]`);
    await go('look');
    await timeInput('submit', links.join(' '), { selector: `body:not(:has(${findTab('downloads')} .count)) .row:has(.path) .name:is(${newest})` }, links.length > 1 ? LIST : 1);
  },
  async search({ text }) {
    await go('look');
    await timeInput('type', text, { selector: `.list > .row:only-child .name[title^="${text}"]` });
    return listNames('.list');
  },
  browse: () => showList('look', '.list'),
  list_own: () => showList('share', '.shared'),
};

for await (const line of createInterface(process.stdin)) {
  const { verb, ...fields } = JSON.parse(line);
  times = { seconds: 0, own_seconds: 0 };
  try {
    const names = (await verbs[verb](fields)) ?? null;
    console.log(JSON.stringify({ result: { names, ...times } }));
  } catch (error) {
    console.log(JSON.stringify({ error: error.stack }));
  }
}
await browser.close();
