// Images among the files of a run or a session.

import { send, url } from "./api.js";
import { h } from "./dom.js";

const BYTES_MAX = 10 << 20;
/** Of one call or message. The tree of files has the others. */
const IMAGES_MAX = 8;
const TYPES = new Map(Object.entries({
  png: "image/png", jpg: "image/jpeg", jpeg: "image/jpeg", gif: "image/gif", webp: "image/webp", avif: "image/avif", svg: "image/svg+xml",
}));

export const imageType = ({ name, media_type: type }) =>
  [...TYPES.values()].includes(type) ? type : TYPES.get(/\.(\w+)$/.exec(name)?.[1].toLowerCase());

/** Unlike a blob's URL, a data URL does not have the dashboard's origin, which an SVG in a tab of its own could abuse. */
const dataURL = (blob) => new Promise((resolve, reject) => {
  const reader = new FileReader();
  reader.onload = () => resolve(reader.result);
  reader.onerror = () => reject(reader.error);
  reader.readAsDataURL(blob);
});

function enlarge(src, name) {
  const dialog = h("dialog.stack.picture", { "aria-label": name, onclose: () => dialog.remove() },
    h("div.row.apart", h("h2.clip", name), h("button", { onclick: () => dialog.close() }, "Close")), h("img", { src, alt: name }));
  document.body.appendChild(dialog).showModal();
}

/** Loads its image when it comes into view, and then sends `grown` with its height. `patch` leaves its shadow tree alone. */
class ImagePreview extends HTMLElement {
  #root = this.attachShadow({ mode: "open" });
  #loading;
  #observer = new IntersectionObserver((entries) => entries.some((entry) => entry.isIntersecting) && this.#load(), { rootMargin: "400px" });

  connectedCallback() {
    if (!this.#root.firstChild) this.#observer.observe(this);
  }

  disconnectedCallback() {
    this.#observer.disconnect();
    this.#loading?.abort();
  }

  async #load() {
    this.#observer.disconnect();
    const [{ path, name, type }, loading] = [this.dataset, new AbortController()];
    this.#loading = loading;
    try {
      const response = await send(path, { signal: AbortSignal.any([loading.signal, AbortSignal.timeout(60_000)]) });
      const src = await dataURL(new Blob([await response.blob()], { type }));
      const onerror = () => this.#root.replaceChildren(h("span", `${name} is not a valid image.`));
      const onload = () => this.dispatchEvent(new CustomEvent("grown", { bubbles: true, detail: this.offsetHeight }));
      this.#root.replaceChildren(h("button", { part: "button", type: "button", title: name, onclick: () => enlarge(src, name) },
        h("img", { part: type === TYPES.get("svg") ? "image vector" : "image", src, alt: name, onload, onerror })));
    } catch (error) {
      if (!loading.signal.aborted) this.#root.replaceChildren(h("span", `No preview of ${name}: ${error.message}`));
    }
  }
}

customElements.define("image-preview", ImagePreview);

/** Nothing unless the file is an image. `path` is the route of its bytes. */
export function preview(path, file) {
  const { name, size, version } = file;
  const type = size <= BYTES_MAX && imageType(file);
  return type && h("image-preview", { "data-key": [path, name, size, version].join(" "), "data-path": path, "data-name": name, "data-type": type });
}

/** The images among those files of a run that are wanted. */
export function runImages({ id, files }, isWanted) {
  const images = (files ?? []).map((file, index) => isWanted(file) && preview(url`/v1/runs/${id}/files/${index}`, file)).filter(Boolean);
  return images.length > 0 && h("div.images", images.slice(0, IMAGES_MAX));
}
