// The addresses of friends' files and thumbnails. The node serves them from another origin, so they can neither reach nor block this page.

import { h } from './dom.js';
import { findEnding } from './format.js';
import { redraw, state } from './state.js';

/** Pauses before missing thumbnails are tried again. Their publisher may still be making them. */
const [FIRST_PAUSE, LONGEST_PAUSE] = [3000, 60_000];

const locate = (call, target) => state.media && `${state.media}/v1/${call}?${new URLSearchParams({ target })}`;
export const locateFile = target => locate('view', target);
/** Few browsers show HEIC, so the node decodes it. */
export const locateShown = ({ name, target }) => locate(['heic', 'heif', 'hif'].includes(findEnding(name)) ? 'picture' : 'view', target);

const missing = new Set();
let pause = FIRST_PAUSE;

/** Returns the address of a thumbnail, unless it has just failed. */
export const locateThumbnail = target => (missing.has(target) ? null : locate('thumbnail', target));

/** Describes the thumbnail of a photo, or the cover of a folder. */
export function thumbnail(target) {
  const src = target && locateThumbnail(target);
  return src && h('img', { src, alt: '', loading: 'lazy', onerror: () => noteMissing(target) });
}

function noteMissing(target) {
  if (!missing.size) setTimeout(() => (missing.clear(), redraw()), pause), (pause = Math.min(2 * pause, LONGEST_PAUSE));
  missing.add(target);
  redraw();
}

addEventListener('popstate', () => (pause = FIRST_PAUSE));
