// Reads the files and folders that the user drops or chooses. Each becomes `{ name, isFolder, list }`, and a file has its `size` too.
// `list` returns `{ path, open }` for each of its files. The path begins with its name, and `open` returns the `File`.

import { findRole, isPicture } from './albums.js';
import { splitName } from './format.js';

export function watchDrops(showDragging, take) {
  const hasFiles = event => event.dataTransfer?.types.includes('Files');
  let depth = 0;
  addEventListener('dragenter', event => hasFiles(event) && showDragging(++depth > 0));
  addEventListener('dragleave', event => hasFiles(event) && showDragging(--depth > 0));
  addEventListener('dragover', event => hasFiles(event) && event.preventDefault());
  addEventListener('drop', event => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    depth = 0;
    showDragging(false);
    take([...event.dataTransfer.items].filter(item => item.kind === 'file').map(readDropped));
  });
}

function readDropped(item) {
  const entry = item.webkitGetAsEntry();
  if (!entry?.isDirectory) return readFile(item.getAsFile());
  // Only Chromium has handles, and only during the drop.
  const handle = item.getAsFileSystemHandle?.().catch(() => null);
  return { name: entry.name, isFolder: true, list: () => listEntry(entry, entry.name, handle) };
}

const readFile = file => ({ name: file.name, isFolder: false, size: file.size, list: async () => [{ path: file.name, open: () => file }] });

/** Chromium opens a file three times as fast by its handle. But it gives none for some names and folders, so only the entries say what is there. */
async function listEntry(entry, path, handle) {
  if (entry.isFile) return [{ path, open: () => openFile(entry, handle) }];
  const [reader, handles, found] = [entry.createReader(), listHandles(handle).catch(() => new Map()), []];
  // A browser hands out the entries of a folder in batches.
  for (let batch; (batch = await new Promise((done, fail) => reader.readEntries(done, fail))).length; ) {
    found.push(...batch.map(inner => listEntry(inner, `${path}/${inner.name}`, handles.then(all => all.get(inner.name)))));
  }
  return (await Promise.all(found)).flat();
}

const listHandles = async folder => new Map(await Array.fromAsync((await folder) ?? []));

async function openFile(entry, handle) {
  const file = await (await handle)?.getFile().catch(() => null);
  return file ?? new Promise((done, fail) => entry.file(done, fail));
}

/** Puts loose photos and films into one folder, if there are at `least` so many. They then take one row in everybody's list. */
export function gatherAlbum(sources, name, least) {
  const pictures = sources.filter(source => isPicture(source) || (!source.isFolder && findRole(source)));
  if (!pictures.some(isPicture) || pictures.length < least) return sources;
  return [makeAlbum(pictures, name), ...sources.filter(source => !pictures.includes(source))];
}

/** Puts loose files into a folder of this name. */
export function makeAlbum(sources, name) {
  const list = async () => {
    const [files, taken] = [(await Promise.all(sources.map(source => source.list()))).flat(), new Set()];
    return files.map(({ path, open }) => {
      const { stem, ending } = splitName(path);
      for (let number = 2; taken.has(path.toLowerCase()); number++) path = `${stem} (${number})${ending}`;
      taken.add(path.toLowerCase());
      return { path: `${name}/${path}`, open };
    });
  };
  return { name, isFolder: true, isAlbum: true, list };
}

/** Reads the choice in a file input. */
export function readChosen(input) {
  const files = [...input.files];
  input.value = '';
  return files.map(readFile);
}
