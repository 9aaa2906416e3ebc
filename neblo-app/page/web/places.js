// The user's place inside a view: an open folder, a path in it, a file in the viewer. Each is a step in the browser's history, so Back goes
// back. None is in the address, because the history would then name files.

import { redraw } from './state.js';

export const findPlace = () => history.state ?? {};

export function goTo(place) {
  history.pushState(place, '', location.hash || '#look');
  redraw();
}

/** Changes the place without a further step for Back. */
export function replacePlace(place) {
  history.replaceState(place, '');
  redraw();
}

addEventListener('popstate', redraw);
