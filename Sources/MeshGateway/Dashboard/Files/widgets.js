// Parts that several pages use.

import { credentials } from "./api.js";
import { h, patch, svg } from "./dom.js";
import * as format from "./format.js";

const ICONS = {
  mesh: "M12 3a2.5 2.5 0 1 0 .01 0M5 16a2.5 2.5 0 1 0 .01 0M19 16a2.5 2.5 0 1 0 .01 0M10.7 7.8 6.2 16.2M13.3 7.8l4.5 8.4M7.5 18.5h9",
  agents: "M7 8h10a3 3 0 0 1 3 3v6a3 3 0 0 1-3 3H7a3 3 0 0 1-3-3v-6a3 3 0 0 1 3-3M12 8V4M9 13v2M15 13v2",
  actors: "M12 3l8 4.5v9L12 21l-8-4.5v-9zM12 9.5a2.5 2.5 0 1 0 .01 0",
  runs: "M3 6h9M7 12h10M13 18h8",
  inbox: "M3 13l3-8h12l3 8v6H3zM3 13h5l1.5 3h5l1.5-3h5",
  deadletters: "M13 19H3V5h18v7M3 6l9 7 9-7M17 16l4 4M21 16l-4 4",
  sessions: "M4 5h16v11H10l-4 4v-4H4zM8 9h8M8 12h5",
  builder: "M4 20l1-4L16 5l3 3L8 19zM14 7l3 3M13 20h7",
  evaluate: "M4 7l2 2 3-4M4 16l2 2 3-4M13 7h7M13 16h7",
  documents: "M6 3h8l4 4v14H6zM14 3v4h4M9 12h6M9 16h6",
  workers: "M4 5h16v14H4zM8 10l3 2-3 2M13 15h3",
  schedules: "M12 4a8 8 0 1 0 .01 0M12 8v4l3 2",
  cost: "M4 4v16h16M9 16v-4M13 16V8M17 16v-6",
  more: "M5 11a1 1 0 1 0 .01 0M12 11a1 1 0 1 0 .01 0M19 11a1 1 0 1 0 .01 0",
  download: "M12 4v11M7 11l5 5 5-5M5 20h14",
  attach: "M19 11l-7 7a4.2 4.2 0 0 1-6-6l7-7a2.8 2.8 0 0 1 4 4l-7 7a1.4 1.4 0 0 1-2-2l6-6",
  close: "M6 6l12 12M18 6 6 18",
  theme: "M12 4a8 8 0 1 0 8 9.5A6.5 6.5 0 0 1 12 4",
  leave: "M10 4H5v16h5M15 8l4 4-4 4M19 12H9",
  lock: "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3",
  search: "M11 4a7 7 0 1 0 .01 0M16 16l5 5",
  alert: "M12 4 2.5 20h19zM12 10v4M12 17v.01",
};

const TONES = {
  good: ["alive", "healthy", "ready", "completed", "active"],
  busy: ["running", "starting", "joining"],
  warn: ["suspect", "degraded", "input_required", "waiting", "draining", "undoing", "warned", "timed out", "interrupted"],
  bad: ["dead", "failed", "unplaceable", "unreachable", "stalled", "stuck"],
};

export const tone = (state) => Object.keys(TONES).find((name) => TONES[name].includes(state)) ?? "idle";
export const stateName = (state) => (state === "input_required" ? "Needs input" : format.sentence(state));
export const badge = (state, shade) => h("span.badge", { class: shade || tone(state) }, stateName(state));
export const isDraft = (run) => run.labels?.["meshnode/trial"] === "draft";
export const runBadge = (run) => [
  badge(run.stalled ? "stalled" : run.undoing && !run.ended ? "undoing" : run.status, run.status === "completed" && run.children?.failed && "warn"),
  isDraft(run) && [" ", tag("draft")], run.rows && [" ", tag("batch")],
];
export const labelPairs = (run) => Object.entries(run.labels ?? {}).sort().map(([name, text]) => `${name}=${text}`);
export const tag = (text) => h("span.tag", text);
export const icon = (name) => svg("svg.icon", { viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: ICONS[name] }));
export const time = (at) => h("time", { title: new Date(at).toLocaleString() }, format.relative(at));
export const loading = () => h("p.loading", { role: "status" }, "Loading…");
export const value = (data) => h("pre.value", { class: typeof data === "string" && "prose", tabindex: 0 }, format.text(data));
export const card = (title, ...body) => h("section.card", h("header", h("h2", title)), body);
export const heading = (title, subtitle, ...actions) =>
  h("header.heading", h("div", h("h1", title), h("p", subtitle)), h("div.row", actions));
