// Services: those that the user offers, and those of friends that this page has connected to.

import { post, stream } from '../api.js';
import { h } from '../dom.js';
import { formatSentence } from '../format.js';
import { act, redraw, state } from '../state.js';
import { texts } from '../texts.js';
import { askFirst, button, facts, linkTools, problemAt, row } from '../widgets.js';

/** Each one takes one of the browser's six connections to the node. */
const MAX_CONNECTED = 2;

const words = texts.services;
let port = '';
/** Open services by link. The node closes each when its request ends. */
const connected = new Map();

export function connect(link) {
  return act(link, async () => {
    if (connected.has(link)) return;
    if (connected.size >= MAX_CONNECTED) throw new Error(words.tooMany);
    const request = new AbortController();
    const events = stream('/v1/connect', { link, at: '0' }, request.signal);
    let event;
    do event = (await events.next()).value;
    while (event && event.event !== 'listening');
    if (!event) throw new Error(texts.noAnswer);
    connected.set(link, { at: event.at, request });
    act(`connected ${link}`, async () => {
      try {
        for await (const _ of events);
      } finally {
        connected.delete(link);
      }
    });
  });
}

function connectedRow([link, { at, request }]) {
  return row({
    key: link,
    kind: 'service',
    title: h('span.name', {}, words.friendsAt(at)),
    details: facts(words.whileOpen),
    actions: [
      h('a.button', { href: `http://${at}/`, target: '_blank', rel: 'noopener noreferrer' }, words.visit),
      button(words.disconnect, () => request.abort(), { look: 'quiet' }),
    ],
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
