// Starts Chromium, and uses a page as people do: by the words on it.

import { chromium } from 'playwright-core';
import { DEADLINE } from './nodes.js';

const args = ['--disable-gpu', '--disable-quic', '--host-resolver-rules=MAP evil.test 127.0.0.1'];
export const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
/** Errors of scripts, things that the policy has blocked, and texts for a terminal. */
export const faults = [];

/** Runs in each page. No text may name an option or the number of a system's error. */
function watchTexts() {
  const check = ({ textContent: text }) => /os error|[ `]--[a-z]| -o\b/.test(text) && console.error(`For a terminal: ${text}`);
  const observer = new MutationObserver(changes => changes.forEach(change => (change.type === 'characterData' ? [change.target] : change.addedNodes).forEach(check)));
  observer.observe(document, { subtree: true, childList: true, characterData: true });
}

/** Opens an address in a browser that has seen nothing before. */
export async function visit(address, options) {
  const context = await browser.newContext({ permissions: ['clipboard-read', 'clipboard-write'], ...options });
  context.setDefaultTimeout(DEADLINE);
  await context.addInitScript(watchTexts);
  const page = await context.newPage();
  page.on('pageerror', error => faults.push(error.stack));
  page.on('console', message => /Content Security Policy|Trusted|^For a terminal/.test(message.text()) && faults.push(message.text()));
  await page.goto(address);
  return page;
}

/** Opens the page of a node, at one of its views. */
export async function openPage(node, view) {
  const page = await visit(await node.run('open', '--print'));
  if (view) await go(page, view);
  return page;
}

/** Saves a picture of the page, if SCREENSHOTS names a folder. */
export async function takeScreenshot(page, name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` });
}

export const see = (where, text) => where.getByText(text).first().waitFor();
export const click = (where, name) => where.getByRole('button', { name }).first().click();
export const go = (page, name) => page.getByRole('navigation').getByRole('link', { name }).click();
export const findRow = (page, name) => page.getByRole('listitem').filter({ has: page.getByTitle(name, { exact: true }) }).last();
export const readClipboard = page => page.evaluate(() => navigator.clipboard.readText());

export async function drop(page, files) {
  const [mouse, data] = [await page.context().newCDPSession(page), { items: [], files, dragOperationsMask: 1 }];
  for (const type of ['dragEnter', 'dragOver', 'drop']) await mouse.send('Input.dispatchDragEvent', { type, x: 300, y: 300, data });
}

/** Checks a condition in the page again and again. The page's policy forbids the usual way. */
export async function waitInPage(page, check, argument) {
  for (const end = Date.now() + DEADLINE; Date.now() < end; await new Promise(resume => setTimeout(resume, 20))) {
    if (await page.evaluate(check, argument)) return;
  }
  throw new Error(`waited in vain for ${check}`);
}
