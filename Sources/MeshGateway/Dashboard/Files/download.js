// Files that the user saves.

import { h } from "./dom.js";

/** Saves a string or a Blob as a file. */
export function download(name, content, type = "text/plain") {
  const href = URL.createObjectURL(new Blob([content], { type }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

// A spreadsheet evaluates a cell that starts with one of these signs, also after spaces or in their wide forms.
// One that splits at semicolons or tabs ignores the quotes, and starts cells there and at each line.
const FORMULA = /(^|[;\t\r\n])(?=[^\S\t\r\n]*"*[=+\-@＝＋－＠])/g;

function cell(value) {
  if (value == null) return "";
  if (typeof value === "number" || typeof value === "boolean" || JSON.isRawJSON?.(value)) return JSON.stringify(value);
  const text = typeof value === "string" ? value : JSON.stringify(value);
  return `"${text.replaceAll("\0", "").replace(FORMULA, "$1'").replace(/^[\t\r]/, "'$&").replaceAll('"', '""')}"`;
}

/** Rows of values as CSV. Text that would be a formula gets an apostrophe. The byte order mark tells Excel the encoding. */
export const csv = (rows) => `\ufeff${rows.map((row) => `${row.map(cell).join(",")}\r\n`).join("")}`;

export const downloadCSV = (name, rows) => download(name, csv(rows), "text/csv");
