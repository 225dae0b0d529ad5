// The tables of an actor, one page of rows at a time.

import { exactly } from "./actor-state.js";
import { api, poll, send, withQuery } from "./api.js";
import { h, patch } from "./dom.js";
import * as format from "./format.js";
import { problemArea, table, tabs } from "./widgets.js";

const ROWS_PER_PAGE = 25;

const line = (data) => JSON.stringify(data);

/** A row is migrated when its actor reads it, so it shows the version that wrote it. */
const columns = (version) => [
  ["Key", (row) => h("code.breaks", line(row.key))],
  ["Value", (row) => [
    h("details", h("summary.mono.breaks", format.clip(line(row.value), 60)),
      h("pre.value", { tabindex: 0 }, format.text(JSON.stringify(row.value, null, 2)))),
    (row.version ?? null) !== (version ?? null)
      && h("p.muted.small", row.version ? `As version ${row.version} stored it` : "As it was stored without a version"),
  ]],
];

/** `currentVersion()` is the version of the actor's code. Nothing is shown for an actor without rows. */
export function actorTables(path, currentVersion, signal) {
  const content = h("div.stack");
  const [problems, report] = problemArea(content);
  // `trail` has the key after which each page up to the present one begins.
  let view = { name: undefined, trail: [] };

  function go(name, trail) {
    view = { name, trail };
    refresh();
  }

  const refresh = poll(signal, 5000, async () => {
    const asked = view;
    const { tables } = await api(`/v1/tables${path}`, { signal });
    if (tables.length === 0) return patch(content);
    const { name, trail } = tables.includes(asked.name) ? asked : { name: tables[0], trail: [] };
    const address = withQuery(`/v1/tables${path}`, { table: name, after: trail.at(-1), limit: ROWS_PER_PAGE });
    const { rows, next } = exactly(await (await send(address, { signal })).text());
    if (asked !== view) return;
    patch(content, h("section.card", { "aria-label": "Tables" },
      h("header", h("h2", "Tables"), tabs(tables.map((each) => [each, each]), name, (chosen) => go(chosen, []))),
      rows.length ? table(columns(currentVersion()), rows, (row) => line(row.key)) : h("p.padded.muted", "No more rows."),
      (next || trail.length > 0) && h("footer.row.apart", h("span.muted", `Page ${trail.length + 1}`), h("div.row",
        h("button", { disabled: trail.length === 0, onclick: () => go(name, trail.slice(0, -1)) }, "Previous"),
        h("button", { disabled: !next, onclick: () => go(name, [...trail, next]) }, "Next")))));
  }, report);
  return [problems, content];
}
