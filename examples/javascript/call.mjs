import { text } from 'node:stream/consumers';
import { findNode } from 'neblo';

const [address, message = 'hello'] = process.argv.slice(2);
const connection = await (await findNode()).dial(address);
const stream = await connection.openStream();
stream.end(message);
console.log('%O', await text(stream));
await connection.close();
