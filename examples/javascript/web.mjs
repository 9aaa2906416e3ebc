import express from 'express';
import { findNode } from 'neblo';

// Otherwise, Express names itself, and its error pages show the paths of your files.
const app = express().disable('x-powered-by').set('env', 'production');
app.get('/', (request, response) => response.json({ hello: 'friend' }));

const listener = await (await findNode()).listen('web');
console.log(listener.address);
listener.serveHttp(app);
