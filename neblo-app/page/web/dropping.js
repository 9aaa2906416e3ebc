// Reads the files and folders that the user drops or chooses. Each becomes `{ name, isFolder, list }`. `list` returns its files with their
// paths, which begin with its name.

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
  return entry?.isDirectory ? { name: entry.name, isFolder: true, list: () => listEntry(entry, entry.name) } : readFile(item.getAsFile());
}

const readFile = file => ({ name: file.name, isFolder: false, list: async () => [{ path: file.name, file }] });

async function listEntry(entry, path) {
  if (entry.isFile) return [{ path, file: await new Promise((done, fail) => entry.file(done, fail)) }];
  const [reader, found] = [entry.createReader(), []];
  // A browser hands out the entries of a folder in batches.
  for (let batch; (batch = await new Promise((done, fail) => reader.readEntries(done, fail))).length; ) {
    for (const inner of batch) found.push(await listEntry(inner, `${path}/${inner.name}`));
  }
  return found.flat();
}

/** Reads the choice in a file input. */
export function readChosen(input) {
  const files = [...input.files];
  input.value = '';
  if (!input.webkitdirectory || !files.length) return files.map(readFile);
  const list = async () => files.map(file => ({ path: file.webkitRelativePath, file }));
  return [{ name: files[0].webkitRelativePath.split('/')[0], isFolder: true, list }];
}
