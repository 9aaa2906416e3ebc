// Services: those that the user offers, and those of friends that this page has connected to.

import { post, stream } from '../api.js';
import { h } from '../dom.js';
import { formatSentence } from '../format.js';
import { act, redraw, state } from '../state.js';
import { texts } from '../texts.js';
import { askFirst, button, facts, linkTools, problemAt, row } from '../widgets.js';

/** Each one takes one of the browser's six connections to the node. */
const MAX_CONNECTED = 2;
/** Set in this browser once its user has read the warning about web sites. */
const WARNED = 'neblo-warned-of-sites';

const words = texts.services;
let port = '';
/** The link whose warning is open. */
let warning = null;
/** Open services by link. The node closes each when its request ends. */
const connected = new Map();

/** An address in 127.0.0.0/8. All visitors of a service get the same one, so it does not tell them apart. */
async function deriveAddress(link) {
  const [a, b, c] = new Uint8Array(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(link)));
  return `127.${1 + (a % 254)}.${b}.${1 + (c % 254)}`;
}

async function listen(link, at, request) {
  const events = stream('/v1/connect', { link, at }, request.signal);
  let event;
  do event = (await events.next()).value;
  while (event && event.event !== 'listening');
  if (!event) throw new Error(texts.noAnswer);
  return { at: event.at, events };
}

export function connect(link) {
  return act(link, async () => {
    if (connected.has(link)) return;
    if (connected.size >= MAX_CONNECTED) throw new Error(words.tooMany);
    const request = new AbortController();
    // Browsers keep cookies by host, whatever the port. So each service gets a loopback address of its own. macOS has only one.
    const own = await deriveAddress(link);
    const { at, events } = await listen(link, `${own}:0`, request).catch(problem => {
      if (!problem.message.startsWith('cannot listen')) throw problem;
      return listen(link, '0', request);
    });
    const host = at.replace('127.0.0.1', `${own.replaceAll('.', '-')}.localhost`);
    connected.set(link, { at, host, request });
    act(`connected ${link}`, async () => {
      try {
        for await (const _ of events);
      } finally {
        connected.delete(link);
      }
    });
  });
}

function connectedRow([link, { at, host, request }]) {
  const isWarned = localStorage.getItem(WARNED);
  const visit = (label, onclick) => h('a.button', { href: `http://${host}/`, target: '_blank', rel: 'noopener noreferrer', onclick }, label);
  const warn = to => () => ((warning = to), redraw());
  const accept = () => (localStorage.setItem(WARNED, 'yes'), setTimeout(warn(null)));
  return row({
    key: link,
    kind: 'service',
    title: h('span.name', {}, words.friendsAt(at)),
    details: facts(words.whileOpen),
    actions: [
      isWarned ? visit(words.visit) : button(words.visit, warn(link)),
      button(words.disconnect, () => request.abort(), { look: 'quiet' }),
    ],
    below: warning === link && h('div.question', { role: 'group', 'aria-label': words.visit },
      h('p', {}, words.visitWarning),
      h('div.buttons', {}, visit(words.visitAnyway, accept), button(words.visitNot, warn(null)))),
  });
}

function exposedRow({ link, to, offered, reason, connections }) {
  const place = `service ${link}`;
  const tools = linkTools(link, to);
  const work = () => act(place, () => post('/v1/unexpose', { link }));
  const stop = askFirst(place, { label: words.stop, about: to, question: words.stopQuestion, work });
  return row({
    key: link,
    kind: 'service',
    title: h('span.name', {}, to),
    details: facts(offered ? h('span.good', {}, words.offered) : texts.share.stages.announcing, words.connections(connections)),
    actions: [tools.buttons, stop.button],
    below: [reason && h('p.note', {}, formatSentence(reason)), tools.panel, stop.panel, problemAt(place)],
  });
}

function expose(event) {
  event.preventDefault();
  act('expose', async () => {
    await post('/v1/expose', { to: port.trim() });
    port = '';
  });
}

export function servicesSection() {
  const oninput = event => ((port = event.target.value), redraw());
  const rows = [...state.exposed.map(exposedRow), ...[...connected].map(connectedRow)];
  return h('section.services', {},
    h('div.title', {}, h('div', {}, h('h2', {}, words.title), h('p.note', {}, words.lead))),
    rows.length > 0 && h('ul.list', {}, rows),
    h('form.inline', { onsubmit: expose },
      h('input', { value: port, oninput, required: true, inputmode: 'numeric', placeholder: words.port, 'aria-label': words.port }),
      button(words.offer, null, { type: 'submit', place: 'expose' })),
    problemAt('expose'));
}
