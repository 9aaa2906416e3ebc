// Views describe elements, and `draw` changes only what differs. So focus, selection and typed text survive each update.
// A string always becomes a text node, so no name of a stranger can become HTML.

const SVG = 'http://www.w3.org/2000/svg';
const descriptions = new WeakMap();

/** Describes an element. `tag` may have classes, as in `p.note`. A `key` follows an element when its list changes. `onmount` gets it
 * once it is in the page. */
export function h(tag, attributes, ...children) {
  const [name, ...classes] = tag.split('.');
  const { key, class: more, ...rest } = attributes ?? {};
  rest.class = [...classes, more].filter(Boolean).join(' ') || undefined;
  return { name, key, attributes: rest, children };
}

/** Makes the children of `parent` match their descriptions. */
export function draw(parent, children) {
  const unused = new Map();
  for (let node = parent.firstChild; node; node = node.nextSibling) unused.set(descriptions.get(node)?.identity, node);
  const counts = new Map();
  const nodes = children.flat(Infinity).filter(Boolean).map(child => {
    const kind = child.name ? `${child.name} ${child.key ?? child.attributes.class?.split(' ')[0]}` : 'text';
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
    const identity = `${counts.get(kind)} ${kind}`;
    const node = unused.get(identity) ?? create(parent, child);
    unused.delete(identity);
    update(node, child, identity);
    return node;
  });
  unused.forEach(remove);
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/** A player or picture would go on loading without its place in the page. */
function remove(node) {
  const loading = node.querySelectorAll ? [node, ...node.querySelectorAll('[src]')].filter(it => it.matches('img, video, audio')) : [];
  node.remove();
  for (const element of loading) (element.onerror = null), element.removeAttribute('src'), element.load?.();
}

function create(parent, { name }) {
  if (!name) return document.createTextNode('');
  return name === 'svg' || parent.namespaceURI === SVG ? document.createElementNS(SVG, name) : document.createElement(name);
}

function update(node, child, identity) {
  const last = descriptions.get(node);
  // A view may reuse the description of a row that has not changed.
  if (last?.child === child) return;
  const before = last?.child.attributes ?? {};
  descriptions.set(node, { identity, child });
  if (!child.name) {
    if (node.data !== String(child)) node.data = child;
    return;
  }
  for (const name of Object.keys({ ...before, ...child.attributes })) {
    const value = child.attributes[name];
    if (name === 'onmount') last || queueMicrotask(() => value(node));
    // A listener that returns `false` would cancel its event.
    else if (name.startsWith('on')) node[name] = value ? event => void value(event) : null;
    else if (['input', 'textarea'].includes(child.name) && (name === 'value' || name === 'checked')) node[name] === value || (node[name] = value);
    else if (value === before[name]) continue;
    else if (value == null || value === false) node.removeAttribute(name);
    else node.setAttribute(name, value === true ? '' : value);
  }
  if (child.children.length || node.firstChild) draw(node, child.children);
}
