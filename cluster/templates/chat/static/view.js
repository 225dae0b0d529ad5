// Turns a message into elements. Only an answer is Markdown, and HTML in it stays text.

import { button, cache, element, fitHeight, setChildren, submitOnEnter } from "./dom.js";
import { image, imageType, workspacePath } from "./files.js";
import { markdown } from "./markdown.js";

const IMAGES_MAX = 12;
const STATES = {
  "input-available": "in progress",
  "approval-requested": "needs your approval",
  "approval-responded": "in progress",
  "output-available": "done",
  "output-error": "not done",
  "output-denied": "rejected",
};

const isCall = ({ type }) => type.startsWith("tool-");

/** A text of several lines, such as code, keeps its lines. */
function argumentsView(input) {
  const entries = input?.constructor === Object ? Object.entries(input) : [["input", input]];
  const text = (value) => (typeof value === "string" ? value : JSON.stringify(value, null, 2));
  const rows = entries.flatMap(([name, value]) => [element("dt", {}, name), element("dd", {}, text(value))]);
  return element("dl", {}, ...rows);
}

function callView(part, actions, mayAnswer) {
  const asks = mayAnswer && part.state === "approval-requested";
  return element(
    "details",
    { className: "call", open: part.state === "approval-requested" },
    element("summary", {}, element("h2", {}, `${part.type.slice("tool-".length)}: ${STATES[part.state]}`)),
    argumentsView(part.input),
    part.errorText && element("small", {}, part.errorText),
    asks && button("Approve", () => actions.approve(part, true), "primary"),
    asks && button("Reject", () => actions.approve(part, false)),
  );
}

function withCopyButton(pre) {
  const copy = button("Copy", null, "quiet");
  copy.onclick = async () => {
    const isCopied = await navigator.clipboard?.writeText(pre.textContent).then(
      () => true,
      () => false,
    );
    copy.textContent = isCopied ? "Copied" : "Not allowed";
  };
  const block = element("div", { className: "code" }, element("header", {}, pre.dataset.language, copy));
  pre.replaceWith(block);
  block.append(pre);
}

/** Draws one message. It builds only the parts that have changed. */
export class MessageView {
  element = element("article");
  #actions;
  #cached = cache();
  /** The images that the run has written. */
  #written = [];
  #isEditing = false;

  constructor(actions) {
    this.#actions = actions;
  }

  render(message, isBusy, isLast) {
    this.element.className = message.role;
    const parts = message.parts.map((part, index) => {
      const mayAnswer = isCall(part) && isLast && !isBusy;
      const version = [part.type, part.state, part.text, part.providerMetadata?.meshnode.withdrawn, mayAnswer].join();
      return this.#cached(index, version, () => this.#part(message, part, index, mayAnswer));
    });
    if (this.#isEditing)
      return setChildren(this.element, [this.#cached("editor", message, () => this.#editor(message))]);
    const action = this.#cached("action", message, () =>
      message.role === "user"
        ? button("Edit", () => this.#setEditing(true), "quiet")
        : button("Regenerate", () => this.#actions.regenerate(message), "quiet"),
    );
    setChildren(this.element, [...parts, ...this.#images(message, parts), !isBusy && action]);
  }

  #part(message, part, index, mayAnswer) {
    if (isCall(part)) return callView(part, this.#actions, mayAnswer);
    if (part.type === "file") {
      const read = () => this.#actions.read(part);
      const type = imageType(part.filename, part.mediaType);
      if (type) return image(part.filename, type, read);
      return button(part.filename, () => this.#actions.download(read, part.filename), "file");
    }
    if (part.type !== "text" || part.providerMetadata?.meshnode.withdrawn) return undefined;
    if (message.role === "user") return element("p", {}, part.text);
    const text = element("div", { className: "markdown" }, ...markdown(part.text));
    for (const pre of text.querySelectorAll("pre")) withCopyButton(pre);
    for (const [place, mark] of text.querySelectorAll("[data-path]").entries()) {
      const { path, kind, label } = mark.dataset;
      const build = () => this.#file(message, workspacePath(path), label, kind === "image" && place < IMAGES_MAX);
      mark.replaceWith(this.#cached(`${index} ${place}`, [path, kind, label].join(), build));
    }
    return text;
  }

  /** A file of the conversation that an answer names. */
  #file(message, path, label, isImage) {
    const read = () => this.#actions.readPath(message, path);
    const type = isImage && imageType(path);
    if (!type) return button(label || path, () => this.#actions.download(read, path), "file");
    return Object.assign(image(label || path, type, read), { title: path });
  }

  /** The images that the answer's calls have written, unless its text shows them. */
  #images(message, parts) {
    const done = message.parts.filter(({ state }) => state === "output-available").length;
    this.#cached("written", done, async () => {
      if (done === 0) return;
      this.#written = await this.#actions.filesOf(message).catch(() => this.#written);
      this.#actions.redraw();
    });
    const inText = parts.flatMap((part) => [...(part?.querySelectorAll(".image") ?? [])].map(({ title }) => title));
    const others = this.#written.filter(({ name, type }) => imageType(name, type) && !inText.includes(name));
    return others.slice(0, IMAGES_MAX).map(({ name, type, size, index, read }) => {
      return this.#cached(`image ${index}`, [name, size].join(), () => image(name, imageType(name, type), read));
    });
  }

  #setEditing(isEditing) {
    this.#isEditing = isEditing;
    this.#actions.redraw();
    const area = this.element.querySelector("textarea");
    if (!area) return;
    area.form.reset();
    area.focus();
    fitHeight(area);
  }

  #editor(message) {
    const defaultValue = message.parts.find(({ type }) => type === "text").text;
    const area = element("textarea", { defaultValue, required: true, ariaLabel: "Edited text" });
    Object.assign(area, { onkeydown: submitOnEnter, oninput: () => fitHeight(area) });
    const onsubmit = (event) => {
      event.preventDefault();
      this.#isEditing = false;
      this.#actions.edit(message, area.value);
    };
    const cancel = button("Cancel", () => this.#setEditing(false));
    return element("form", { onsubmit }, area, cancel, element("button", { className: "primary" }, "Save"));
  }
}
