// The steps of a run and of its children on one time axis.

import { childList } from "./children.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { indent } from "./steplist.js";
import { stepTitle } from "./trace.js";
import { keyOf } from "./tree.js";
import { stateName, tone } from "./widgets.js";

const ROWS_PER_PAGE = 200;
const LONG_WAIT_MS = 5000;

/** Maps times to percent. Long waits for a person or a timer are shortened, or they would hide all the work. */
function timeScale(rows, start, end) {
  const work = rows.filter(({ step, isUnfolded }) => (!step.child || isUnfolded === false) && step.kind !== "question" && step.kind !== "sleep")
    .map(({ step }) => [Date.parse(step.started), step.ended ? Date.parse(step.ended) : end]).sort(([a], [b]) => a - b);
  const gaps = [];
  let reached = start;
  for (const [from, to] of [...work, [end, end]]) {
    if (from - reached > LONG_WAIT_MS) gaps.push([reached, from]);
    reached = Math.max(reached, to);
  }
  const busy = gaps.reduce((rest, [from, to]) => rest - (to - from), end - start);
  const shown = Math.max(1, busy / 2 / gaps.length);
  const shortened = gaps.filter(([from, to]) => to - from > shown);
  const offset = (time) => shortened.reduce((sum, [from, to]) =>
    sum - Math.max(0, Math.min(time, to) - from) * (1 - shown / (to - from)), time - start);
  const whole = Math.max(1, offset(end));
  return { isLinear: !shortened.length, position: (time) => Math.max(0, offset(time ? Date.parse(time) : end) / whole * 100) };
}

export class Waterfall {
  #rowsMax = ROWS_PER_PAGE;
  /** The ids of the children whose steps are in view. */
  unfoldedRuns = [];

  constructor(list) { this.list = list; }

  render(run) {
    const rows = this.list.tree.rows(run.id);
    const shown = rows.filter(({ step }, index) => index < this.#rowsMax || this.list.isOpen(step));
    this.unfoldedRuns = shown.filter((row) => row.isUnfolded && row.step.child).map((row) => row.step.child);
    if (!rows.length) return h("p.padded.muted", run.ended ? "This run recorded no steps." : "No step has started yet.");
    const page = this.list.trace.pageOf(run.id);
    const start = Date.parse(page?.number > 1 ? rows[0].step.started : run.created);
    // The clocks of the nodes and of the browser may differ.
    const end = rows.reduce((latest, { step }) => Math.max(latest, Date.parse(step.ended ?? step.started)),
      page?.next && rows.every(({ step }) => step.ended) ? start : run.ended ? Date.parse(run.ended) : Date.now());
    const { isLinear, position } = timeScale(rows, start, end);
    const showMore = this.list.changing(() => { this.#rowsMax += ROWS_PER_PAGE; });
    return h("div.waterfall",
      h("div.step.head", h("span", "Step"), h("span.node-name", "Node"),
        h("span.axis", h("span", "0"), h("span", isLinear ? format.duration((end - start) / 2) : "long waits are shortened"),
          h("span", format.duration(end - start))),
        h("span.number.took", "Duration"), h("span.number.wide", "Tokens"), h("span.number.wide", "Cost")),
      shown.map((row) => (row.rest ? this.#rest(row) : this.#row(row, position))),
      rows.length > this.#rowsMax && h("footer", h("button", { onclick: showMore }, `Show more of ${format.counted(rows.length, "step")}`)));
  }

  #rest({ step, depth, rest, more }) {
    return h("div.row.rest", h("span.muted", { style: { paddingLeft: indent(depth) } }, `and ${format.number(rest)} more`),
      h("button.link", { onclick: this.list.changing(more) }, "Show more"),
      step.kind === "agent" && h("a", { href: childList(step.run, { agent: step.name }) }, "List them"));
  }

  #row(row, position) {
    const [{ step, depth, isMember }, { list }] = [row, this];
    const [left, right] = [position(step.started), position(step.ended)];
    const usage = list.usage(step);
    const failed = (step.counts ?? list.trace.runs.get(step.child)?.children)?.failed;
    const status = failed && step.status === "completed" ? "warned" : step.status;
    return h("div.branch", { "data-key": keyOf(step) },
      list.foldButton(row),
      list.button(row,
        h("span.name", { style: { paddingLeft: indent(depth) } },
          h("span.dot", { class: tone(status), role: "img", "aria-label": stateName(status) }),
          h("span.clip", isMember ? step.key.replace(/^.*\/(\d+)\/[^/]*$/, "item $1") : stepTitle(step)),
          step.counts ? h("small", `×${format.number(step.counts.total)}`) : step.name && h("small.muted", step.kind),
          step.copied && h("small.muted", "copied"), list.pageNote(step),
          failed > 0 && h("small.failure", `${format.number(failed)} failed`)),
        h("span.node-name.clip.muted", step.node),
        h("span.lane", h("span.bar", {
          class: `${step.status === "completed" ? (step.kind === "agent" ? "child" : step.kind === "model" ? "model" : "work") : tone(step.status)}`
            + (step.ended ? "" : " open"),
          style: { left: `min(${left.toFixed(2)}%, 100% - 3px)`, width: `${Math.max(0, right - left).toFixed(2)}%` },
        })),
        h("span.number.took", format.elapsed(step.started, step.ended)),
        h("span.number.wide", format.tokens(usage)), h("span.number.wide", format.cost(usage))),
      list.details(step));
  }
}
