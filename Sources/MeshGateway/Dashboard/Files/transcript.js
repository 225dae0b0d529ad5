// An agent's run as a story: what the model said and did. A long run is divided into chapters, which fold.

import { changedLines, diffLines } from "./diff.js";
import { h, patch, patchList } from "./dom.js";
import { briefPrompt } from "./fields.js";
import * as format from "./format.js";
import { markdown } from "./markdown.js";
import { runImages } from "./preview.js";
import { indent } from "./steplist.js";
import { stepTitle } from "./trace.js";
import { keyOf } from "./tree.js";
import { stateName, tone } from "./widgets.js";

const CHAPTER_ROWS = 60;
/** A chapter is unfolded while it has one of the last rows. */
const TAIL_ROWS = 16;
const [CODE_LINES, RESULT_LINES, OPEN_CALLS] = [8, 3, 4];

const isLandmark = ({ step }) => step.kind === "cut" || step.kind === "steer";
export const isCall = ({ kind }) => ["tool", "agent", "actor", "a2a", "recall"].includes(kind);
const isEdit = (input) => [input?.path, input?.old_string, input?.new_string].every((part) => typeof part === "string");
export const oneLine = (text) => format.clip(text.slice(0, 1000).replace(/\s+/g, " "), 160);
export const dot = (status) => h("span.dot", { class: tone(status), role: "img", "aria-label": stateName(status) });

/** A cut or a correction is recorded after the start of the model's step that it precedes. */
function inOrder(rows) {
  const ordered = [];
  for (const row of rows) {
    const model = isLandmark(row) ? ordered.findLastIndex(({ step }) => step.kind === "model" && step.run === row.step.run) : -1;
    const isDuring = model >= 0 && !(ordered[model].step.ended < row.step.started);
    ordered.splice(isDuring ? model : ordered.length, 0, row);
  }
  return ordered;
}

/** Lists of rows. Each cut and each correction is a list of its own, so that it is never folded away. */
function chaptersOf(rows) {
  const chapters = [];
  for (const row of rows) {
    const last = chapters.at(-1);
    const isFull = last?.length >= (row.step.kind === "model" ? CHAPTER_ROWS : 2 * CHAPTER_ROWS);
    if (!last || isFull || isLandmark(row) || isLandmark(last[0])) chapters.push([row]);
    else last.push(row);
  }
  return chapters;
}

function codeExcerpt(code) {
  const lines = code.trim().split("\n");
  return lines.length > 1 && h("pre.excerpt.code", lines.slice(0, CODE_LINES).map((line) => h("div", format.clip(line, 300) || " ")),
    lines.length > CODE_LINES && h("div.muted", `… ${format.counted(lines.length - CODE_LINES, "more line")}`));
}

const resultExcerpt = (text) => text.trim() && h("pre.excerpt.printed",
  text.trim().slice(-2000).split("\n").slice(-RESULT_LINES).map((line) => h("div", format.clip(line, 300))));

/** A call's arguments on one line. */
export function inputLine(input) {
  if (isEdit(input)) return oneLine(input.path);
  const parts = input?.constructor === Object ? Object.values(input) : [input ?? ""];
  return oneLine(parts.map((part) => format.text(part, 0)).join(" "));
}

/** What stands below a call: the lines that it has edited or the start of its code, and the end of what it has printed. */
export const excerpts = (input, printed, isCompleted) => [
  isEdit(input) && isCompleted && diffLines(changedLines(input.old_string, input.new_string), CODE_LINES),
  typeof input?.code === "string" && codeExcerpt(input.code),
  resultExcerpt(printed),
];

export const hasCodeExcerpt = (input) => typeof input?.code === "string" && input.code.trim().includes("\n");

