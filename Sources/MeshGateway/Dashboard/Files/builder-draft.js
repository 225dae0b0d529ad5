// A draft: its text, which is the truth, and what the node says about it. Only the node reads and edits YAML.

import { api, sleep } from "./api.js";

const TYPING_MS = 200;
const RETRY_MS = 2000;

/** A path as the node's messages write it, such as `spec.tools[0].url`. */
export const pathName = (path) => path.reduce((name, step) =>
  (/^\d+$/.test(step) ? `${name}[${step}]` : `${name}${name && "."}${step}`), "");

export const isMapping = (value) => value != null && typeof value === "object" && !Array.isArray(value);

const member = (value, step) => (value != null && typeof value === "object" && Object.hasOwn(value, step) ? value[step] : undefined);

/** The tree after an edit, for the form to show until the node has answered. */
function edited(tree, edit, [step, ...rest] = edit.path) {
  if (step === undefined) return edit.number ?? edit.value;
  const copy = typeof step === "number" ? [...tree ?? []] : { ...tree };
  if (rest.length || !(edit.remove || edit.move_down)) copy[step] = edited(member(tree, step), edit, rest);
  else if (edit.move_down) copy.splice(step, 2, copy[step + 1], copy[step]);
  else if (Array.isArray(copy)) copy.splice(step, 1);
  else delete copy[step];
  return copy;
}

const storagePrefix = (caller) => `draft/${encodeURIComponent(caller?.id ?? "")}/`;

/** The names under which this caller has unsaved drafts. That of a new one is `+KIND`. */
export const savedDrafts = (caller) => Object.keys(localStorage).filter((key) => key.startsWith(storagePrefix(caller)))
  .map((key) => key.slice(storagePrefix(caller).length)).sort();

export class Draft {
  /** The last answer of `POST /v1/drafts`, the last one without an error, and why the last request failed. */
  report = null;
  lastValid = null;
  failure = null;
  isKept = true;
  #edits = [];
  #sending = null;
  #work = null;
  #timer;
  #isStored;

  /** `base` is `{name, definition, version}`; a new definition has no name and no version. */
  constructor(caller, id, base, signal, onchange) {
    Object.assign(this, { key: storagePrefix(caller) + id, base, text: base.definition, signal, onchange });
    // The tab's own copy comes first, so that two tabs do not exchange their drafts.
    const saved = JSON.parse(sessionStorage.getItem(this.key) ?? localStorage.getItem(this.key));
    this.#isStored = saved != null;
    if (saved && (saved.text !== base.definition || saved.edits.length)) {
      [this.base, this.text, this.#edits] = [saved.base, saved.text, saved.edits];
    }
  }

  get hasEdits() { return this.#edits.length > 0; }
  get isChanged() { return this.text !== this.base.definition || this.hasEdits; }
  get isSettled() { return !this.hasEdits && this.report?.definition === this.text; }
  get tree() { return this.#edits.reduce((tree, edit) => edited(tree, edit), this.report?.document); }

  get(path) { return path.reduce(member, this.tree); }

  type(text) {
    [this.text, this.failure] = [text, null];
    this.#changed(TYPING_MS);
  }

  /** `edit` is one of the `edits` of `POST /v1/drafts`. */
  edit(edit) {
    const [last, isValue] = [this.#edits.at(-1), (each) => "value" in each || "number" in each];
    if (last && last !== this.#sending && isValue(last) && isValue(edit) && pathName(last.path) === pathName(edit.path)) {
      this.#edits.pop();
    }
    this.#edits.push(edit);
    this.failure = null;
    this.#changed(isValue(edit) ? TYPING_MS : 0);
  }

  /** Also removes what would be left empty, but no element of a list, and nothing at the top. */
  remove(path) {
    const parent = path.slice(0, -1);
    const isLast = Object.keys(this.get(parent) ?? {}).length === 1;
    if (isLast && parent.length > 1 && typeof parent.at(-1) === "string" && path[1] !== "flow") return this.remove(parent);
    this.edit({ path, remove: true });
  }

  /** Begins again with this base. */
  reset(base) {
    [this.base, this.text, this.#edits, this.failure] = [base, base.definition, [], null];
    this.#changed(0);
  }

  /** Resolves to the report of the current text, or throws why there is none. */
  async settled() {
    await this.check();
    if (!this.isSettled) throw this.failure ?? new Error("The draft is still being checked");
    return this.report;
  }

  /** With `again`, also an unchanged text: the mesh may have changed. */
  check(again = false) {
    clearTimeout(this.#timer);
    this.#work ??= this.#exchange(again).finally(() => { this.#work = null; });
    return this.#work;
  }

  async #exchange(again) {
    for (; (again || !this.isSettled) && !this.signal.aborted; again = false) {
      const [text, edit] = [this.text, this.#sending = this.#edits[0]];
      try {
        const report = await api("/v1/drafts", { body: { definition: text, edits: edit && [edit] }, signal: this.signal });
        if (this.text !== text || (edit && this.#edits[0] !== edit)) continue;
        if (edit) this.#edits.shift();
        [this.text, this.report] = [report.definition, report];
        if (report.valid) this.lastValid = report;
        if (this.failure?.isTransient) this.failure = null;
      } catch (error) {
        if (this.signal.aborted) return;
        this.failure = error;
        if (error.isTransient) sleep(RETRY_MS).then(() => this.check());
        if (error.isTransient || !edit) return this.onchange();
        if (this.#edits[0] === edit) this.#edits.shift();
      } finally {
        this.#sending = null;
      }
      this.#save();
      this.onchange();
    }
  }

  #changed(delay) {
    this.#save();
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.check(), delay);
    this.onchange();
  }

  #save() {
    const saved = JSON.stringify({ base: this.base, text: this.text, edits: this.#edits });
    try {
      for (const storage of [sessionStorage, localStorage]) {
        if (this.isChanged) storage.setItem(this.key, saved);
        // Another tab may have a draft of the same name.
        else if (this.#isStored) storage.removeItem(this.key);
      }
      [this.isKept, this.#isStored] = [true, this.isChanged];
    } catch {
      this.isKept = false;
    }
  }
}
