/** Finds the node that runs on this computer. */

import { randomUUID } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import type { NetConnectOpts } from 'node:net';
import { homedir } from 'node:os';
import { isAbsolute, join, resolve } from 'node:path';

import { NebloError } from './errors.js';

/** The node counts all calls with this id as those of one program. */
const PROGRAM_ID = randomUUID();

export interface Endpoint {
  address: NetConnectOpts;
  header: [string, string];
  offMessage: string;
}

export function findEndpoint(dataDir?: string, token?: string): Endpoint {
  if (dataDir === undefined && token === undefined) {
    dataDir = process.env.NEBLO_DATA_DIR;
    token = process.env.NEBLO_TOKEN;
  }
  if (token !== undefined) return readToken(token.trim());
  if (process.platform === 'win32') {
    throw new NebloError('invalid', 'on Windows, this program needs a token: run `neblo grant`, and set NEBLO_TOKEN');
  }
  dataDir ??= findOnlyNode();
  const advice = 'start yours with `neblo up`, found a circle with `neblo new NAME`, or try `neblo demo --circle`';
  return {
    address: { path: resolve(dataDir, 'neblo.sock') },
    header: ['neblo-program', PROGRAM_ID],
    offMessage: `no NEBLO node runs in ${dataDir}: ${advice}`,
  };
}

function readToken(token: string): Endpoint {
  const port = Number(/^neblo-token:(\d{1,5}):[0-9A-Za-z]+$/.exec(token)?.[1]);
  if (!port || port > 0xffff) {
    throw new NebloError('invalid', 'this is no token: copy all that `neblo grant` has printed');
  }
  return {
    address: { host: '127.0.0.1', port, noDelay: true },
    header: ['authorization', `Bearer ${token}`],
    offMessage: `no NEBLO node has port ${port}: it is off, or all tokens were taken back`,
  };
}

/** Returns the folder of the user's only circle. Among several, a guess could send a post to the wrong people. */
function findOnlyNode(): string {
  const named = process.env.XDG_DATA_HOME ?? '';
  const folder = isAbsolute(named) ? named : join(homedir(), '.local', 'share');
  const names = existsSync(folder) ? readdirSync(folder).filter(name => /^neblo($|-)/.test(name)) : [];
  const used = names.map(name => join(folder, name)).filter(path => existsSync(join(path, 'identity')));
  if (used.length > 1) {
    throw new NebloError('invalid', `you are in several circles: set NEBLO_DATA_DIR to one of ${used.join(', ')}`);
  }
  return used[0] ?? join(folder, 'neblo');
}
