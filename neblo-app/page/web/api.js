// Calls the node. The commands use the same calls.

const KEY = 'neblo-key';
/** The secret of this browser's session. It is never sent. */
const SECRET = 'neblo-secret';

// Another user's page may once have run at this address, and may still be open. It can read all storage, so these two stay in memory.
const pass = document.querySelector('meta[name=pass]').content;
let key = '';
/** Names the run of the node for which the key holds. */
export let run = null;
document.querySelector('meta[name=pass]').remove();

/** A failure with a cause and a next step. `code` is the node's, or `locked` without a session. */
export class Problem extends Error {
  constructor({ code, message, next }) {
    super(message);
    Object.assign(this, { code, next });
  }
}

/** Trades the token in the address for a session. */
export async function enter() {
  const token = new URLSearchParams(location.hash.slice(1)).get('token');
  if (token) history.replaceState(null, '', '/');
  // If the token is used up, this browser may have its session already.
  const session = token && (await post('/session', { token }).catch(() => null));
  if (session) localStorage.setItem(SECRET, session.secret);
  await renewKey().catch(() => {});
}

/** Derives the key for this run of the node. Returns whether it differs from the one that was refused. */
async function renewKey(refused) {
  const [secret, encode] = [localStorage.getItem(SECRET), text => new TextEncoder().encode(text)];
  if (!secret) return false;
  ({ run } = await (await fetch('/session', { credentials: 'omit' }).catch(explain)).json());
  const signer = await crypto.subtle.importKey('raw', encode(secret), { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
  key = [...new Uint8Array(await crypto.subtle.sign('HMAC', signer, encode(run + pass)))].map(byte => byte.toString(16).padStart(2, '0')).join('');
  return key !== refused;
}

export const get = async path => (await send('GET', path)).json();
export const post = async (path, request) => (await send('POST', path, JSON.stringify(request))).json();
export const put = (path, file, signal) => send('PUT', path, file, signal);

/** Sends pairs of a name and a file as a form. Chromium reads thousands of small files in half the time in one `Blob` as in a `FormData`.
 * Each name must be URL-encoded. */
export async function postFiles(path, files, signal) {
  const boundary = crypto.randomUUID();
  const parts = files.flatMap(([name, file]) => [`\r\n--${boundary}\r\nContent-Disposition: form-data; name="${name}"\r\n\r\n`, file]);
  const form = new Blob([...parts, `\r\n--${boundary}--\r\n`]);
  return send('POST', path, await form.arrayBuffer(), signal, `multipart/form-data; boundary=${boundary}`);
}

/** Yields the events of a long answer. Leaving the loop ends the request. */
export async function* stream(path, request, signal) {
  yield* readEvents(await send('POST', path, JSON.stringify(request), signal));
}

export async function* readEvents(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  try {
    for (let rest = ''; ; ) {
      const { value, done } = await reader.read().catch(explain);
      if (done) return;
      const lines = (rest + value).split('\n');
      rest = lines.pop();
      for (const event of lines.map(line => JSON.parse(line))) {
        if (event.event === 'error') throw new Problem(event);
        yield event;
      }
    }
  } finally {
    reader.cancel().catch(() => {});
  }
}

async function send(method, path, body, signal, mediaType = typeof body === 'string' && 'application/json') {
  const headers = { [KEY]: key };
  if (mediaType) headers['content-type'] = mediaType;
  // This request may be the last one of a closing page.
  const keepalive = path.endsWith('/discard');
  const response = await fetch(path, { method, headers, body, signal, keepalive, credentials: 'omit' }).catch(explain);
  if (response.ok) return response;
  if (response.status === 401 && path !== '/session' && (await renewKey(headers[KEY]))) return send(method, path, body, signal, mediaType);
  if (response.status === 401) throw new Problem({ code: 'locked' });
  const answer = await response.json().catch(() => null);
  throw new Problem(answer?.error ?? { code: 'failed', message: response.statusText });
}

function explain(error) {
  throw new Problem({ code: error.name === 'AbortError' ? 'interrupted' : 'not_running' });
}
