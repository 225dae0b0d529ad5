// The differences between two lists, and between two texts.

import { h } from "./dom.js";
import * as format from "./format.js";

// The table of the longest common subsequence. Beyond it, all between the common start and end counts as changed.
const CELLS_MAX = 4_000_000;
const CONTEXT_LINES = 3;
const PATCH_LINES_MAX = 5000;
const LINE_CLASSES = { "+": "added", "-": "removed", "@": "hunk" };

/** Pairs `[left, right]` in order, with as many equal keys as possible. An item without a partner has undefined beside it. */
export function align(left, right, keyOf = (item) => item) {
  const [a, b] = [left.map(keyOf), right.map(keyOf)];
  let [start, rows, columns] = [0, a.length, b.length];
  while (rows && columns && a[start] === b[start]) [start, rows, columns] = [start + 1, rows - 1, columns - 1];
  while (rows && columns && a[start + rows - 1] === b[start + columns - 1]) [rows, columns] = [rows - 1, columns - 1];
  const width = columns + 1;
  const common = rows * columns <= CELLS_MAX && new Uint16Array((rows + 1) * width);
  for (let i = rows - 1; common && i >= 0; i--) {
    for (let j = columns - 1; j >= 0; j--) {
      common[i * width + j] = a[start + i] === b[start + j] ? common[(i + 1) * width + j + 1] + 1
        : Math.max(common[(i + 1) * width + j], common[i * width + j + 1]);
    }
  }
  const pairs = left.slice(0, start).map((item, index) => [item, right[index]]);
  for (let i = 0, j = 0; i < rows || j < columns;) {
    if (i < rows && j < columns && a[start + i] === b[start + j]) pairs.push([left[start + i++], right[start + j++]]);
    else if (i < rows && (j === columns || !common || common[(i + 1) * width + j] >= common[i * width + j + 1])) {
      pairs.push([left[start + i++], undefined]);
    } else pairs.push([undefined, right[start + j++]]);
  }
  return pairs.concat(left.slice(start + rows).map((item, index) => [item, right[start + columns + index]]));
}

/** Joins neighboring pairs that are all equal or all changed. */
function stretches(pairs) {
  const found = [];
  for (const [left, right] of pairs) {
    const isSame = left === right;
    if (found.at(-1)?.isSame !== isSame) found.push({ isSame, left: [], right: [] });
    if (left !== undefined) found.at(-1).left.push(left);
    if (right !== undefined) found.at(-1).right.push(right);
  }
  return found;
}

const words = (lines) => format.text(lines.join("\n")).match(/[\p{L}\p{N}_]+|\s+|./gsu) ?? [];
const sameRow = (lines) => lines.length > 0 && h("div.pair.same", [0, 1].map(() => h("pre", `${format.text(lines.join("\n"))}\n`)));

function changedRow({ left, right }) {
  const parts = stretches(align(words(left), words(right)));
  const side = (name, tag, lines) => h("pre", { class: lines.length ? name : "absent" },
    parts.map((part) => part[name].length > 0 && (part.isSame ? part[name].join("") : h(tag, part[name].join("")))));
  return h("div.pair", side("left", "del", left), side("right", "ins", right));
}

/** The lines that differ, each after its sign as in a patch. */
export function changedLines(before, after) {
  const lines = (text) => (text ? text.replace(/\n$/, "").split("\n") : []);
  return stretches(align(lines(before), lines(after))).filter((part) => !part.isSame)
    .flatMap(({ left, right }) => [...left.map((line) => `-${line}`), ...right.map((line) => `+${line}`)]);
}

export const diffLines = (lines, limit) => lines.length > 0 && h("pre.excerpt",
  lines.slice(0, limit).map((line) => h("div", { class: LINE_CLASSES[line[0]] }, format.clip(line, 1000))),
  lines.length > limit && h("div.hunk", `… ${format.counted(lines.length - limit, "more line")}`));

/** A page of a workspace's diff. Beyond a limit of lines, files are only named. */
export function patches({ changes, ignored, next }) {
  let room = PATCH_LINES_MAX;
  return [
    changes.map(({ path, change, patch }) => {
      const start = patch.search(/^@@/m);
      const lines = start < 0 ? [] : patch.slice(start).replace(/\n$/, "").split("\n");
      const shown = diffLines(lines, Math.max(0, room));
      room -= lines.length;
      return h("div.patch", h("div.row", h("code", path), h("span.tag", change)), shown);
    }),
    (next || room < 0) && h("p.muted", "This is not the whole diff. ", h("code", "meshnode files diff"), " prints all of it."),
    ignored && h("p.muted", `Left out ${format.counted(ignored.count, "changed file")} that git ignores: ${ignored.paths.join(", ")}. `,
      h("code", "meshnode files diff --ignored"), " includes them."),
  ];
}

/** Two texts beside each other, with changed words marked. Long stretches of equal lines are folded. */
export function sideBySide(left, right) {
  const lines = (text) => (text ? text.split("\n") : []);
  return h("div.sides", stretches(align(lines(left), lines(right))).map((part) => {
    if (!part.isSame) return changedRow(part);
    const folded = part.left.slice(CONTEXT_LINES, -CONTEXT_LINES);
    if (folded.length < CONTEXT_LINES) return sameRow(part.left);
    return [
      sameRow(part.left.slice(0, CONTEXT_LINES)),
      h("details", h("summary", format.counted(folded.length, "equal line")), sameRow(folded)),
      sameRow(part.left.slice(-CONTEXT_LINES)),
    ];
  }));
}
