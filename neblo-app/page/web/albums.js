// Finds the files that belong to a photo: the film of a Live Photo, a raw file, and an iPhone's notes on edits.

import { findEnding, findKind, findViewer, splitName } from './format.js';

const RAW = 'dng cr2 cr3 nef nrw arw raf orf rw2 pef srw'.split(' ');
/** The film of a Live Photo lasts three seconds. A longer file of the same name is a film of its own. */
const MAX_LIVE = 15e6;

/** Names the part that a file would be of the photo with its name. */
export function findRole({ name, size }) {
  const ending = findEnding(name);
  return RAW.includes(ending) ? 'raw' : ending === 'aae' ? 'edits' : ['mov', 'mp4'].includes(ending) && size <= MAX_LIVE && 'live';
}

export const isPicture = ({ name, isFolder }) => ['photo', 'video'].includes(findKind(name, isFolder));

/** Returns the items without such files. Each photo lists its own in `parts`. */
export function joinParts(items) {
  const findStem = ({ folderRoot, path }) => `${folderRoot}/${splitName(path).stem.toLowerCase()}`;
  const inFolders = items.filter(item => item.folderRoot && !item.isFolder);
  const photos = new Map(inFolders.filter(item => findViewer(item.name) === 'img').map(item => [findStem(item), Object.assign(item, { parts: [] })]));
  const parts = new Set(inFolders.filter(item => findRole(item) && photos.get(findStem(item))?.parts.push(item)));
  return items.filter(item => !parts.has(item));
}

export const listParts = item => [item, ...(item.parts ?? [])];
export const findPart = (item, role) => item.parts?.find(part => findRole(part) === role);
