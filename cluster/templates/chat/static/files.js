// Images and downloads. Their bytes come only from the user and from the nodes.

import { button, element } from "./dom.js";

const IMAGE_BYTES_MAX = 20 << 20;
const IMAGE_TYPES = new Map([
  ["png", "image/png"],
  ["jpg", "image/jpeg"],
  ["jpeg", "image/jpeg"],
  ["gif", "image/gif"],
  ["webp", "image/webp"],
  ["avif", "image/avif"],
  ["svg", "image/svg+xml"],
]);

/** Nothing unless a browser can show the file as an image. */
export function imageType(name, mediaType) {
  if ([...IMAGE_TYPES.values()].includes(mediaType)) return mediaType;
  return IMAGE_TYPES.get(/\.(\w+)$/.exec(name)?.[1].toLowerCase());
}

/** The path in the workspace that a link or an image of an answer means. */
export function workspacePath(address) {
  const path = address.replace(/^(\/state\/|\/mnt\/data\/|\.?\/)/, "");
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}

export function save(content, name) {
  const href = URL.createObjectURL(content);
  element("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
}

/** Unlike a blob's URL, a data URL does not have this page's origin, which an SVG in a tab of its own could abuse. */
function dataURL(content, type) {
  if (content.size > IMAGE_BYTES_MAX) throw new Error("it is too large");
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(reader.result);
    reader.onerror = () => reject(reader.error);
    reader.readAsDataURL(new Blob([content], { type }));
  });
}

function enlarge(src, alt) {
  const dialog = element("dialog", { ariaLabel: alt, onclick: () => dialog.close(), onclose: () => dialog.remove() });
  dialog.append(element("img", { src, alt }));
  document.body.appendChild(dialog).showModal();
}

/** An image whose bytes `read` returns. A click enlarges it. */
export function image(alt, type, read) {
  const frame = element("span", { className: "image" });
  const fail = () => frame.replaceChildren(element("small", {}, `The image ${alt} cannot be shown.`));
  const show = (src) => frame.append(button(element("img", { src, alt, onerror: fail }), () => enlarge(src, alt)));
  read()
    .then((content) => dataURL(content, type))
    .then(show, fail);
  return frame;
}
