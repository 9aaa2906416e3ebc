// Starts a circle of friends for a file of tests, and ends all of it after the last test.

import assert from 'node:assert/strict';
import fs from 'node:fs';
import os from 'node:os';
import { after } from 'node:test';
import { browser, faults } from './browser.js';
import { Node } from './nodes.js';

/** Each node has a port of its own, so that its friends find it after a restart. */
const FIRST_PORT = 24_100;

const folder = fs.mkdtempSync(`${os.tmpdir()}/neblo-page-`);
const nodes = [];

after(async () => {
  await browser.close();
  await Promise.all(nodes.map(node => node.stop()));
  fs.rmSync(folder, { recursive: true });
  assert.deepEqual(faults, []);
});

/** Prepares a computer whose node has never run. */
export function addComputer(name, settings) {
  const node = new Node(`${folder}/${name}`, settings, `/ip4/127.0.0.1/tcp/${FIRST_PORT + nodes.length}`);
  node.name = name;
  nodes.push(node);
  return node;
}

/** The first computer founds the circle, and invites the others by their names. `node.launch('up')` starts one again. */
export async function startCircle(founder, ...friends) {
  await founder.run('new', 'our-photos', '--no-code');
  await founder.run('stop');
  await founder.launch('up');
  for (const friend of friends) await friend.launch('join', await founder.run('invite', '--for', friend.name));
  if (friends.length >= 3) await Promise.all([founder, ...friends].map(node => node.waitReady()));
  return [founder, ...friends];
}
