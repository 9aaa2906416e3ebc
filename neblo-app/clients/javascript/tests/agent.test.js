// Tests `Node.createAgent` against a mock of the node. `contract/test_restarts.py` restarts real nodes under it.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { on, once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import http from 'node:http';
import { tmpdir } from 'node:os';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { findNode } from 'neblo';

const URL = 'http://service.localhost/';
const ENDED = { error: { reason: 'ended', message: 'the connection has ended' } };
const OFF = { error: { reason: 'not_found', message: 'the service is off', retryable: true } };
const ABORT = Buffer.of(2, 0, 0, 0);

/** The test gives each answer, and must take the calls in their order. */
async function startMock(context) {
  const dataDir = mkdtempSync(`${tmpdir()}/neblo-`);
  const server = http.createServer().listen(`${dataDir}/neblo.sock`);
  const calls = on(server, 'request');
  context.after(() => server.close(() => rmSync(dataDir, { recursive: true })).closeAllConnections());
  const take = async path => {
    const [request, response] = (await calls.next()).value;
    assert.equal(request.url, `/v1/${path}`);
    return {
      socket: request.socket,
      closed: once(response, 'close'),
      fields: request.method === 'POST' ? await json(request) : undefined,
      send: event => response.write(`${JSON.stringify(event)}\n`),
      answer: (body, status = 200) => response.writeHead(status).end(JSON.stringify(body)),
    };
  };
  const acceptDial = async id => {
    const lease = await take('dial');
    lease.send({ event: 'connected', id });
    return lease;
  };
  const receiveRequest = async id => {
    const { socket, fields } = await take('streams/open');
    assert.deepEqual(fields, { id });
    // The mock's HTTP parser must not see the frames.
    const receiving = once(socket.removeAllListeners('data'), 'data');
    socket.write('HTTP/1.1 101 Mock\r\nconnection: upgrade\r\nupgrade: neblo-stream\r\n\r\n');
    await receiving;
    return socket;
  };
  const answerRequest = async id => {
    const answer = Buffer.from('HTTP/1.1 204 No Content\r\n\r\n');
    (await receiveRequest(id)).write(Buffer.concat([Buffer.of(0, 0, 0, answer.length), answer]));
  };
  const [node] = await Promise.all([findNode({ dataDir }), take('framework').then(call => call.answer({}))]);
  const agent = node.createAgent('address', { pause: 'all-traffic', resumeTimeoutMs: 2000 });
  const get = options =>
    once(
      http.get(URL, { agent, ...options }, response => response.resume()),
      'close',
    );
  const connect = async () => {
    const getting = get();
    const lease = await acceptDial('first');
    await Promise.all([answerRequest('first'), getting]);
    return lease;
  };
  return { dataDir, node, agent, take, acceptDial, receiveRequest, answerRequest, get, connect };
}

test('a request for a proxy does not leave', async context => {
  const { get, connect } = await startMock(context);
  for (const options of [{ headers: { 'Proxy-Authorization': 'Basic YW5uOnNlY3JldA==' } }, { path: URL }]) {
    assert.throws(() => get(options), { name: 'NebloError', message: /proxy: false/ });
  }
  await connect();
});

test('requests share one dial, and later ones its connection', async context => {
  const { node, agent, take, acceptDial, answerRequest, get } = await startMock(context);
  assert.throws(() => node.createAgent('address', { paus: 'all-traffic' }), /no option paus/);
  const gettings = [get(), get(), get()];
  const lease = await acceptDial('first');
  assert.deepEqual([lease.fields.pause, lease.fields.resume_timeout_ms], ['all-traffic', 2000]);
  await Promise.all([...gettings, ...gettings.map(() => answerRequest('first'))]);
  const getting = get();
  (await take('resuming')).answer(false);
  await Promise.all([answerRequest('first'), getting]);
  agent.destroy();
  await lease.closed;
});

test('requests share a failed dial and its reason', async context => {
  const { take, get, connect } = await startMock(context);
  const failures = [get(), get(), get()].map(getting => assert.rejects(getting, { reason: 'not_found' }));
  (await take('dial')).answer(OFF, 404);
  await Promise.all(failures);
  await connect();
});

test('time limits and signals cover a dial, which outlives them', async context => {
  const { agent, take, get, connect } = await startMock(context);
  const request = http.get(URL, { agent, timeout: 10 });
  await once(request, 'timeout');
  await once(request.destroy(), 'error');
  (await take('dial')).answer(OFF, 404);
  assert.match((await once(process, 'warning'))[0].message, /the service is off/);
  await assert.rejects(get({ signal: AbortSignal.timeout(10) }), { name: 'AbortError' });
  await connect();
});

for (const loss of ['no path', 'unknown to the node', 'ended after the check']) {
  test(`a lost connection fails no request: ${loss}`, async context => {
    const { take, acceptDial, answerRequest, get, connect } = await startMock(context);
    const lease = await connect();
    const getting = get();
    const check = await take('resuming');
    if (loss === 'unknown to the node') check.answer(ENDED, 410);
    else check.answer(loss === 'no path');
    if (loss === 'ended after the check') (await take('streams/open')).answer(ENDED, 410);
    await acceptDial('second');
    await Promise.all([answerRequest('second'), getting, lease.closed]);
  });
}

test('a request that may have arrived is not repeated', async context => {
  const { acceptDial, receiveRequest, get } = await startMock(context);
  const failure = assert.rejects(get(), { code: 'ECONNRESET' });
  const lease = await acceptDial('first');
  const stream = await receiveRequest('first');
  lease.send({ event: 'broken' });
  stream.write(ABORT);
  await failure;
});

test('an idle connection is released', async context => {
  const { connect } = await startMock(context);
  context.mock.timers.enable({ apis: ['setTimeout'] });
  const lease = await connect();
  context.mock.timers.tick(120_000);
  await lease.closed;
});

test('destroying the agent ends a dial', async context => {
  const { agent, take, get } = await startMock(context);
  const failure = assert.rejects(get());
  const lease = await take('dial');
  agent.destroy();
  await Promise.all([failure, lease.closed]);
});

test('neither a connection nor a dial keeps a program running', async context => {
  const { dataDir, take, acceptDial, answerRequest } = await startMock(context);
  const program = `
    import http from 'node:http';
    import { findNode } from 'neblo';
    const node = await findNode({ dataDir: process.argv[1] });
    http.get('${URL}', { agent: node.createAgent('on') }, response => {
      response.resume();
      const request = http.get('${URL}', { agent: node.createAgent('off') }).on('error', () => {});
      process.stdin.resume().on('end', () => request.destroy());
    });`;
  const options = { cwd: import.meta.dirname, stdio: ['pipe', 'inherit', 'inherit'] };
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program, dataDir], options);
  const exit = once(child, 'exit');
  (await take('framework')).answer({});
  await acceptDial('first');
  await answerRequest('first');
  await take('dial');
  child.stdin.end();
  assert.deepEqual(await exit, [0, null]);
});
