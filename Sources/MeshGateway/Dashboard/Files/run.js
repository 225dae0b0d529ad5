// One run, live: its questions, its flow, its steps, its files, and its input and output.

import * as actions from "./actions.js";
import { actorLink } from "./actor-path.js";
import { absent, api, follow, hasEnded, listRuns, poll, remember, url, withQuery } from "./api.js";
import { failedRows, saveResults } from "./batch.js";
import { failedLink, progressCard } from "./children.js";
import { comparePage } from "./compare.js";
import { callsCard, contextCard } from "./context.js";
import { isAdmin, mayChange } from "./controls.js";
import { h, patch, throttled } from "./dom.js";
import { saveAsCase } from "./evaluate.js";
import { runFiles } from "./files.js";
import * as format from "./format.js";
import { drawGraph, graphOf } from "./graph.js";
import { showQuestions } from "./inbox.js";
import { runLogs } from "./logs.js";
import { markdown } from "./markdown.js";
import { networkCard } from "./network.js";
import { progress } from "./progress.js";
import { Records } from "./records.js";
import { StepViews, sourceList, traceback } from "./step.js";
import { StepList } from "./steplist.js";
import { ticketLine } from "./ticket.js";
import { Trace } from "./trace.js";
import { Transcript } from "./transcript.js";
import { keyOf } from "./tree.js";
import { Waterfall } from "./waterfall.js";
import {
  card, confirmed, facts, heading, isDraft, labelPairs, loading, notice, problem, problemArea, runBadge, stateName, stats, time, value,
} from "./widgets.js";

const KINDS_IN_YAML = ["Agent", "Flow", "Workflow"];

function flowCard(graph, run, steps, page) {
  const { states, strays } = progress(graph, run, steps);
  return card("Flow", drawGraph(graph, states),
    page && h("p.padded.muted", "The graph marks only the steps of this page."),
    strays > 0 && h("p.padded.muted", "Some steps are not in this graph. It shows the current definition, which may have changed."));
}

const isEditable = (agent) => KINDS_IN_YAML.includes(agent?.kind);
const oldestOpenChild = (run) => run.steps.find((step) => step.child && !step.ended)?.child;
const link = (href, text) => h("a", { href }, text);
const runLink = (id) => id && h("a.mono", { href: url`#/runs/${id}` }, id);

/** `turn` gets a page's number, or "last", which stays the last page while the run grows. */
function pager({ number, count }, turn) {
  const button = (title, target, disabled) => h("button", { onclick: () => turn(target), "data-key": title, disabled }, title);
  return h("div.row.apart", { role: "group", "aria-label": "Pages of steps" },
    h("span.muted", { role: "status" }, `Steps: page ${format.number(number)} of ${format.number(count)}`),
    h("div.row", button("First", 1, number === 1), button("Earlier", number - 1, number === 1),
      button("Later", number + 1 < count ? number + 1 : "last", number === count), button("Last", "last", number === count)));
}

function stallNotice({ id, stalled, undoing, deploy }) {
  if (stalled.unsettled) {
    return notice("bad", `Stalled at ${stalled.step}`, [
      `${format.sentence(stalled.reason)}.`, h("br"),
      "Choose Retry to say whether it shall execute or has happened. ", h("code", `meshnode runs retry ${id} --dry-run`), " lists the same steps.",
    ]);
  }
  const remedy = deploy
    ? `The run stays on its deployed version. ${undoing ? "" : "If the change was a mistake, deploy code that fits. "}`
    : "It continues when code that fits attaches. ";
  return notice("bad", stalled.step ? `Stalled at ${stalled.step}` : "Stalled", [
    format.sentence(stalled.reason), h("br"),
    [["Line", stalled.location], ["Recorded", stalled.recorded], ["Now", stalled.asked]]
      .map(([name, text]) => text && [h("strong", `${name}: `), h("code", text), h("br")]),
    stalled.hint ? `${format.sentence(stalled.hint)}. ` : remedy,
    undoing ? "Cancel it again to end it without undoing its steps." : [
      stalled.hint || deploy ? "Then" : "Otherwise", " retry it, here or with ", h("code", `meshnode runs retry ${id}`),
      ". Add ", h("code", "--accept-changes"), " to keep the recorded results of steps whose arguments have changed.",
      " A retry may execute completed steps again; the button and ", h("code", "--dry-run"), " list them first.",
    ],
  ]);
}

