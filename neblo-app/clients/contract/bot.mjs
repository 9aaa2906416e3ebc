// Keeps one agent. For each line of its input, it prints the status of a request, or the failure.

import { once } from 'node:events';
import http from 'node:http';
import { createInterface } from 'node:readline';
import { findNode } from 'neblo';

const agent = (await findNode()).createAgent(process.argv[2], { pause: 'all-traffic' });
createInterface(process.stdin).on('line', async () => {
  const request = http.get('http://service.localhost/', { agent, signal: AbortSignal.timeout(5000) });
  console.log(await once(request, 'response').then(([response]) => response.resume().statusCode, String));
});
