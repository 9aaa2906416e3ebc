// A page that does only what a browser cannot avoid. The benchmark's driver times each action here too.
// An action sends one request, and draws plain rows. A drop first sends its files. The server only discards them.

import { once } from 'node:events';
import { createServer } from 'node:http';

/** Runs in the page. */
function start() {
  const [BATCH_FILES, LONG_FILE, AT_ONCE] = [250, 1 << 20, 3];
  const send = async body => (await fetch('/', { method: 'POST', body })).text();

  async function answer(rows) {
    await send('');
    document.querySelector('ul').innerHTML = '<li>A name <button>Get</button></li>'.repeat(rows);
  }

  async function listFiles(dropped) {
    const handle = await dropped;
    return handle.kind === 'file' ? [handle] : Array.fromAsync(handle.values());
  }

  /** Chromium sends a long file fastest from the disk, and short ones together from memory. */
  async function* openBodies(handles) {
    while (handles.length) {
      const files = await Promise.all(handles.splice(0, BATCH_FILES).map(handle => handle.getFile()));
      yield* files[0].size > LONG_FILE ? files : [new Blob(files).arrayBuffer()];
    }
  }

  async function upload(dropped) {
    const bodies = openBodies((await Promise.all(dropped.map(listFiles))).flat());
    const sendAll = async () => {
      for await (const body of bodies) await send(body);
    };
    await Promise.all(Array.from({ length: AT_ONCE }, sendAll));
    await answer(1);
  }

  addEventListener('click', event => answer(Number(event.target.value)));
  addEventListener('dragover', event => event.preventDefault());
  addEventListener('drop', event => {
    event.preventDefault();
    upload([...event.dataTransfer.items].map(item => item.getAsFileSystemHandle()));
  });
  answer(100);
}

const PAGE = `<!doctype html><button value=1>One</button><button value=100>A list</button><ul></ul><script>(${start})()</script>`;

const server = createServer(async (request, response) => {
  await once(request.resume(), 'end');
  response.setHeader('content-type', 'text/html').end(request.method === 'GET' ? PAGE : '');
});
await once(server.listen(0, '127.0.0.1').unref(), 'listening');

export const PLAIN_PAGE = `http://127.0.0.1:${server.address().port}/`;
