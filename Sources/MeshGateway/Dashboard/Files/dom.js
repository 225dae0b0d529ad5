// Builds and updates elements. Strings always become text nodes; nothing here parses HTML.

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (name.startsWith("on")) element[name] = value;
    // The content security policy allows styles only through the object model.
    else if (name === "style") Object.assign(element.style, value);
    else if (value != null && value !== false) element.setAttribute(name, value === true ? "" : value.rawJSON ?? value);
  }
  element.append(...nodes(children));
  return element;
}

const nodes = (children) => children.flat(Infinity).filter((child) => child != null && child !== false && child !== "")
  .map((child) => (child instanceof Node ? child : new Text(child)));

function build(create, selector, rest) {
  const [tag, ...classes] = selector.split(".");
  const attributes = rest[0]?.constructor === Object ? rest.shift() : null;
  const element = fill(create(tag), attributes, rest);
  if (classes.length) element.classList.add(...classes);
  return element;
}

/** `h("a.button", {href}, "text", child)`; the attributes are optional. Pass data only as strings. */
export const h = (selector, ...rest) => build((tag) => document.createElement(tag), selector, rest);

export const svg = (selector, ...rest) =>
  build((tag) => document.createElementNS("http://www.w3.org/2000/svg", tag), selector, rest);

/** Gives `parent` these children, and reuses its elements, so that focus, selection and scrolling survive. */
export function patch(parent, ...children) {
  const [wanted, present] = [nodes(children), [...parent.childNodes]];
  wanted.forEach((node, index) => (present[index] ? morph(present[index], node) : parent.append(node)));
  for (const node of present.slice(wanted.length)) node.remove();
}

function morph(old, node) {
  // A button must not become that of another item while it has the focus.
  if (old.nodeName !== node.nodeName || old.dataset?.key !== node.dataset?.key) return old.replaceWith(node);
  if (old instanceof Text) {
    if (old.data !== node.data) old.data = node.data;
    return;
  }
  for (const name of old.getAttributeNames()) if (!node.hasAttribute(name) && name !== "open") old.removeAttribute(name);
  for (const { name, value } of node.attributes) {
    if (old.getAttribute(name) === value) continue;
    if (name === "style") old.style.cssText = node.style.cssText;
    else old.setAttribute(name, value);
  }
  for (const handler of ["onclick", "onchange", "oninput", "onsubmit"]) old[handler] = node[handler];
  if (old.type === "checkbox") Object.assign(old, { checked: node.checked, indeterminate: node.indeterminate });
  patch(old, [...node.childNodes]);
}

/** Keeps one element in `parent` for each item. An element is made once, so a form keeps what was typed. */
export function keyed(parent, items, keyOf, create) {
  const wanted = new Map(items.map((item) => [keyOf(item), item]));
  for (const child of [...parent.children]) if (!wanted.delete(child.dataset.key)) child.remove();
  for (const [key, item] of wanted) parent.appendChild(create(item)).dataset.key = key;
}

const versions = new WeakMap();

/** Like `patch` for a long list of `{key, version, build}`. An element is built again only if its `version` is new or missing. */
export function patchList(parent, items) {
  const [keys, present] = [new Set(items.map((item) => item.key)), new Map()];
  for (const child of [...parent.children]) keys.has(child.dataset.key) ? present.set(child.dataset.key, child) : child.remove();
  let next = parent.firstElementChild;
  for (const { key, version, build: create } of items) {
    let element = present.get(key);
    if (!element || !version || versions.get(element) !== version) {
      const fresh = create();
      fresh.dataset.key = key;
      if (element) morph(element, fresh);
      element ??= fresh;
      versions.set(element, version);
    }
    if (element === next) next = next.nextElementSibling;
    else parent.insertBefore(element, next);
  }
}

/** A function that calls `action` once within `milliseconds`, however often it is called. */
export function throttled(action, milliseconds) {
  let timer;
  return () => {
    timer ??= setTimeout(() => {
      timer = undefined;
      action();
    }, milliseconds);
  };
}
