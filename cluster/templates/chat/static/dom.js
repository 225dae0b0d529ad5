// Builds elements. All text goes in as text, never as HTML.

export function element(tag, properties, ...children) {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children.filter(Boolean));
  return made;
}

export const button = (label, onclick, className = "") =>
  element("button", { type: "button", onclick, className }, label);

/** Leaves the children that stay where they are, so that they keep their focus, selection and scrolling. */
export function setChildren(parent, children) {
  const wanted = new Set(children.filter(Boolean));
  for (const child of [...parent.children]) if (!wanted.has(child)) child.remove();
  let next = parent.firstElementChild;
  for (const child of wanted) {
    if (child === next) next = next.nextElementSibling;
    else parent.insertBefore(child, next);
  }
}

/** Returns `get(key, version, build)`, which builds the value for a key again only if its version has changed. */
export function cache() {
  const known = new Map();
  return (key, version, build) => {
    if (known.get(key)?.version !== version) known.set(key, { version, value: build() });
    return known.get(key).value;
  };
}

/** Enter submits the form of a text area, and Shift+Enter begins a line. On a phone, Enter begins a line. */
export function submitOnEnter(event) {
  if (event.key !== "Enter" || event.shiftKey || event.isComposing || matchMedia("(pointer: coarse)").matches) return;
  event.preventDefault();
  event.target.form.requestSubmit();
}

/** Makes a text area as high as its text. */
export function fitHeight(area) {
  area.style.height = "auto";
  area.style.height = `${area.scrollHeight + area.offsetHeight - area.clientHeight}px`;
}
