// The controls of the builder's forms. Each shows the value at one path of the draft, and changes nothing else.

import { isMapping, pathName } from "./builder-draft.js";
import { h } from "./dom.js";
import { icon } from "./widgets.js";

export class Fields {
  /** The names of the paths that have a control. */
  #shown = new Set();

  constructor(draft, showLine) {
    Object.assign(this, { draft, showLine });
  }

  /** Options: `hint`, `placeholder`, `list` (the id of a datalist), `rows`, `isNumber`, `isWide`, `isCode`, `isRequired`. */
  text(label, path, { hint, placeholder, list, rows, isNumber, isWide, isCode, isRequired } = {}) {
    if (!this.#fits(path)) return null;
    const value = String(this.draft.get(path) ?? "");
    const isLong = rows || value.includes("\n");
    return this.#field(label, path, hint, isWide || isLong, h(isLong ? "textarea" : "input", {
      "data-value": value, class: isCode && "mono", placeholder, list, rows, autocomplete: "off", autocapitalize: "off",
      spellcheck: String(Boolean(rows)),
      oninput: ({ target }) => {
        target.isTouched = true;
        this.draft.edit(isNumber ? { path, number: target.value.trim() } : { path, value: target.value });
      },
      // Not while the user types: the field would lose its place and its comment.
      onblur: ({ target }) => {
        if (target.isTouched && target.isConnected && !isRequired && this.draft.get(path) === "") this.draft.remove(path);
        target.isTouched = false;
      },
    }));
  }

  number(label, path, options) { return this.text(label, path, { ...options, isNumber: true }); }

  /** `fallback` names what holds without a value; without it, a value is required. */
  choice(label, path, choices, fallback, toValue = (text) => text) {
    if (!this.#fits(path)) return null;
    const value = String(this.draft.get(path) ?? "");
    return this.#field(label, path, null, false, h("select", {
      "data-value": value,
      onchange: ({ target }) => (target.value ? this.draft.edit({ path, value: toValue(target.value) }) : this.draft.remove(path)),
    }, (fallback || !value) && h("option", { value: "" }, fallback ? `Default (${fallback})` : "Choose…"),
    [...new Set([...choices, value])].filter(Boolean).map((choice) => h("option", { value: choice }, choice))));
  }

  flag(label, path, fallback) { return this.choice(label, path, ["true", "false"], String(fallback), (text) => text === "true"); }

  /** A list of strings, with a control for each. */
  texts(label, path, noun) {
    const items = this.items(path);
    return items && h("div.field.whole", { "data-path": pathName(path) }, h("span", label), h("div.texts",
      items.map((_, index) => h("div.text-entry", this.text(`${noun} ${index + 1}`, [...path, index], { isRequired: true }),
        this.removeButton([...path, index], `${noun.toLowerCase()} ${index + 1}`))),
      this.button(`Add ${noun.toLowerCase()}`, () => this.draft.edit({ path: [...path, items.length], value: "" }))));
  }

  /** A list of mappings. `body` gives the controls of an element, and `templates` are the new elements by their title. */
  list(path, noun, templates, body) {
    const items = this.items(path);
    return items && h("div.items.whole", { "data-path": pathName(path) },
      items.map((item, index) => this.item([...path, index], `${noun} ${index + 1}`, body([...path, index], item ?? {}))),
      this.adder(`Add ${noun.toLowerCase()}`, templates, [...path, items.length]));
  }

  /** The elements of the list at a path. Null if something else is there. */
  items(path) {
    const items = this.draft.get(path) ?? [];
    if (!Array.isArray(items) || !this.#isReachable(path)) return null;
    if (!items.length) this.#shown.add(pathName(path));
    return items;
  }

  item(path, title, body, { note, isFixed } = {}) {
    const [index, name] = [path.at(-1), title.toLowerCase()];
    const move = (sign, direction, from, isPossible) => h("button.plain", {
      type: "button", "aria-label": `Move ${name} ${direction}`, title: `Move ${direction}`, disabled: !isPossible,
      onclick: () => this.draft.edit({ path: [...path.slice(0, -1), from], move_down: true }),
    }, sign);
    const count = typeof index === "number" ? this.draft.get(path.slice(0, -1)).length : 0;
    return h("div.element", { role: "group", "aria-label": title, "data-key": pathName(path), "data-path": pathName(path) },
      h("div.element-head", h("strong", title), h("span.muted.clip", note),
        count > 1 && [move("↑", "up", index - 1, index > 0), move("↓", "down", index, index < count - 1)],
        !isFixed && this.removeButton(path, name)),
      h("div.fields", body));
  }

  /** Puts one of `templates` at a path. */
  adder(label, templates, path) {
    return h("select.adder", {
      "aria-label": label, "data-value": "",
      onchange: ({ target }) => {
        const value = templates[target.value];
        target.value = "";
        this.draft.edit({ path, value });
      },
    }, h("option", { value: "" }, `+ ${label}`), Object.keys(templates).map((title) => h("option", { value: title }, title)));
  }

  button(label, onclick) { return h("button.adder", { type: "button", onclick, "aria-label": label }, `+ ${label}`); }

  removeButton(path, name) {
    return h("button.plain", {
      type: "button", "aria-label": `Remove ${name}`, title: "Remove", onclick: () => this.draft.remove(path),
    }, icon("close"));
  }

  section(title, path, ...body) {
    return h("section.form-part", { role: "group", "aria-label": title, "data-key": title, "data-path": path && pathName(path) },
      h("h3", title), h("div.fields", body));
  }

  /** Links to what has no control. Call it after all controls were made. */
  others() {
    const hasControl = (name) => [...this.#shown].some((shown) => shown.startsWith(`${name}.`) || shown.startsWith(`${name}[`));
    const find = (value, path) => Object.entries(value).flatMap(([key, child]) => {
      const name = pathName([...path, key]);
      if (this.#shown.has(name) || ["apiVersion", "kind"].includes(name)) return [];
      return child && typeof child === "object" && hasControl(name) ? find(child, [...path, key]) : [name];
    });
    const names = find(this.draft.tree, []);
    return this.section("More in the YAML", null, h("div.whole.others-note",
      h("p.muted.small", names.length ? "The form keeps these as they are." : "Further fields, such as schemas, are written there."),
      h("div.row", names.map((name) => h("button.tag.mono", { type: "button", onclick: () => this.showLine(name) }, name)))));
  }

  #field(label, path, hint, isWide, control) {
    this.#shown.add(pathName(path));
    const id = `field-${encodeURIComponent(pathName(path))}`;
    control.id = id;
    return h("div.field", { class: isWide && "whole", "data-key": pathName(path), "data-path": pathName(path) },
      h("label", { for: id }, label), control, hint && h("small.muted", hint));
  }

  #fits(path) { return typeof (this.draft.get(path) ?? "") !== "object" && this.#isReachable(path); }

  /** Whether each value on the way is missing, or has the form that the path needs. */
  #isReachable(path) {
    return path.every((step, index) => {
      const parent = this.draft.get(path.slice(0, index));
      return parent == null || (typeof step === "number" ? Array.isArray(parent) : isMapping(parent));
    });
  }
}
