// Filters, forms and actions of the pages that list and change things.

import { api, poll, remember } from "./api.js";
import { h, patch } from "./dom.js";
import { loading, problemArea, toast } from "./widgets.js";

export const labeled = (title, control, note) =>
  h("label.field", h("span", title), control, note && h("small.muted", note));

/** `choices` are `[value, title]`. */
export const select = (name, choices, chosen) =>
  h("select", { name }, choices.map(([value, title]) => h("option", { value, selected: value === chosen }, title)));

export const textField = (title, name, value, attributes) =>
  labeled(title, h("input", { name, value, placeholder: "Any", ...attributes }));

/** A text field that suggests the names of agents. */
export function agentField(value, signal, attributes) {
  const names = h("datalist", { id: "agent-choices" });
  // The names are only suggestions, and the page reports a node that does not answer.
  api("/v1/agents", { signal }).then(({ agents }) => patch(names, agents.map(({ name }) => h("option", name))), () => {});
  return [textField("Agent", "agent", value, { list: names.id, ...attributes }), names];
}

/** A form whose fields are kept in the address. Calls `apply` with their values now, and after each change. */
export function filters(fields, apply) {
  let applied;
  const values = () => Object.fromEntries(new FormData(form));
  function change(event) {
    event.preventDefault();
    if (JSON.stringify(values()) === applied) return;
    applied = JSON.stringify(values());
    remember(values());
    apply(values(), true);
  }
  const form = h("form.filters", { role: "search", onchange: change, onsubmit: change }, fields);
  applied = JSON.stringify(values());
  apply(values(), false);
  return form;
}

/**
 * An area that shows what `show(read)` has last been given: `read(signal)` resolves to elements, and is repeated
 * every `milliseconds`. Returns `{element, show, refresh}`.
 */
export function liveArea(pageSignal, milliseconds) {
  const content = h("div.stack");
  const [problems, report] = problemArea(content);
  let controller, wake;
  function show(read) {
    controller?.abort();
    controller = new AbortController();
    const signal = AbortSignal.any([pageSignal, controller.signal]);
    report(null);
    patch(content, loading());
    wake = poll(signal, milliseconds, async () => {
      const elements = await read(signal);
      if (!signal.aborted) patch(content, elements);
    }, report);
  }
  return { element: [problems, content], show, refresh: () => wake?.() };
}

/** A button that is disabled while `action` works. What `action` resolves to is announced, and `report` gets its error. */
export const actionButton = (selector, title, report, action, attributes) => h(selector, {
  type: "button",
  ...attributes,
  async onclick({ currentTarget: button }) {
    button.disabled = true;
    try {
      const message = await action();
      report(null);
      if (message) toast(message);
    } catch (error) {
      report(error);
    } finally {
      button.disabled = false;
    }
  },
}, title);

export const breadcrumb = (title, href, name) =>
  h("p.small", h("a", { href }, title), h("span.muted", ` / ${name}`));

export const mayChange = (caller) => caller?.role !== "observer";
export const isAdmin = (caller) => !caller || caller.role === "admin";
