// Does the jobs of `neblo-app/benches/jobs` on the page. It reads and answers lines of JSON, like the drivers of the clients.
// It clicks and looks inside the page, because Playwright's own search by role takes seconds in a long list.

import { basename } from 'node:path';
import { createInterface } from 'node:readline';
import { browser, drop } from './browser.js';

const page = await browser.newPage({ viewport: { width: 1440, height: 900 } });
const takeLinkName = link => new URL(link).searchParams.get('name');

/** Waits for the frame in which `find` has a result, and returns that. `find` runs in the page. */
function waitFor(find, argument) {
  return page.evaluate(`(async () => {
    const names = rows => [...document.querySelectorAll(rows + ' .name')].map(name => name.title);
    for (;;) {
      await new Promise(requestAnimationFrame);
      const found = (${find})(${JSON.stringify(argument)}, names);
      if (found) return found;
    }
  })()`);
}

function click(selector) {
  return waitFor(selector => {
    const element = document.querySelector(selector);
    element?.click();
    return Boolean(element);
  }, selector);
}

async function go(view) {
  await click(`nav a[href="#${view}"]`);
  await waitFor(selector => Boolean(document.querySelector(selector)), `nav a[href="#${view}"][aria-current]`);
}

async function type(text) {
  await go('look');
  await page.locator('input[type=search]').fill(text);
}

/** Loads a view anew, and returns the names in its rows. */
async function load(view, rows) {
  const { origin } = new URL(page.url());
  await page.goto('about:blank');
  await page.goto(`${origin}/#${view}`, { waitUntil: 'commit' });
  return waitFor((rows, names) => names(rows).length && names(rows), rows);
}

const verbs = {
  async visit({ text }) {
    await page.goto(text);
    await go('look');
  },
  async publish({ paths: [path] }) {
    await drop(page, [path]);
    await click(`[aria-label="Share: ${basename(path)}"]`);
    await waitFor((name, names) => names('.shared').includes(name), basename(path));
  },
  async unpublish({ text }) {
    await go('share');
    await click(`[aria-label="Stop sharing: ${takeLinkName(text)}"]`);
    await click('.shared [role=group] button.danger');
    await waitFor((name, names) => !names('.shared').includes(name), takeLinkName(text));
  },
  async get({ links }) {
    await type(links.join(' '));
    await page.keyboard.press('Enter');
    // The list may show only the newest downloads. Its tab counts all that are under way.
    const hasArrived = (wanted, names) => !document.querySelector('a[href="#downloads"] .count') && names('.row:has(.path)').some(name => wanted.includes(name));
    await waitFor(hasArrived, links.map(takeLinkName));
  },
  async search({ text }) {
    await type(text);
    return waitFor((word, names) => names('.list').some(name => name.includes(word)) && names('.list'), text);
  },
  browse: () => load('look', '.list'),
  list_own: () => load('share', '.shared'),
};

for await (const line of createInterface(process.stdin)) {
  const { verb, ...fields } = JSON.parse(line);
  try {
    console.log(JSON.stringify({ result: (await verbs[verb](fields)) ?? null }));
  } catch (error) {
    console.log(JSON.stringify({ error: error.stack }));
  }
}
await browser.close();
