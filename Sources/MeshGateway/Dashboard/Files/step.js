// What went into a step, and what came out.

import { actorLink } from "./actor-path.js";
import { absent, api, url } from "./api.js";
import { isAdmin } from "./controls.js";
import { patches } from "./diff.js";
import { h } from "./dom.js";
import { download } from "./download.js";
import { fields, isObject, readablePrompt } from "./fields.js";
import * as format from "./format.js";
import { readAnswer, readRequest } from "./prompt.js";
import { statusOfError } from "./trace.js";
import { keyOf } from "./tree.js";
import { badge, facts, icon, loading, notice, problem, tabs, value } from "./widgets.js";

const MESSAGES_SHOWN = 12;
const LONG_TEXT = 1000;
const SDK_FRAME = /^ {2}File "[^"]*\/(meshnode\/_|asyncio\/|concurrent\/futures\/)/;
const DECISIONS = { pass: ["good", "Passed"], warn: ["warn", "Warned"], redact: ["warn", "Redacted"], block: ["bad", "Blocked"] };

const section = (title, ...body) => h("section.part", h("h3", title), body);
const nothing = (text) => h("p.muted", text);
const code = (text) => h("pre.value", { tabindex: 0 }, format.text(text));
const raw = (data) => code(JSON.stringify(data ?? null, null, 2));
const folded = (title, ...body) => h("details.folded", h("summary", title), body);

const message = ({ role, name, parts }) => h("article.turn", { "data-role": role },
  h("header", format.sentence(role), name && h("code", String(name))),
  h("div", { tabindex: 0 }, parts.map(({ label, text, isCode }) =>
    [label && h("p.label", label), h(isCode ? "pre" : "p.prose", format.text(text))])));

function readableRequest(request) {
  const { messages, tools, settings } = readRequest(request) ?? {};
  if (!messages) return value(request);
  const earlier = messages.length > MESSAGES_SHOWN + 2 ? messages.slice(1, -MESSAGES_SHOWN) : [];
  return [
    messages.slice(0, 1).map(message),
    earlier.length > 0 && folded(format.counted(earlier.length, "earlier message"), earlier.map(message)),
    messages.slice(1 + earlier.length).map(message),
    tools.length > 0 && folded(`${format.counted(tools.length, "tool")} offered: ${format.clip(tools.map((tool) => tool.name ?? tool.type).join(", "), 80)}`, raw(tools)),
    h("div.row", Object.entries(settings).filter(([name]) => name !== "model" && !name.startsWith("stream")).map(([name, setting]) =>
      h("span.tag", format.clip(`${name}: ${format.text(setting, 0)}`, 60)))),
  ];
}

export const sourceList = (sources) => h("ul.sources", sources.map(({ source, pipeline, chunks, score }) => h("li",
  h("code", source), h("span.muted.small", [
    pipeline, chunks?.length && `passage${chunks.length > 1 ? "s" : ""} ${chunks.join(", ")}`, score != null && `score ${Number(score).toFixed(2)}`,
  ].filter(Boolean).join(" · ")))));

