// Tests what the shared cases leave out. `contract/check` runs it, with the data directory of a second node as argument.
// Its process must end by itself.

import assert from 'node:assert/strict';
import { randomBytes, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import http from 'node:http';
import net from 'node:net';
import { tmpdir } from 'node:os';
import { buffer, text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { test } from 'node:test';
import { promisify } from 'node:util';
import express from 'express';
import { findNode } from 'neblo';
import { WebSocket, WebSocketServer } from 'ws';

const node = await findNode();
const friend = await findNode({ dataDir: process.argv[2] });

async function connect(context) {
  const name = randomUUID();
  const listener = await node.listen(name);
  context.after(() => listener.close());
  for await (const event of friend.watchListeners(name)) {
    assert.deepEqual(event, { kind: 'added', address: listener.address });
    const connection = await friend.dial(event.address);
    context.after(() => connection.close());
    return { listener, connection };
  }
}

test('wrong input is refused, and no circle is guessed', async context => {
  await assert.rejects(findNode({ token: 'secret' }), { reason: 'invalid', isRetryable: false });
  await assert.rejects(findNode(process.argv[2]), /dataDir/);
  await assert.rejects(node.listen('secret', { unlistd: true }), /no option unlistd/);
  await assert.rejects(node.dial('nowhere'), { reason: 'invalid' });
  await assert.rejects(node.topic('long').post(Buffer.alloc(8193)), /8 KiB/);
  await assert.rejects(node.topic('later').postLater('nobody holds this'), { isRetryable: true });
  await assert.rejects(node.listen('aborted', { signal: AbortSignal.abort() }), { name: 'AbortError' });
  const folder = (process.env.XDG_DATA_HOME = mkdtempSync(`${tmpdir()}/neblo-`));
  context.after(() => rmSync(folder, { recursive: true }));
  delete process.env.NEBLO_DATA_DIR;
  await assert.rejects(findNode(), error => error.isRetryable && error.cause.code === 'ENOENT');
  symlinkSync(process.argv[2], `${folder}/neblo`);
  await findNode();
  symlinkSync(process.argv[2], `${folder}/neblo-other`);
  await assert.rejects(findNode(), /several circles/);
});

test('a receipt that crosses an abort goes to the next call', async context => {
  const dataDir = mkdtempSync(`${tmpdir()}/neblo-`);
  const mock = net.createServer({ allowHalfOpen: true }).listen(`${dataDir}/neblo.sock`);
  context.after(() => mock.close(() => rmSync(dataDir, { recursive: true })));
  const take = async () => {
    const [socket] = await once(mock, 'connection');
    await once(socket, 'data');
    return socket;
  };
  const answer = (socket, id) => socket.end(`HTTP/1.1 200 OK\r\n\r\n${JSON.stringify({ id })}`);
  void take().then(answer);
  const topic = (await findNode({ dataDir })).topic('name');
  for (const wasAnswered of [true, false]) {
    const aborting = new AbortController();
    const posting = assert.rejects(topic.post('once', aborting), { name: 'AbortError' });
    const socket = await take();
    aborting.abort();
    await posting;
    if (wasAnswered) {
      answer(socket, 'first');
      assert.equal((await topic.post('once')).id, 'first');
    } else {
      socket.destroy();
    }
    void take().then(socket => answer(socket, 'second'));
    assert.equal((await topic.post('once')).id, 'second');
  }
});

test('events end while a call waits for one', async () => {
  const states = node.states();
  while ((await states.next()).value.kind !== 'ready');
  const waiting = states.next();
  await states.return();
  assert.equal((await waiting).done, true);
});

test('a handler reads to the end, and then answers or fails aloud', async context => {
  const { listener, connection } = await connect(context);
  const serving = listener.serve(async stream => stream.write(JSON.parse(await text(stream))));
  assert.equal(await text((await connection.openStream()).end('"sound"')), 'sound');
  const warning = once(process, 'warning');
  await assert.rejects(text((await connection.openStream()).end('broken')), { code: 'ECONNRESET' });
  assert((await warning)[0].cause instanceof SyntaxError);
  listener.close();
  await serving;
});

test('a handler that returns no promise keeps its stream', async context => {
  const { listener, connection } = await connect(context);
  void listener.serve(stream => stream.pipe(stream));
  assert.equal(await text((await connection.openStream()).end('echo')), 'echo');
});

test('closing a server lets its requests finish, and reports no error', async context => {
  const { listener, connection } = await connect(context);
  const server = listener.serveHttp();
  const request = http.get('http://service.localhost/', { agent: connection.createAgent() });
  const [, response] = await once(server, 'request');
  let isClosed = false;
  const closing = promisify(server.close.bind(server))().then(() => (isClosed = true));
  await assert.rejects(listener.ready(), { reason: 'ended' });
  response.write('first ');
  const [answer] = await once(request, 'response');
  assert.equal(isClosed, false);
  response.end('last');
  assert.equal(await text(answer), 'first last');
  await closing;
});

test('an unfinished message warns its sender, and fails each kind of reader after its last byte', async context => {
  const { listener, connection } = await connect(context);
  const streams = [];
  while (streams.length < 3) {
    (await connection.openStream()).write('half');
    streams.push(await listener.acceptStream());
  }
  const [[warning]] = await Promise.all([once(process, 'warning'), connection.close()]);
  assert.match(warning.message, /unfinished/);
  let read = '';
  const iterate = async chunks => {
    for await (const chunk of chunks) read += chunk;
  };
  await assert.rejects(pipeline(streams[0], iterate), { code: 'ECONNRESET' });
  await once(
    streams[1].on('data', chunk => (read += chunk)),
    'error',
  );
  await once(
    streams[2].on('readable', () => streams[2].read(100)),
    'error',
  );
  assert.equal(read, 'halfhalf');
});

test('an answer that nobody reads holds up neither the closing nor the process', async context => {
  const { listener, connection } = await connect(context);
  const near = (await connection.openStream()).end();
  (await listener.acceptStream()).end('unread').resume();
  await once(near, 'readable');
  assert.deepEqual([connection.isClosed(), await connection.isResuming()], [false, false]);
  await connection.close();
  assert(connection.isClosed());
});

test('a connection tells its bytes and its round trip', async context => {
  const { listener, connection } = await connect(context);
  (await connection.openStream()).end(Buffer.alloc(500_000)).resume();
  await once((await listener.acceptStream()).end().resume(), 'end');
  const { sentBytes, receivedBytes, rtt } = await connection.stats();
  assert(sentBytes >= 500_000 && sentBytes < 510_000 && receivedBytes < 100);
  assert(rtt > 0 && rtt < 60_000);
});

test('an app sees a placeholder for each address', async context => {
  const { listener, connection } = await connect(context);
  const app = express().set('trust proxy', 'loopback');
  listener.serveHttp(app.get('/', (request, response) => response.json([request.ip, request.socket.address()])));
  const options = { agent: connection.createAgent(), headers: { 'x-forwarded-for': '127.0.0.1' } };
  const [response] = await once(http.get('http://service.localhost/', options), 'response');
  assert.deepEqual(JSON.parse(await text(response)), ['192.0.2.1', { address: '192.0.2.2', family: 'IPv4', port: 80 }]);
});

test("the node's agent carries large bodies and WebSockets", async context => {
  const { listener } = await connect(context);
  const server = listener.serveHttp((request, response) => request.pipe(response));
  new WebSocketServer({ server }).on('connection', socket => socket.on('message', data => socket.send(data)));
  const agent = friend.createAgent(listener.address);
  const content = randomBytes(3_000_000);
  const request = http.request('http://service.localhost/', { agent, method: 'PUT', timeout: 120_000 });
  assert(content.equals(await buffer((await once(request.end(content), 'response'))[0])));
  const socket = new WebSocket('ws://service.localhost/', { agent });
  await once(socket, 'open');
  // This releases the connection, which an open stream must outlive.
  agent.destroy();
  socket.send('hello');
  assert.equal(String((await once(socket, 'message'))[0]), 'hello');
  socket.close(1000);
  assert.equal((await once(socket, 'close'))[0], 1000);
});

test('http, Express and ws take the streams, and no answer has the time', async context => {
  const { listener, connection } = await connect(context);
  const server = listener.serveHttp(express().put('/', (request, response) => request.pipe(response)));
  new WebSocketServer({ server }).on('connection', socket => socket.on('message', data => socket.send(data)));
  const agent = connection.createAgent();
  const content = randomBytes(3_000_000);
  const request = http.request('http://service.localhost/', { agent, method: 'PUT', timeout: 120_000 });
  const [response] = await once(request.end(content), 'response');
  assert(content.equals(await buffer(response)));
  assert.equal(response.headers.date, undefined);
  assert.equal(server.address(), null);

  for (const head of ['GET / HTTP/1.1', 'GET / HTTP/1.1\r\nHost: a\r\nExpect: more', 'nonsense']) {
    const stream = (await connection.openStream()).on('error', () => {});
    stream.write(`${head}\r\n\r\n`);
    const answer = String(await once(stream, 'data'));
    assert.match(answer, /^HTTP\/1.1 4/);
    assert.doesNotMatch(answer, /date/i);
    stream.destroy();
  }

  const socket = new WebSocket('ws://service.localhost/', { agent });
  await once(socket, 'open');
  socket.send('hello');
  assert.equal(String((await once(socket, 'message'))[0]), 'hello');
  socket.close(1000);
  assert.equal((await once(socket, 'close'))[0], 1000);
  await once(server.close(), 'close');
  await assert.rejects(listener.ready(), { reason: 'ended' });
});
