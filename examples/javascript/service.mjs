import { pipeline } from 'node:stream/promises';
import { findNode } from 'neblo';

async function* shout(texts) {
  for await (const text of texts) yield text.toUpperCase();
}

const listener = await (await findNode()).listen('shout');
console.log(listener.address);
await listener.serve(stream => pipeline(stream.setEncoding('utf8'), shout, stream));
