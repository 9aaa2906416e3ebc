// A picture of the circle. The number of computers and the movement are real. The places are not: no node knows where a file comes from.

import { h } from '../dom.js';
import { countOthers, listen, state } from '../state.js';
import { texts } from '../texts.js';

const words = texts.circle;
const [CENTRE, RADIUS] = [200, 150];
/** Most dots for computers that are here, and for those that are away. */
const [MAX_HERE, MAX_AWAY] = [24, 8];
const RELAYS = 3;
/** Time for which the picture shows bytes that this node has passed on. */
const RELAYING_FOR = 3000;

let relayed = { bytes: null, at: -Infinity };

listen('poll', () => {
  const bytes = state.status?.relayed_bytes;
  if (bytes !== relayed.bytes) relayed = { bytes, at: relayed.bytes === null ? -Infinity : performance.now() };
});

function findActivity() {
  if (state.transfers.some(it => it.state === 'running')) return 'receiving';
  if (state.use.uploads > 0) return 'sending';
  return performance.now() - relayed.at < RELAYING_FOR ? 'relaying' : 'idle';
}

/** Places `count` dots on the ring. The first one, the user, is at the bottom. */
function placeDots(count, radius = RADIUS) {
  const angles = Array.from({ length: count }, (_, place) => Math.PI / 2 + (2 * Math.PI * place) / count);
  return angles.map(angle => ({ x: Math.round(CENTRE + radius * Math.cos(angle)), y: Math.round(CENTRE + radius * Math.sin(angle)) }));
}

/** Chooses the dots of a way from the user to a friend, among the `here` others. */
function chooseWay(here) {
  const count = Math.min(here, 2 * RELAYS + 1);
  const spread = Array.from({ length: count }, (_, nth) => 1 + Math.floor(((nth + 0.5) * here) / count));
  // The user's relays are on the left, the friend's on the right.
  return { own: spread.slice(0, Math.min(RELAYS, count - 1)), theirs: spread.slice(RELAYS, -1), friend: spread.at(-1) };
}

/** Connects dots with arcs that bend towards the centre. */
function connect(dots) {
  const bend = (a, b) => Math.round(0.3 * (a + b) + 0.4 * CENTRE);
  return dots.map(({ x, y }, nth) => (nth ? `Q${bend(x, dots[nth - 1].x)} ${bend(y, dots[nth - 1].y)} ${x} ${y}` : `M${x} ${y}`)).join('');
}

export function circle() {
  const others = countOthers();
  const [here, away] = [Math.min(others.here, MAX_HERE), Math.min(others.away.length, MAX_AWAY)];
  const dots = placeDots(1 + here + away);
  const activity = here ? findActivity() : 'alone';
  const { own, theirs, friend } = chooseWay(here);
  const stops = activity === 'relaying' ? [own[0] ?? friend, 0, friend] : [0, ...own, ...theirs, friend];
  const way = here > 0 && connect((activity === 'sending' ? stops : stops.toReversed()).map(place => dots[place]));
  const size = dots.length > 16 ? 9 : 14;
  const dot = ({ x, y }, place) => {
    const relay = activity === 'relaying' ? -1 : own.indexOf(place);
    const isFriend = place === friend && activity !== 'relaying';
    const role = place === 0 ? 'you' : place > here ? 'away' : relay >= 0 ? 'relay' : isFriend ? 'friend' : 'other';
    const label = { you: words.you, relay: String(relay + 1), friend: '?' }[role];
    return h('g.dot', { class: role, transform: `translate(${x} ${y})` },
      h('circle', { r: place === 0 ? 25 : label ? 15 : size }), label && h('text', {}, label));
  };
  const legend = role => h('li', { class: role }, words.legend[role]);
  return h('figure.circle', { class: activity },
    h('svg', { viewBox: '15 25 370 360', role: 'img', 'aria-label': words.describe(others.here, others.away.length) },
      h('circle.ring', { cx: CENTRE, cy: CENTRE, r: RADIUS }),
      way && [h('path.way', { d: way }), h('path.flow', { d: way })],
      h('text.number', { x: CENTRE, y: CENTRE - 4 }, others.here + 1),
      h('text.unit', { x: CENTRE, y: CENTRE + 22 }, words.here(others.here + 1)),
      dots.map(dot)),
    h('figcaption', {},
      h('p', {}, h('strong', {}, words.activity[activity])),
      h('ul.legend', {}, activity !== 'relaying' && [own.length > 0 && legend('relay'), here > 0 && legend('friend')], away > 0 && legend('away')),
      here > 0 && h('p.note', {}, words.sketch)));
}
