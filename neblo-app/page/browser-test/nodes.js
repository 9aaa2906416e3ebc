// Runs nodes as a user does. Each has a home folder of its own, with a desktop and a service manager that only note what they are asked.

import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

/** Time for anything. A busy machine may need much of it. */
export const DEADLINE = Number(process.env.DEADLINE ?? 90_000);

/** Stands in for Chromium: it uses its profile, and saves the page that it gets through its proxy. */
const BROWSER = `#!/bin/sh
[ "$1" = --version ] && exec echo Chromium
for page; do :; done
url=$(grep -o 'http://[^"]*' "$page")
touch "\${1#*=}/Default/History"
exec curl -qs --socks5-hostname "\${2#*//}" "$url" -o "$HOME/visited"
`;

const children = [];
process.on('exit', () => children.forEach(child => child.kill('SIGKILL')));

export async function waitUntil(what, check) {
  for (const end = Date.now() + DEADLINE; Date.now() < end; await sleep(100)) {
    const found = await check();
    if (found) return found;
  }
  throw new Error(`waited in vain until ${what}`);
}

export class Node {
  log = '';
  program = process.env.NEBLO;

  constructor(home, settings = '', listen = '/ip4/127.0.0.1/tcp/0') {
    this.home = home;
    this.write('data/neblo.toml', `network = "our-photos"\njoin_cost = 3\nlisten = ["${listen}"]\n${settings}`);
    for (const name of ['xdg-open', 'systemctl', 'loginctl']) {
      fs.chmodSync(this.write(`bin/${name}`, '#!/bin/sh\nprintf "%s\\n" "$*" >>"$HOME/shown"\n'), 0o755);
    }
    fs.chmodSync(this.write('bin/systemd-run', '#!/bin/sh\necho "$*" >>"$HOME/units"\nwhile [ "${1#-}" != "$1" ]; do shift; done\nexec "$@"\n'), 0o755);
    this.write('shown', '');
    this.env = { HOME: home, NEBLO_DATA_DIR: `${home}/data`, NEBLO_BROWSER: `${home}/browser`, TMPDIR: home, PATH: `${home}/bin:${process.env.PATH}` };
  }

  installBrowser() {
    this.write('visited', '');
    fs.chmodSync(this.write('browser', BROWSER), 0o755);
  }

  /** Lets the program choose the data directories, as it does for people. */
  useDefaultDirectory() {
    delete this.env.NEBLO_DATA_DIR;
    return this;
  }

  /** Starts the node. It joins through `first`, if there is one. */
  start(first) {
    return this.launch('up', '--open', ...(first ? ['--bootstrap', first.address] : []));
  }

  /** Runs a command that becomes the node, and returns once that listens. */
  async launch(...args) {
    this.process = spawn(this.program, [...args, '--json'], { env: this.env });
    children.push(this.process);
    this.process.stderr.on('data', text => (this.log += text));
    for await (const line of createInterface(this.process.stdout)) {
      this.address = JSON.parse(line).bootstrap[0];
      return this;
    }
    throw new Error(`the node did not start: ${this.log}`);
  }

  async stop() {
    if (this.process?.exitCode === null && this.process.kill()) await once(this.process, 'exit');
  }

  /** Runs a command, and returns its output. */
  async run(...args) {
    return (await promisify(execFile)(process.env.NEBLO, args, { env: this.env, cwd: this.home, timeout: 3 * DEADLINE })).stdout.trim();
  }

  /** Starts a command that goes on, and returns its first line. */
  async readFirstLine(...args) {
    const command = spawn(this.program, args, { env: this.env, stdio: ['ignore', 'pipe', 'ignore'] });
    command.unref();
    children.push(command);
    const [line] = await once(createInterface(command.stdout), 'line');
    command.stdout.destroy();
    return line;
  }

  /** Runs a command, and returns its lines of JSON. */
  async ask(...args) {
    return (await this.run(...args, '--json')).split('\n').filter(Boolean).map(line => JSON.parse(line));
  }

  /** Posts an empty request to the node's socket. */
  async call(path) {
    const [response] = await once(http.request({ socketPath: `${this.home}/data/neblo.sock`, method: 'POST', path }).end(), 'response');
    if (response.resume().statusCode !== 200) throw new Error(`${path} answers ${response.statusCode}`);
  }

  async waitReady() {
    await waitUntil('a node is ready', async () => JSON.parse(await this.run('status', '--json')).ready);
  }

  /** Writes a file in the home folder, and returns its path. */
  write(name, content) {
    const file = path.join(this.home, name);
    fs.mkdirSync(path.dirname(file), { recursive: true });
    fs.writeFileSync(file, content);
    return file;
  }

  read(name) {
    return fs.readFileSync(path.join(this.home, name));
  }

  /** Waits until the desktop was asked to show something that ends like this. Returns all of its arguments. */
  waitShown(end) {
    return waitUntil(`${end} is shown`, () => String(this.read('shown')).split('\n').find(line => line.endsWith(end)));
  }
}