function provenance(run, caller) {
  const labels = labelPairs(run).map((pair) => h("a.tag", { href: url`#/runs?label=${pair}` }, format.clip(pair, 40)));
  const entries = [
    ["Version", run.version && link(url`#/runs?agent=${run.agent}&version=${run.version}`, run.version)],
    ["Labels", labels.length > 0 && h("div.row", labels)],
    ["Priority", run.priority],
    ["User", run.user && link(url`#/runs?user=${run.user}`, run.user)],
    ["Owner", run.owner && link(url`#/runs?owner=${run.owner}`, run.owner)],
    ["Started by", run.actor && actorLink(run.actor, isAdmin(caller))],
    ["Sources", run.sources && sourceList(run.sources)],
    ["Fork of", run.forked_from && h("div.row", runLink(run.forked_from), link(url`#/runs/${run.forked_from}/compare/${run.id}`, "Show the differences"))],
    ["Waits behind", run.waiting_behind && h("div.row", run.waiting_behind.map(runLink))],
    ["Joined", runLink(run.joined)],
    ["Retried as", runLink(run.retried_as)],
    ["Continues", runLink(run.continued_from)],
    ["Continued as", runLink(run.continued_as)],
    ["Latest run", run.latest !== run.continued_as && runLink(run.latest)],
  ];
  return entries.some(([, fact]) => fact) && h("section.card.padded", facts(entries));
}

/** An empty owner names the admin token and channels. Without one, the page would open the caller's own session. */
const sessionLink = ({ agent, session, owner }, caller) =>
  link(url`#/sessions/${agent}/${session}` + ((owner ?? null) === (caller?.id ?? null) ? "" : url`?owner=${owner}`), session);

/** For a caller who may answer the run's questions, and can open nothing that the whole page links to. */
const questionsSummary = (run) => [
  h("p.small", link("#/inbox", "Inbox"), h("span.muted", " / "), h("span.mono.muted", run.id)),
  heading([run.agent, runBadge(run)], ["Started ", time(run.created), ". You can see only its questions to you."]),
  ticketLine(run),
  run.questions.length === 0 && h("p.card.padded.muted", "It has no open question for you."),
];

function summary(run, agent, act, caller, trace, stalledChild) {
  function button(title, action) {
    const isRefused = !mayChange(caller) && ["fork", "retry", "settle", "cancel"].includes(action);
    return h(action === "cancel" ? "button.danger" : "button",
      { onclick: () => act[action](), "data-key": action, disabled: isRefused, title: isRefused && actions.READ_ONLY }, title);
  }
  return [
    h("p.small", link("#/runs", "Runs"), h("span.muted", " / "),
      run.parent && [link(url`#/runs/${run.parent}`, `Parent ${format.shortID(run.parent)}`), h("span.muted", " / ")],
      h("span.mono.muted", run.id)),
    heading([h("a.plain", { href: url`#/agents/${run.agent}`, title: "Open agent" }, run.agent), runBadge(run), failedLink(run)],
      ["Started ", time(run.created),
        run.session && [" in session ", sessionLink(run, caller)],
        !run.question && !run.stalled && run.waiting_for && ` · waiting for ${format.clip(run.waiting_for, 300)}`],
      isEditable(agent) && mayChange(caller) && h("a.button", { href: url`#/builder/${run.agent}?run=${run.id}` }, "Edit agent"),
      run.ended && !run.rows && button("Save as case", "save"),
      run.ended && run.rows && [button("Download CSV", "csv"), button("Download JSON Lines", "jsonl")],
      !run.rows && button("Compare", "compare"),
      actions.canFork(run) && button("Fork", "fork"),
      actions.canRetry(run) && button("Retry", "retry"),
      stalledChild?.stalled.unsettled && button("Settle", "settle"),
      !run.ended && button("Cancel run", "cancel")),
    ticketLine(run),
    run.stalled && stallNotice(run),
    stalledChild && notice("bad", "It waits for a stalled child", [runLink(stalledChild.id), `: ${stalledChild.stalled.reason}.`]),
    (run.status === "failed" || run.error?.code === "undo_failed") && problem(run.error),
    actions.discardsNotice(actions.discardsOf([run.id])),
    run.warnings?.length > 0 && notice("warn", format.counted(run.warnings.length, "warning"),
      run.warnings.map(({ message }) => [format.sentence(message), h("br")])),
    run.truncated && notice("warn", "The answer ended at the model's token limit"),
    progressCard(run, trace.isLarge && !trace.pageOf(run.id) && trace.runs.get(oldestOpenChild(run))),
  ];
}

const figures = (run, caller) => [
  stats([
    ["Duration", format.elapsed(run.created, run.ended)],
    ["Tokens", format.tokens(run.usage), format.tokensInAndOut(run.usage)],
    ["Cost", format.cost(run.usage, run.unpriced)],
    ["Attempts", run.attempts],
  ]),
  provenance(run, caller),
];

