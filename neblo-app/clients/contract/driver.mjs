// Makes the calls that the cases and the benchmark send it. The README has the commands.

import assert from 'node:assert/strict';
import { setMaxListeners } from 'node:events';
import { createInterface } from 'node:readline';
import { findNode } from 'neblo';

const BLOCK = 1 << 16;
const PERIOD = 251;
const PATTERN = Buffer.from(Array.from({ length: 4 * BLOCK }, (_, at) => at % PERIOD));
const ERRORS = { ECONNRESET: 'ConnectionReset', EPIPE: 'BrokenPipe', [DOMException.TIMEOUT_ERR]: 'Timeout' };

const node = await findNode();
let listener, connection, stream, posts, sent, received;
let wake = () => {};

function hold(next) {
  stream = next;
  sent = received = 0;
  for (const event of ['readable', 'end', 'drain', 'error']) stream.on(event, () => wake());
}

function waitForStream(signal) {
  if (stream.errored) throw stream.errored;
  signal.throwIfAborted();
  return new Promise(resolve => (wake = resolve));
}

async function write({ size = Infinity, signal }) {
  for (const goal = sent + size; sent < goal;) {
    const block = PATTERN.subarray(sent % PERIOD).subarray(0, Math.min(BLOCK, goal - sent));
    stream.write(block);
    sent += block.length;
    while (stream.writableNeedDrain || stream.errored) await waitForStream(signal);
  }
}

async function read({ size = Infinity, signal }) {
  for (const goal = received + size; received < goal && !stream.readableEnded;) {
    const block = stream.read();
    if (block) {
      assert(block.equals(PATTERN.subarray(received % PERIOD).subarray(0, block.length)));
      received += block.length;
    } else {
      await waitForStream(signal);
    }
  }
}

const verbs = {
  listen: async ({ name, signal }) => (listener = await node.listen(name, { signal })).address,
  ready: options => listener.ready(options),
  dial: async ({ name, signal }) => void (connection = await node.dial(name, { signal })),
  accept: async options => void (connection = await listener.accept(options)),
  close: options => connection.close(options),
  wait_until_closed: options => connection.waitUntilClosed(options),
  open_stream: options => connection.openStream(options).then(hold),
  accept_stream: options => connection.acceptStream(options).then(hold),
  write,
  read,
  count: () => ({ sent, received }),
  end: () => void stream.end(),
  reset: () => void stream.destroy(),
  drop: () => stream.destroySoon(),
  post: async ({ name, text, signal }) => (await node.topic(name).post(text, { signal })).withdrawalToken,
  async post_many({ name, size, signal }) {
    setMaxListeners(size + 1, signal);
    await Promise.all(Array.from({ length: size }, (_, number) => node.topic(name).post(`${number}`, { signal })));
  },
  withdraw: ({ name, text, signal }) => node.topic(name).withdraw(text, { signal }),
  list_posts: async ({ name, signal }) => (await node.topic(name).listPosts({ signal })).map(post => `${post.payload}`),
  read_topic: ({ name }) => void (posts = node.topic(name).read()),
  async next_post(options) {
    for (;;) {
      const { value } = await posts.next(options);
      if (value.kind === 'posted') return String(value.payload);
    }
  },
  async request({ size, text, signal }) {
    for (let made = 0; made < size; made++) {
      if (text === 'new') {
        stream.destroySoon();
        hold(await connection.openStream());
      }
      await write({ size: 100, signal });
      await read({ size: 100, signal });
    }
  },
};

for await (const line of createInterface(process.stdin)) {
  const { verb, seconds, ...options } = JSON.parse(line);
  const signal = AbortSignal.timeout(seconds * 1000);
  signal.addEventListener('abort', () => wake());
  try {
    console.log(JSON.stringify({ result: (await verbs[verb]({ ...options, signal })) ?? null }));
  } catch (error) {
    const reason = error.reason?.replace(/(?:^|_)(.)/g, (_, letter) => letter.toUpperCase());
    console.log(JSON.stringify({ error: reason ?? ERRORS[error.code] ?? error.stack }));
  }
}