export class Transcript {
  #unfolded = new Map();
  #rows = [];
  #run;
  #isFollowing;
  #log = h("div.story-log", { tabindex: 0, role: "region", "aria-label": "Transcript" });
  #count = h("span.muted.small");
  #follow = h("button.slight", { hidden: true }, "Follow");
  element = h("section.card", { hidden: true }, h("header", h("div.row", h("h2", "Transcript"), this.#count), this.#follow), this.#log);
  /** The ids of the runs whose records it needs. */
  shownRuns = [];
  /** The ids of the children whose steps are in view. */
  unfoldedRuns = [];

  constructor(list, records) {
    Object.assign(this, { list, records });
    const log = this.#log;
    log.onscroll = () => { this.#isFollowing = log.scrollHeight - log.scrollTop - log.clientHeight < 30; };
    // What the user opens must stay in view.
    log.addEventListener("click", () => { this.#isFollowing = false; }, { capture: true });
    this.#follow.onclick = list.changing(() => {
      this.#isFollowing = true;
      this.#unfolded.clear();
    });
  }

  /** Another page of steps is about to be shown. */
  turn(isFollowing) {
    this.#isFollowing = isFollowing;
    this.#log.scrollTop = 0;
  }

  render(run) {
    if (this.#isFollowing === undefined) {
      this.#log.classList.toggle("live", !run.ended);
      this.#isFollowing = !run.ended && this.list.opened.size === 0 && !this.list.trace.pageOf(run.id)?.next;
    }
    const rows = inOrder(this.list.tree.rows(run.id, { isGrouped: false }));
    [this.#rows, this.#run] = [rows, run];
    const tail = new Set(rows.slice(-TAIL_ROWS));
    const items = chaptersOf(rows).flatMap((chapter) => {
      if (rows.length <= CHAPTER_ROWS || isLandmark(chapter[0])) return this.#items(chapter);
      const key = `${keyOf(chapter[0].step)} chapter`;
      const isUnfolded = this.#unfolded.get(key) ?? chapter.some((row) => tail.has(row) || this.list.isOpen(row.step));
      // Nothing folds while the user may be reading it.
      if (isUnfolded && !this.#isFollowing && !run.ended) this.#unfolded.set(key, true);
      return [{ key, build: () => this.#chapter(chapter, key, isUnfolded) }, ...isUnfolded ? this.#items(chapter) : []];
    });
    const open = rows.filter(({ step }) => !step.ended);
    this.shownRuns = [...new Set([run.id, ...items.map((item) => item.run), ...open.map(({ step }) => step.run)])].filter(Boolean);
    this.unfoldedRuns = items.map((item) => item.child).filter(Boolean);
    patchList(this.#log, items.length > 0 ? items
      : [{ key: "none", build: () => h("p.padded.muted", run.ended ? "This run recorded no steps." : "No step has started yet.") }]);
    const calls = rows.filter(({ step }) => isCall(step)).length;
    patch(this.#count, calls > 1 && format.counted(calls, "call"));
    this.#follow.hidden = this.#isFollowing || Boolean(run.ended || this.list.trace.pageOf(run.id)?.next);
    if (this.#isFollowing) this.#log.scrollTop = this.#log.scrollHeight;
  }

  /** The last thing that was said, and the calls that are open. */
  now() {
    const steps = this.#rows.map((row) => row.step);
    const speaker = steps.findLast((step) => (step.kind === "model" || !step.ended) && this.records.said(step));
    const open = steps.filter((step) => !step.ended && step !== speaker && step.kind !== "body");
    const line = (step) => h("div.doing", dot(step.status), h("strong", step.kind === "model" ? "Waiting for the model" : stepTitle(step)),
      step.kind !== "model" && h("code.clip", this.#preview(step)), h("span.muted.number", format.elapsed(step.started)));
    return h("div.now", speaker && h("div.markdown", { tabindex: 0 }, markdown(this.records.said(speaker))), open.slice(-OPEN_CALLS).map(line),
      !speaker && !open.length && h("p.muted", "No output yet."));
  }

  #preview(step) {
    const input = this.records.input(step);
    if (step.kind === "question" && typeof input?.prompt === "string") return oneLine(briefPrompt(input.prompt));
    return (isEdit(input) ? null : this.records.of(step.run, step.key)?.preview) ?? inputLine(input);
  }

  #chapter(rows, key, isUnfolded) {
    const steps = rows.map((row) => row.step);
    const speaker = steps.find((step) => step.kind === "model" && this.records.said(step));
    const counts = [...Map.groupBy(steps.filter(isCall), stepTitle)].sort(([, a], [, b]) => b.length - a.length);
    const failed = steps.filter((step) => step.status === "failed").length;
    return h("button.chapter", { "aria-expanded": String(isUnfolded), onclick: this.list.changing(() => this.#unfolded.set(key, !isUnfolded)) },
      h("span.clip", speaker ? oneLine(this.records.said(speaker)).replace(/\*\*|`/g, "") : format.counted(steps.length, "step")),
      failed > 0 && h("small.failure.nowrap", `${failed} failed`),
      h("small.muted.clip", counts.slice(0, 3).map(([name, calls]) => `${calls.length} ${name}`).join(" · "), counts.length > 3 && " …"));
  }

  /** A row is drawn again only if its `version` has changed, or if it has none. */
  #items(rows) {
    return rows.map((row, index) => {
      const { step } = row;
      const leadsCall = step.kind === "model" && rows[index + 1]?.step.run === step.run && rows[index + 1].step.call?.step === step.key;
      const record = this.records.of(step.run, step.key);
      const version = step.ended && record?.ended && !this.list.isOpen(step)
        && [step.ended, record.ended, record.redacted, row.isUnfolded, leadsCall, this.list.trace.pageOf(step.child)?.count,
          this.#run.files?.flatMap((file, place) => (file.step === step.key ? place : []))].join();
      return { key: keyOf(step), run: step.run, child: row.isUnfolded && step.child, version, build: () => this.#row(row, record, leadsCall) };
    });
  }

  #row(row, record, leadsCall) {
    const { step, depth } = row;
    const content = step.kind === "model" ? this.#model(row, leadsCall) : isLandmark(row) ? this.#landmark(row, record) : this.#call(row, record);
    const warnings = [...step.warnings ?? [], step.truncated && "The answer ended at the model's token limit"].filter(Boolean);
    return h("div.told", { "data-kind": step.kind, style: { marginLeft: indent(depth) } }, content,
      step.error && step.status !== "canceled" && !this.list.isOpen(step)
        && h("p.aside-note.clip", { class: tone(step.status) }, oneLine((record?.error ?? step.error).message)),
      !this.list.isOpen(step) && warnings.map((warning) => h("p.aside-note.warn", format.sentence(warning))),
      this.list.details(step));
  }

  /** Without a text, its button stands beside its first call. */
  #model(row, leadsCall) {
    const { step } = row;
    const said = this.records.said(step);
    return h("div.speech", { class: !said && leadsCall && !step.error && !this.list.isOpen(step) && "silent" },
      this.list.button(row, h("span.name.clip", { title: format.tokensInAndOut(step.usage) }, step.key.match(/model#\d+$/)?.[0] ?? "model")),
      said ? h("div.markdown", markdown(said)) : !step.ended && h("p.muted", "Waiting for the model…"),
      this.#move(step));
  }

  #move({ run, key, node }) {
    const index = this.#rows.findIndex(({ step }) => step.key === key && step.run === run);
    const before = this.#rows.slice(0, index).findLast(({ step }) => step.run === run)?.step.node;
    return before && before !== node && h("span.tag", `continues on ${node}`);
  }

  #landmark(row, record) {
    const { step } = row;
    const output = record?.output;
    if (step.kind === "steer") {
      return this.list.button(row, h("span.name", "Correction"), h("span.prose", format.clip(format.text(output?.text ?? ""), 1000)));
    }
    const count = output?.index && output.index.length + (output.unlisted ?? 0);
    const title = !step.ended ? "Shortening the context…" : record?.ended && !output && !record.notes.length ? "No cut was made" : "Context cut";
    return this.list.button(row, h("span.name", title),
      h("span.clip.muted", count > 0 && `${format.counted(count, "earlier call")} became a summary. `, oneLine(output?.summary ?? "")));
  }

  #call(row, record) {
    const { step } = row;
    const input = this.records.input(step);
    const printed = typeof input?.code === "string" && typeof record?.output === "string" ? record.output : this.records.said(step);
    return [
      h("div.call", this.list.foldButton({ ...row, depth: 0 }), this.list.button(row,
        h("span.name", dot(step.status), h("span.clip", stepTitle(step)),
          step.name && step.kind !== "tool" && h("small.muted", step.kind), step.copied && h("small.muted", "copied"), this.list.pageNote(step)),
        h("code.clip", !hasCodeExcerpt(input) && this.#preview(step)), this.#move(step), h("span.muted.number", format.elapsed(step.started, step.ended)))),
      !this.list.isOpen(step) && excerpts(input, printed, step.status === "completed"),
      step.run === this.#run.id && runImages(this.#run, (file) => file.step === step.key),
    ];
  }
}
