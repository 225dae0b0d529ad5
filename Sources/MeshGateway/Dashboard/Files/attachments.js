// Files that the user picks, drops or pastes.

import { h, patch } from "./dom.js";
import * as format from "./format.js";
import { icon } from "./widgets.js";

// The node's limits for one run.
const [COUNT_MAX, BYTES_MAX] = [20, 20 << 20];

/** A hidden input that gives the picked files to `take`. Its `click()` opens the picker. */
export function filePicker(take) {
  const input = h("input", { type: "file", multiple: true, hidden: true });
  input.onchange = () => {
    take([...input.files]);
    input.value = "";
  };
  return input;
}

/** Gives the files that are dropped on `element` to `take`. */
export function acceptDrops(element, take) {
  const hasFiles = (event) => event.dataTransfer?.types.includes("Files");
  element.ondragover = (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    element.classList.add("dropping");
  };
  element.ondragleave = () => element.classList.remove("dropping");
  element.ondrop = (event) => {
    element.classList.remove("dropping");
    if (!hasFiles(event)) return;
    event.preventDefault();
    take([...event.dataTransfer.files]);
  };
}

export const fileChip = ({ name, size }, action) =>
  h("span.file", icon("attach"), h("span.clip", { title: name }, name), h("small.muted.nowrap", format.bytes(size)), action);

const base64 = (file) => new Promise((resolve, reject) => {
  const reader = new FileReader();
  reader.onload = () => resolve(reader.result.slice(reader.result.lastIndexOf(",") + 1));
  reader.onerror = () => reject(Object.assign(new Error(`Cannot read ${file.name}`),
    { hint: "It may be a directory, or have changed. Remove it, and attach the file again." }));
  reader.readAsDataURL(file);
});

/** The files of the next message. */
export class Attachments {
  files = [];
  element = h("div.row.attachments");
  #report;
  #changed;

  constructor(report, changed) { [this.#report, this.#changed] = [report, changed]; }

  add(files) {
    const all = [...this.files, ...files];
    const size = all.reduce((sum, file) => sum + file.size, 0);
    if (all.length > COUNT_MAX || size > BYTES_MAX) {
      return this.#report({
        message: `A message takes at most ${COUNT_MAX} files with ${format.bytes(BYTES_MAX)} in all`,
        hint: `These would be ${format.counted(all.length, "file")} with ${format.bytes(size)}, so they were not attached.`,
      });
    }
    this.#report(null);
    this.#set(all);
  }

  remove(files) { this.#set(this.files.filter((file) => !files.includes(file))); }

  /** As a request has them. The node tells the type from the name and the content, which browsers do less well. */
  encoded() { return Promise.all(this.files.map(async (file) => ({ name: file.name, data: await base64(file) }))); }

  #set(files) {
    this.files = files;
    patch(this.element, files.map((file) => fileChip(file,
      h("button.plain", { type: "button", "aria-label": `Remove ${file.name}`, onclick: () => this.remove([file]) }, icon("close")))));
    this.#changed();
  }
}