export const stats = (entries) => h("dl.stats", entries.map(([name, figure, note]) =>
  h("div", h("dt", name), h("dd", figure), note && h("dd.note", note))));
export const facts = (entries) => h("dl.facts", entries.filter(([, fact]) => fact).map(([name, fact]) =>
  [h("dt", name), h("dd", fact)]));
export const empty = (symbol, title, advice, command) =>
  h("div.empty", icon(symbol), h("h3", title), h("p", advice), command && h("code", command));
export const notice = (kind, title, detail) =>
  h("div.notice", { class: kind, role: "alert" }, icon("alert"), h("div", h("strong", title), detail && h("p", detail)));

/** A place for the warning about a list to which some nodes or partitions have not contributed. */
export const incomplete = ({ missing, leaderless }) => h("div.stack", (missing.length > 0 || leaderless > 0)
  && notice("warn", "This list may be incomplete",
    missing.length ? `No answer from ${missing.join(", ")}.` : `No leader for ${format.counted(leaderless, "partition")}.`));

export function problem(error) {
  if (!error) return null;
  const [message, hint] = [error.message, error.hint ?? ""].map(format.sentence);
  if (error.status === 403) return notice("warn", `Your ${credentials.login ? "role" : "key"} does not allow this`, `${message}. ${hint}`);
  return notice(error.isTransient ? "warn" : "bad", message, hint);
}

/** A place for a page's error, and the function that sets or clears it. */
export function problemArea(content) {
  const area = h("div.stack");
  return [area, (error) => {
    patch(area, problem(error));
    if (error) content?.querySelector(".loading")?.remove();
  }];
}

/** A column is `[title, cell of an item, classes]`. The class `wide` hides it on a phone. */
export const table = (columns, items, keyOf) => h("div.scroll", h("table",
  h("thead", h("tr", columns.map(([title, , classes]) => h("th", { class: classes, scope: "col" }, title)))),
  h("tbody", items.map((item) => h("tr", { "data-key": keyOf?.(item) },
    columns.map(([, cell, classes]) => h("td", { class: classes }, cell(item))))))));

export function toast(message) {
  const element = document.querySelector(".toasts")?.appendChild(h("p", message));
  setTimeout(() => element?.remove(), 5000);
}

/** Buttons of which one is chosen. `choices` are `[value, title]`. */
export const tabs = (choices, chosen, choose) => h("div.tabs", choices.map(([choice, title]) =>
  h("button", { type: "button", "aria-pressed": String(choice === chosen), onclick: () => choose(choice) }, title)));

/** Resolves to true if the user confirms. `fields` are shown above the buttons, and one with a custom error keeps the dialog open. */
export function confirmed(title, consequence, verb, ...fields) {
  function confirm() {
    const faulty = [...dialog.querySelectorAll(":invalid")].find((field) => field.validity?.customError);
    faulty ? faulty.reportValidity() : dialog.close("yes");
  }
  const dialog = h("dialog.stack", { "aria-label": title }, h("h2", title), h("p", consequence), fields, h("div.row.end",
    h("button", { onclick: () => dialog.close() }, "Go back"),
    h(fields.length ? "button.primary" : "button.danger", { onclick: confirm }, verb)));
  document.body.appendChild(dialog).showModal();
  return new Promise((resolve) => {
    dialog.onclose = () => {
      dialog.remove();
      resolve(dialog.returnValue === "yes");
    };
  });
}