/** Offers the run's relatives first, and then the newest runs of its agent. */
async function chooseAndCompare(run, signal) {
  const { runs } = await listRuns({ agent: run.agent }, 25, signal);
  const options = new Map([[run.forked_from, "The original"], [run.retried_as, "The retry"]].filter(([id]) => id));
  for (const other of runs) {
    if (other.id === run.id || options.has(other.id)) continue;
    options.set(other.id, `${stateName(other.status)} ${format.relative(other.created)}: ${format.clip(format.text(other.input, 0), 40)}`);
  }
  const choice = h("select", [...options].map(([id, title]) => h("option", { value: id }, `${format.shortID(id)} · ${title}`)));
  const typed = h("input", { placeholder: "Eight or more characters", autocomplete: "off" });
  const isConfirmed = await confirmed("Compare with another run", "", "Compare runs",
    options.size > 0 && h("label.field", h("span", "Run"), choice), h("label.field", h("span", options.size ? "Or its id" : "Its id"), typed));
  const other = typed.value.trim() || choice.value;
  if (isConfirmed && other) location.hash = other === run.forked_from ? url`#/runs/${other}/compare/${run.id}` : url`#/runs/${run.id}/compare/${other}`;
}

export function runPage({ name: id, rest, query, caller, signal }) {
  if (rest[0] === "compare" && rest[1]) return comparePage([id, rest[1]], signal);
  const [top, questions, body] = [h("div.stack", loading()), h("div.stack"), h("div.stack")];
  const [aboveFiles, belowFiles, bottom] = [h("div.stack"), h("div.stack"), h("div.stack")];
  const [files, showFiles] = runFiles(signal);
  const [problems, report] = problemArea(top);
  const [[actionProblems, reportAction], [recordProblems, reportRecords]] = [problemArea(), problemArea()];
  const [trace, stream] = [new Trace(id, query.get("page") ?? "last"), new AbortController()];
  let run, agent, graph, stalledChild;
  // The address names the step that was opened last, and the child run that it belongs to.
  let isSeeking = query.has("step");

  const reporting = (action) => async (...given) => {
    reportAction(null);
    try {
      await action(...given);
    } catch (error) {
      if (signal.aborted) return;
      reportAction(error);
      actionProblems.scrollIntoView({ block: "nearest" });
    }
  };
  const changing = (action, then) => reporting(async (...given) => {
    const outcome = await action(...given);
    if (outcome?.failed) throw outcome.errors[0].error;
    if (outcome && !signal.aborted) then(outcome.answers[0]);
  });
  const visit = (next) => { location.hash = url`#/runs/${next.id}`; };
  const act = {
    cancel: changing(() => actions.cancel([run]), update),
    retry: changing(() => actions.retry([run]), visit),
    settle: changing(() => actions.settleChildren(run), () => [refresh(), refreshStalls()]),
    fork: changing(async (step) => {
      const origin = step?.run ?? id;
      const view = await api(withQuery(url`/v1/runs/${origin}`, { page: trace.pageOf(origin)?.number }), { signal });
      return actions.fork([view], null, step?.key);
    }, visit),
    save: reporting(() => saveAsCase([run])),
    compare: reporting(() => chooseAndCompare(run, signal)),
    csv: reporting(() => saveResults(run, "csv", signal)),
    jsonl: reporting(() => saveResults(run, "jsonl", signal)),
  };
  const records = new Records(trace);
  const views = new StepViews({
    trace, records, caller, signal, redraw: render,
    fork: (step) => mayChange(caller) && actions.canFork(run) && actions.canForkFrom(step) && (() => act.fork(step)),
    reveal: (step) => {
      list.changing(() => list.reveal(step))();
      (isStory() ? story : body).querySelector(`.details[data-step="${CSS.escape(keyOf(step))}"]`)?.parentElement.scrollIntoView({ block: "nearest" });
    },
  });
  const list = new StepList({
    trace, views, redraw: render, didFold: () => [trace.isPolled && [refresh(), refreshChildren()], refreshRecords()],
    didToggle: (step) => remember({ page: trace.pageOf(id) && (step ? trace.pageOf(id).number : trace.page), step: step?.key, of: step?.run !== id && step?.run }),
  });
  const [waterfall, transcript] = [new Waterfall(list), new Transcript(list, records)];
  const story = h("div.story", transcript.element, h("div.stack", aboveFiles, files, belowFiles));
  if (isSeeking) list.open(query.get("of") ?? id, query.get("step"));

  const isStory = () => !trace.isLarge && (agent?.kind === "Agent" || run.steps.some((step) => step.kind === "model"));
  const showMoreRows = list.changing(() => { trace.stepsMax *= 2; });

  function turn(page) {
    trace.page = page;
    remember({ page });
    transcript.turn(page === "last" && !run.ended);
    refresh();
  }

  function outputCard() {
    if (isStory() && !run.ended && !trace.pageOf(id)?.next) return card("Now", transcript.now());
    const output = run.ended ? run.output : !trace.isPolled && trace.streamed(id) || null;
    if (output === null) return card("Output", h("p.padded.muted", run.ended ? "No output." : "No output yet."));
    const isProse = isStory() && typeof output === "string" && !/^\s*[[{]/.test(output);
    return card("Output", isProse ? h("div.markdown.outcome", { tabindex: 0 }, markdown(output)) : value(output));
  }

  function render() {
    if (!run || signal.aborted) return;
    if (run.questions_only) {
      patch(top, questionsSummary(run));
      return showQuestions(questions, run);
    }
    const [isTold, steps, page] = [isStory(), trace.steps(id), trace.pageOf(id)];
    transcript.element.hidden = !isTold;
    story.classList.toggle("has-transcript", isTold);
    patch(top, summary(run, agent, act, caller, trace, !run.ended && stalledChild || null), !isTold && figures(run, caller));
    showQuestions(questions, run);
    if (isTold) transcript.render(run);
    patch(body,
      run.rows ? h("div.stack", failedRows(trace.runs.get(id) ?? run, showMoreRows)) : h("div.halves", card("Input", value(run.input)), outputCard()),
      h("div.stack", graph && flowCard(graph, run, steps, page)),
      h("div.stack", networkCard(trace, run, views.reveal)),
      page && pager(page, turn),
      !isTold && card("Steps", waterfall.render(run)));
    patch(aboveFiles, isTold && [figures(run, caller), contextCard(steps)]);
    patch(belowFiles, isTold && callsCard(steps));
    showFiles(run);
    patch(bottom, run.error?.details?.traceback && card("Traceback", traceback(run.error.details.traceback)));
    const opened = isSeeking && (isTold ? story : body).querySelector(".details:not(:has(.loading))");
    if (!opened) return;
    isSeeking = false;
    opened.parentElement.scrollIntoView();
  }

  function update(view) {
    const cause = !run && !isSeeking && view.status === "failed" && view.steps.findLast((step) => step.error?.message === view.error?.message);
    if (cause) list.open(id, cause.key);
    // The stream and a request may overtake each other.
    if (!run?.ended || view.ended && trace.isPolled && view.page) run = view;
    render();
  }

  const refresh = poll(signal, 3000, async () => {
    if (run?.ended && graph !== undefined && !trace.isStale(id)) return;
    let view = await trace.read(id, signal);
    // Events name a run by its whole id, and the address may have a prefix.
    if (view.id !== id) return location.replace(withQuery(url`#/runs/${view.id}`, Object.fromEntries(query)));
    if (view.questions_only) {
      run = view;
      return render();
    }
    // A long run opens at the step in the address. Otherwise it opens at its end, unless it has completed.
    const isSought = isSeeking && !query.has("of");
    if (!run && trace.pageOf(id) && !query.has("page") && (isSought || view.status === "completed")) {
      if (isSought) await trace.seek(query.get("step"), signal);
      else trace.page = 1;
      view = await trace.read(id, signal);
    }
    if (trace.isPolled) stream.abort();
    else if (!run) follow(id, AbortSignal.any([signal, stream.signal]), receive, report);
    update(view);
    refreshChildren();
    if (trace.isPolled) refreshRecords();
    if (graph !== undefined) return;
    agent = await api(url`/v1/agents/${run.agent}`, { signal }).catch(absent);
    graph = !run.rows && await graphOf(agent, signal);
    render();
  }, report);
  const refreshChildren = poll(signal, 3000, () => run && !run.questions_only && trace.isPolled
    && trace.refresh(new Set([...(isStory() ? transcript : waterfall).unfoldedRuns, oldestOpenChild(run)].filter(Boolean)), signal).then(render));
  const refreshStalls = poll(signal, 3000, async () => {
    const { runs } = run && !run.ended && !run.questions_only && oldestOpenChild(run) ? await listRuns({ stalled: "true" }, 100, signal) : { runs: [] };
    stalledChild = runs.find((each) => each.stalled && (each.parent === id || trace.runs.has(each.parent)));
  });
  const refreshRecords = poll(signal, 700, async () => {
    for (const each of run && !run.questions_only && isStory() ? transcript.shownRuns : []) await records.update(each, signal, renderSoon);
  }, reportRecords);
  const [renderSoon, refreshSoon] = [throttled(render, 100), throttled(refresh, 400)];

  function receive(name, event) {
    if (trace.isPolled) return refreshSoon();
    trace.receive(name, event);
    if (trace.isPolled) stream.abort();
    if (event.run === id && hasEnded(name)) {
      run = event.data;
      refreshRecords();
    } else if (name !== "chunk" && name !== "reasoning") refreshSoon();
    renderSoon();
  }

  poll(signal, 500, () => run?.ended || render());
  addEventListener("answered", refresh, { signal });
  const logs = isAdmin(caller) && !caller?.namespace && runLogs(id, () => run?.ended, signal);
  return [problems, top, actionProblems, questions, body, recordProblems, story, logs, bottom];
}
