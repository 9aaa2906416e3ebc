// A picture of the circle. The number of computers and the movement are real. The places are not: no node knows where a file comes from.

import { h } from '../dom.js';
import { HIDES_AMONG, countOthers, listen, state } from '../state.js';
import { texts } from '../texts.js';

const words = texts.circle;
const [CENTRE, RADIUS] = [200, 150];
/** Most dots for computers that are here, and for those that are away. */
const [MAX_HERE, MAX_AWAY] = [24, 8];
/** Arcs keep this distance from the centre. */
const CLEAR = 72;
const RELAYS = 3;
/** Time for which the picture shows bytes that this node has passed on. */
const RELAYING_FOR = 3000;

let relayed = { bytes: null, at: -Infinity };

listen('poll', () => {
  const bytes = state.status?.relayed_bytes;
  if (bytes !== relayed.bytes) relayed = { bytes, at: relayed.bytes === null ? -Infinity : performance.now() };
});

function findActivity(here) {
  if (here === 0) return 'alone';
  if (state.transfers.some(it => it.state === 'running')) return 'receiving';
  if (state.use.uploads > 0) return 'sending';
  if (here < HIDES_AMONG) return 'few';
  return performance.now() - relayed.at < RELAYING_FOR ? 'relaying' : 'idle';
}

/** Places `count` dots on the ring. The first one, the user, is at the bottom. */
function placeDots(count) {
  const angles = Array.from({ length: count }, (_, place) => Math.PI / 2 + (2 * Math.PI * place) / count);
  return angles.map(angle => ({ x: Math.round(CENTRE + RADIUS * Math.cos(angle)), y: Math.round(CENTRE + RADIUS * Math.sin(angle)) }));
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
  const arc = (from, to) => {
    const [x, y] = [(from.x + to.x) / 2 - CENTRE, (from.y + to.y) / 2 - CENTRE];
    // A long arc goes around the number in the centre.
    const [length, angle] = [Math.hypot(x, y), Math.atan2(y, x)];
    const bent = Math.max(0.6 * length, 2 * CLEAR - length);
    return `Q${Math.round(CENTRE + bent * Math.cos(angle))} ${Math.round(CENTRE + bent * Math.sin(angle))} ${to.x} ${to.y}`;
  };
  return dots.map((dot, nth) => (nth ? arc(dots[nth - 1], dot) : `M${dot.x} ${dot.y}`)).join('');
}

export function circle() {
  const others = countOthers();
  const [here, away] = [Math.min(others.here, MAX_HERE), Math.min(others.away.length, MAX_AWAY)];
  const dots = placeDots(1 + here + away);
  const activity = findActivity(here);
  const { own, theirs, friend } = chooseWay(here);
  const stops = activity === 'relaying' ? [own[0] ?? friend, 0, friend] : [0, ...own, ...theirs, friend];
  const way = here > 0 && connect((activity === 'sending' ? stops : stops.toReversed()).map(place => dots[place]));
  const size = dots.length > 16 ? 9 : 14;
  const roles = dots.map((_, place) => {
    if (place === 0) return 'you';
    if (place > here) return 'away';
    if (activity === 'relaying') return 'other';
    return own.includes(place) ? 'relay' : theirs.includes(place) ? 'theirs' : place === friend ? 'friend' : 'other';
  });
  const dot = ({ x, y }, place) => {
    const role = roles[place];
    const label = { you: words.you, relay: String(own.indexOf(place) + 1), friend: '?' }[role];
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
      h('ul.legend', {}, Object.keys(words.legend).filter(role => roles.includes(role)).map(legend)),
      here >= HIDES_AMONG && h('p.note', {}, words.sketch)));
}
