// Sends a text to a service, and prints the answer. It needs only Node's standard library, and NEBLO_TOKEN or NEBLO_DATA_DIR.
//
//     node call.mjs ADDRESS TEXT

import { once } from 'node:events';
import http from 'node:http';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';

const [DATA, END, ABORT] = [0, 1, 2];
const MAX_ANSWER = 65536;
const { NEBLO_TOKEN: token, NEBLO_DATA_DIR: dataDir } = process.env;
const [address, text] = process.argv.slice(2);
if (!text || !(token || dataDir)) throw new Error('set NEBLO_TOKEN or NEBLO_DATA_DIR, and run: node call.mjs ADDRESS TEXT');

const node = token
  ? { host: '127.0.0.1', port: token.split(':')[1], headers: { authorization: `Bearer ${token}` } }
  : { socketPath: `${dataDir}/neblo.sock`, headers: { 'neblo-program': `call ${process.pid}` } };

/** Returns the node's response, or the socket if that has become a stream. */
async function post(path, body, more = {}) {
  const headers = { ...node.headers, 'content-type': 'application/json', ...more };
  const request = http.request({ ...node, method: 'POST', path, headers }).end(JSON.stringify(body));
  const [response, socket, firstBytes] = await Promise.race([once(request, 'response'), once(request, 'upgrade')]);
  if (response.statusCode >= 400) throw new Error((await json(response)).error.message);
  socket?.unshift(firstBytes);
  return socket ?? response;
}

function encodeFrame(kind, data = Buffer.alloc(0)) {
  const header = Buffer.from([kind, 0, 0, 0]);
  header.writeUIntBE(data.length, 1, 3);
  return Buffer.concat([header, data]);
}

/** Only the frame END completes an answer. A socket that closes without it has broken. */
async function readAnswer(socket) {
  let answer = Buffer.alloc(0);
  let unread = Buffer.alloc(0);
  for await (const chunk of socket) {
    unread = Buffer.concat([unread, chunk]);
    while (unread.length >= 4 && unread.length >= 4 + unread.readUIntBE(1, 3)) {
      if (unread[0] === END) return answer;
      if (unread[0] === ABORT) throw new Error('the stream broke');
      const next = 4 + unread.readUIntBE(1, 3);
      answer = Buffer.concat([answer, unread.subarray(4, next)]);
      unread = unread.subarray(next);
      if (answer.length > MAX_ANSWER) throw new Error('the answer is too long');
    }
  }
  throw new Error('the node has stopped');
}

// The connection lasts while this response is open.
const connection = await post('/v1/dial', { address });
const { id } = JSON.parse((await once(createInterface(connection), 'line'))[0]);

const stream = await post('/v1/streams/open', { id }, { connection: 'upgrade', upgrade: 'neblo-stream' });
stream.write(Buffer.concat([encodeFrame(DATA, Buffer.from(text)), encodeFrame(END)]));
console.log('%O', String(await readAnswer(stream)));

await json(await post('/v1/close', { id }));
connection.destroy();