/** Folds the frames of the SDK and of the event loop, which would bury the user's own. */
export function traceback(text) {
  const groups = [];
  for (const frame of format.text(text).split(/^(?= {2}File "|\S)/m)) {
    const isFolded = SDK_FRAME.test(frame);
    if (groups.at(-1)?.isFolded !== isFolded) groups.push({ isFolded, frames: [] });
    groups.at(-1).frames.push(frame);
  }
  return h("div.value.traceback", { tabindex: 0 }, groups.map(({ isFolded, frames }) => (isFolded
    ? h("details", h("summary", `${format.counted(frames.length, "frame")} of the SDK`), h("pre", frames.join("")))
    : h("pre", frames.join("")))));
}

/** Of arguments that are too large to lay out as fields, each long text stands by itself and says where it is cut. */
export function readableArguments(input) {
  if (!isObject(input)) return value(input);
  if (JSON.stringify(input).length <= format.CHARACTERS_MAX) return h("div.value.arguments", { tabindex: 0 }, fields(input));
  const isLong = ([, part]) => typeof part === "string" && part.length > LONG_TEXT;
  const [long, short] = [Object.entries(input).filter(isLong), Object.entries(input).filter((entry) => !isLong(entry))];
  return [short.length > 0 && value(Object.fromEntries(short)), long.map(([name, text]) => [h("p.small.muted", name), code(text)])];
}

function readableOutput({ kind, output }) {
  if (kind === "tool" && typeof output === "string" && output.includes("\n")) return code(output);
  if (kind === "cut" && Array.isArray(output.index)) {
    return [output.summary && value(output.summary), output.index.length > 0 && code(output.index.map((line) => line.text).join("\n"))];
  }
  const answer = kind === "model" && readAnswer(output);
  if (answer) return message(answer);
  if (kind === "guardrail" && Object.hasOwn(DECISIONS, output?.action)) {
    const [tone, title] = DECISIONS[output.action];
    return h("div.row", h("span.badge", { class: tone }, title), output.reason && h("span", format.text(output.reason)));
  }
  const passageText = (passage) => passage?.content ?? passage?.text;
  if (kind === "memory" && Array.isArray(output) && output.length && output.every((each) => typeof passageText(each) === "string")) {
    return output.map((passage) =>
      message({ role: "passage", name: passage.source ?? passage.metadata?.source, parts: [{ text: passageText(passage) }] }));
  }
  return value(output);
}

const tryList = (tries) => h("ol.tries", tries.map((each, index) => h("li",
  h("div.row", badge(each.error ? statusOfError(each.error) : each.ended ? "completed" : "running"),
    h("strong", each.model ?? each.step ?? `Try ${index + 1}`), each.provider && h("span.muted", each.provider),
    (each.model !== tries[0].model || each.provider !== tries[0].provider) && h("span.tag", "fallback"),
    each.started && each.ended && h("span.muted", format.elapsed(each.started, each.ended))),
  each.error && h("p.prose", format.text([each.error.message, each.error.hint].filter(Boolean).join("; "))))));

/** Loads and shows the steps that the user opens. */
export class StepViews {
  #loaded = new Map();
  #isRaw = false;

  /** `fork(step)` returns what the button does, or nothing if the step cannot be forked from. `reveal(step)` opens another step. */
  constructor({ trace, records, caller, redraw, fork, reveal, signal }) { Object.assign(this, { trace, records, caller, redraw, fork, reveal, signal }); }

  #load(step) {
    const key = `${step.run}/${step.key}`;
    const known = this.#loaded.get(key);
    if (known && known.ended === step.ended) return known;
    const entry = { ended: step.ended, detail: known?.detail, forget: () => this.#loaded.delete(key) };
    this.#loaded.set(key, entry);
    api(url`/v1/runs/${step.run}/steps/${step.key}`, { signal: this.signal })
      .then((detail) => { entry.detail = detail; }, (error) => { entry.error = error; }).then(this.redraw);
    if (step.ended && (step.kind === "tool" || step.kind === "agent") && !this.trace.runs.get(step.run)?.rows) {
      api(url`/v1/runs/${step.run}/workspace/diff?brief=true&step=${step.key}`, { signal: this.signal }).catch(absent)
        .then((diff) => { entry.diff = diff; }, (error) => { entry.diffError = error; }).then(this.redraw);
    }
    return entry;
  }

  #values(step, detail) {
    const streamed = this.trace.text(step.run, step.key);
    const missing = (what) => nothing(detail.recorded === false ? "Not recorded." : step.ended ? `No ${what}.` : "Not yet.");
    const show = (data, readable) => (this.#isRaw ? raw(data) : readable(data));
    const [inputTitle, outputTitle] = { model: ["Prompt", "Answer"], tool: ["Arguments", "Result"], actor: ["Arguments", "Reply"], guardrail: ["Input", "Decision"] }[step.kind]
      ?? ["Input", "Output"];
    const recorded = detail.input ?? this.records.input(step) ?? this.trace.runs.get(step.child)?.input;
    const call = step.kind === "actor" && typeof recorded?.path === "string" && recorded;
    const input = call && !this.#isRaw ? call.args : recorded;
    const prompt = !this.#isRaw && step.kind === "question" && input?.prompt;
    return [
      call && facts([["Actor", actorLink(call.path, isAdmin(this.caller))], ["Method", call.method && h("code", String(call.method))]]),
      h("div.halves",
        prompt ? section("Question", readablePrompt(prompt)) : (input != null || step.kind !== "guardrail") && section(inputTitle, input == null ? missing("input") : show(input, step.kind === "model" ? readableRequest : readableArguments)),
        section(outputTitle, detail.output != null ? show(detail.output, () => readableOutput(detail))
          : streamed ? value(streamed) : missing("output"))),
      detail.output != null && streamed && step.kind !== "model" && folded("Streamed text", value(streamed)),
      detail.request && section("Its request to a model", show(detail.request, readableRequest)),
    ];
  }

  #link(step) { return h("button.slight.mono", { onclick: () => this.reveal(step) }, step.key); }

  /** Each call of a model's answer, with the step that has executed it. */
  #calls(model, calls) {
    const isPaged = Boolean(this.trace.pageOf(model.run) || this.trace.runs.get(model.run)?.omitted_steps);
    const missing = isPaged ? "No step on this page" : this.trace.runs.get(model.run)?.ended ? "No step" : "No step yet";
    return h("ol.tries", calls.map(({ name }, index) => {
      const step = this.trace.stepOfCall(model, index);
      return h("li", h("div.row", h("strong", format.text(name)),
        step ? [this.#link(step), step.call.part ? h("span.muted", step.kind) : badge(step.status)] : h("span.muted", missing)));
    }));
  }

  render(step, usage) {
    const { detail: own, error, diff, diffError, forget } = this.#load(step);
    // A batch leaves the recording to its rows.
    const detail = own && this.trace.runs.get(step.run)?.rows && step.child
      ? { ...own, recorded: true, notes: [], output: this.trace.runs.get(step.child)?.output } : own;
    const tries = detail?.tries ?? [];
    const showsTries = tries.length > 1 || Boolean(tries[0]?.model && tries[0].error);
    const fork = this.fork(step);
    const calls = step.kind === "model" && Array.isArray(detail?.output?.tool_calls) ? detail.output.tool_calls : [];
    const model = step.call && this.trace.steps(step.run).find(({ key }) => key === step.call.step);
    const change = (action) => (choice) => {
      action(choice);
      this.redraw();
    };
    const save = () => download(`${format.shortID(step.run)}-${step.key}.json`, JSON.stringify(detail, null, 2), "application/json");
    return h("div.details.stack", { "data-step": keyOf(step) },
      h("div.row.apart",
        h("div.row", badge(step.status), h("code", step.key),
          detail?.model && h("strong", detail.model), detail?.provider && h("span.muted", detail.provider),
          h("span.muted", [format.tokensInAndOut(usage), usage.tokens_cached > 0 && `${format.number(usage.tokens_cached)} cached`, step.node,
            (usage?.unpriced || usage?.cost > 0) && `cost ${format.cost(usage)}`, new Date(step.started).toLocaleString()]
            .filter(Boolean).join(" · "))),
        h("div.row", tabs([[false, "Readable"], [true, "Raw"]], this.#isRaw, change((choice) => { this.#isRaw = choice; })),
          fork && h("button", { onclick: fork }, "Fork from here"),
          detail && h("button.download", { onclick: save, title: "Download", "aria-label": "Download" }, icon("download")))),
      ["failed", "timed out"].includes(step.status) && !(showsTries && tries.at(-1).error) && problem(step.error),
      [...step.warnings ?? [], step.truncated && "The answer ended at the model's token limit"].filter(Boolean)
        .map((warning) => notice("warn", format.sentence(warning))),
      showsTries && section("Tries", tryList(tries)),
      (diff?.changes.length > 0 || diff?.ignored) && section("Changed files", patches(diff)), problem(diffError),
      error ? [problem(error), h("div.row", h("button", { onclick: change(forget) }, "Load again"))]
        : detail ? this.#values(step, detail) : loading(),
      calls.length > 0 && section("Calls", this.#calls(step, calls)),
      detail?.sources?.length > 0 && section("Sources", sourceList(detail.sources)),
      step.error?.details?.traceback && section("Traceback", traceback(step.error.details.traceback)),
      detail?.notes?.map((note) => nothing(format.sentence(note))),
      facts([
        [step.call?.part ? "Part of a call by" : "Called by", model && this.#link(model)],
        ["Copied", step.copied && "From an earlier run, without executing it"],
        ["Child run", step.child && h("a.mono", { href: url`#/runs/${step.child}` }, step.child)],
        ["Answered by", step.answer?.by],
        ["Credential", step.answer?.credential],
        ["Comment", step.answer?.comment],
      ]));
  }
}
