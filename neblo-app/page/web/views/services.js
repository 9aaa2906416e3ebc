// Services: those that the user offers, and those of friends that this page has connected to.

import { post } from '../api.js';
import { h } from '../dom.js';
import { formatSentence } from '../format.js';
import { act, redraw, state } from '../state.js';
import { texts } from '../texts.js';
import { askFirst, button, facts, fieldForm, linkTools, problemAt, row, showProblem } from '../widgets.js';

/** Set in this browser once its user has read the warning about web sites. */
const WARNED = 'neblo-warned-of-sites';

const words = texts.services;
/** The link whose warning is open. */
let warning = null;

/** An address in 127.0.0.0/8. All visitors of a service get the same one, so it does not tell them apart. */
async function deriveAddress(link) {
  const [a, b, c] = new Uint8Array(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(link)));
  return `127.${1 + (a % 254)}.${b}.${1 + (c % 254)}`;
}

/** Browsers keep cookies by host, whatever the port. So each service gets a loopback address of its own. macOS has only one. */
export const connect = link => act(link, async () => post('/v1/connections', { link, at: `${await deriveAddress(link)}:0` }));

const hosts = new Map();

/** A name below `localhost` keeps the cookies apart where the address cannot. */
function findHost(link, at) {
  if (!hosts.has(link)) deriveAddress(link).then(own => (hosts.set(link, `${own.replaceAll('.', '-')}.localhost`), redraw()));
  return hosts.has(link) && at?.replace('127.0.0.1', hosts.get(link));
}

function connectedRow({ link, at, problem, is_connected: isConnected, has_ended: hasEnded }) {
  const isUsable = at && !hasEnded;
  const host = isUsable && findHost(link, at);
  // Safari asks the provider for names below `localhost`, and gets no answer.
  const isUnknown = host && host.includes('.localhost') && navigator.vendor.startsWith('Apple');
  const isWarned = localStorage.getItem(WARNED);
  const visit = (label, onclick) => h('a.button', { href: `http://${host}/`, target: '_blank', rel: 'noopener noreferrer', onclick }, label);
  const describeConnection = () => {
    if (hasEnded) return h('span.warn', {}, words.ended);
    if (problem) return h('span.warn', {}, words.failed);
    return !at ? words.connecting : isConnected ? words.connected : words.resting;
  };
  const visiting = `visit ${link}`;
  const warn = to => () => ((warning = to), redraw());
  const accept = () => (localStorage.setItem(WARNED, 'yes'), setTimeout(warn(null)));
  return row({
    key: link,
    kind: 'service',
    title: h('span.name', {}, isUsable ? words.friendsAt(at) : words.friends),
    details: facts(describeConnection()),
    actions: [
      isUsable && button(words.visitHidden, () => act(visiting, () => post('/v1/visit', link)), { place: visiting }),
      host && (isWarned && !isUnknown ? visit(words.visit) : button(words.visit, warn(link))),
      hasEnded && button(texts.downloads.retry, () => connect(link), { place: link }),
      button(words.disconnect, () => act(link, () => post('/v1/connections/remove', link)), { look: 'quiet' }),
    ],
    below: [problemAt(visiting), problemAt(link) ?? showProblem(problem), isUsable && warning === link && h('div.question', { role: 'group', 'aria-label': words.visit },
      h('p', {}, words.visitWarning),
      isUnknown && h('p', {}, words.inSafari(`http://${at}/`, `http://${host}/`)),
      h('div.buttons', {}, !isUnknown && visit(words.visitAnyway, accept), button(words.visitNot, warn(null))))],
  });
}

function exposedRow({ link, to, host, offered, reason, connections, is_unused: isUnused }) {
  const place = `service ${link}`;
  const tools = linkTools(link, to);
  const work = () => act(place, () => post('/v1/unexpose', { link }));
  const stop = askFirst(place, { label: words.stop, about: to, question: words.stopQuestion, work });
  return row({
    key: link,
    kind: 'service',
    title: h('span.name', {}, to),
    details: facts(!offered ? texts.share.stages.announcing : isUnused ? h('span.warn', {}, words.unused) : h('span.good', {}, words.offered), words.connections(connections)),
    actions: [tools.buttons, stop.button],
    below: [offered && isUnused ? h('p.note', {}, words.unusedNext) : reason && h('p.note', {}, formatSentence(reason)), h('p.warning', {}, words.ownName), h('p.note', {}, words.host(host)), tools.panel, stop.panel, problemAt(place)],
  });
}

export function servicesSection() {
  const rows = [...state.exposed.map(exposedRow), ...state.connections.map(connectedRow)];
  return h('section.services', {},
    h('div.title', {}, h('div', {}, h('h2', {}, words.title), h('p.note', {}, words.lead))),
    rows.length > 0 && h('ul.list', {}, rows),
    fieldForm('expose', { field: words.port, label: words.offer, inputmode: 'numeric', submit: to => post('/v1/expose', { to }) }));
}
