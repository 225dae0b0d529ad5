// The failed rows of a batch, and its results as a file.

import { parse, send, serverSentEvents, url } from "./api.js";
import { h } from "./dom.js";
import { download, downloadCSV } from "./download.js";
import * as format from "./format.js";
import { card, table } from "./widgets.js";

const FIELDS_MAX = 100;

async function readRows(id, signal) {
  const rows = [];
  for await (const { event, data } of serverSentEvents((await send(url`/v1/runs/${id}/rows`, { signal })).body)) {
    if (event === "row") rows.push(data);
    if (event === "done") return rows;
  }
  throw Object.assign(new Error("The node has not sent all rows"), { hint: "Download them again." });
}

/** The columns are those of `meshnode runs watch --output`: each field of the inputs and outputs also gets one. */
function sheet(rows) {
  const fieldsOf = (value) => (value?.constructor === Object ? Object.keys(value) : []);
  const fields = ["input", "output"].flatMap((part) =>
    [...new Set(rows.flatMap((row) => fieldsOf(row[part])))].slice(0, FIELDS_MAX).map((name) => [part, name]));
  const names = fieldsOf(rows[0]);
  return [[...names, ...fields.map((path) => path.join("."))], ...rows.map((row) => [
    ...names.map((name) => (name === "error" ? row.error?.message : row[name])),
    ...fields.map(([part, name]) => (fieldsOf(row[part]).includes(name) ? row[part][name] : null)),
  ])];
}

/** `type` is `csv` or `jsonl`. */
export async function saveResults({ id, agent }, type, signal) {
  const [rows, name] = [await readRows(id, signal), `${agent}-${format.shortID(id)}.${type}`];
  if (type === "csv") downloadCSV(name, sheet(rows.map((row) => parse(row))));
  else download(name, rows.map((row) => `${row}\n`).join(""), "application/jsonl");
}

/** The view of a run has only the first steps of each state. `showMore` asks for further ones. */
export function failedRows(run, showMore) {
  const indexOf = (step) => Number(step.key.replace("row#", ""));
  const failed = run.steps.filter(({ error }) => error && !["canceled", "child_canceled"].includes(error.code)).sort((a, b) => indexOf(a) - indexOf(b));
  const omitted = (run.omitted_steps ?? []).reduce((sum, { counts }) => sum + (counts.failed ?? 0), 0);
  return failed.length > 0 && card(format.counted(failed.length + omitted, "failed row"),
    h("div.failed-rows", table([
      ["Row, from 0", (step) => String(indexOf(step)), "nowrap"],
      ["Cause", ({ error }) => format.clip([error.message, error.hint].filter(Boolean).join("; "), 500), "breaks cause"],
      ["Run", ({ child }) => child && h("a.mono", { href: url`#/runs/${child}` }, format.shortID(child)), "nowrap"],
    ], failed, (step) => step.key)),
    omitted > 0 && h("footer", h("button", { onclick: showMore }, `Show more of the other ${format.number(omitted)}`)));
}
