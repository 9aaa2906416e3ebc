// The user's place inside a view: an open folder, a path in it, a file in the viewer. Each is a step in the browser's history, so Back goes
// back. A page cannot delete that history. So a step has only a random name, and the tab's own storage has the place.

import { listen, redraw } from './state.js';

const STORED = 'neblo-places';
/** Browsers keep about 50 steps. */
const MAX_PLACES = 100;

const places = new Map(JSON.parse(sessionStorage.getItem(STORED)));

export const findPlace = () => places.get(history.state) ?? {};

function save(place, name = crypto.randomUUID()) {
  places.set(name, place);
  if (places.size > MAX_PLACES) places.delete(places.keys().next().value);
  sessionStorage.setItem(STORED, JSON.stringify([...places]));
  return name;
}

export function goTo(place) {
  history.pushState(save(place), '', location.hash || '#look');
  redraw();
}

/** Changes the place without a further step for Back. */
export function replacePlace(place) {
  history.replaceState(save(place, places.has(history.state) ? history.state : undefined), '');
  redraw();
}

addEventListener('popstate', redraw);
listen('forget', () => (places.clear(), sessionStorage.removeItem(STORED)));
