// One run, live: its questions, its flow, its steps, and its input and output.

import { absent, api, follow, hasEnded, poll, url } from "./api.js";
import { h, patch, throttled } from "./dom.js";
import * as format from "./format.js";
import { drawGraph, graphOf } from "./graph.js";
import { showQuestions } from "./inbox.js";
import { progress } from "./progress.js";
import { Trace } from "./trace.js";
import { Waterfall } from "./waterfall.js";
import {
  card, confirmed, facts, heading, labelPairs, loading, notice, problem, problemArea, runBadge, stats, time, value,
} from "./widgets.js";

function flowCard(graph, run, steps) {
  const { states, strays } = progress(graph, run, steps);
  return card("Flow", drawGraph(graph, states),
    strays > 0 && h("p.padded.muted", "Some steps are not in this graph. It shows the current definition, which may have changed."));
}

const link = (href, text) => h("a", { href }, text);
const runLink = (id) => id && h("a.mono", { href: url`#/runs/${id}` }, id);

function stallNotice({ id, stalled, undoing }) {
  return notice("bad", stalled.step ? `Stalled at ${stalled.step}` : "Stalled", [
    format.sentence(stalled.reason), h("br"), "It continues when code that fits attaches. ",
    undoing ? "Cancel it again to end it without undoing its steps." : [
      "Otherwise retry it, here or with ", h("code", `meshnode runs retry ${id}`),
      ". Add ", h("code", "--accept-changes"), " to keep all recorded results.",
    ],
  ]);
}

function provenance(run) {
  const labels = labelPairs(run).map((pair) => h("a.tag", { href: url`#/runs?label=${pair}` }, format.clip(pair, 40)));
  const entries = [
    ["Version", run.version && link(url`#/runs?agent=${run.agent}&version=${run.version}`, run.version)],
    ["Labels", labels.length > 0 && h("div.row", labels)],
    ["Priority", run.priority],
    ["User", run.user],
    ["Fork of", runLink(run.forked_from)],
    ["Retried as", runLink(run.retried_as)],
    ["Continues", runLink(run.continued_from)],
    ["Continued as", runLink(run.continued_as)],
  ];
  return entries.some(([, fact]) => fact) && h("section.card.padded", facts(entries));
}

function summary(run, cancel, retry) {
  const canRetry = !run.retried_as && !run.undoing && (run.stalled || run.status === "failed" || run.status === "canceled");
  return [
    h("p.small", link("#/runs", "Runs"), h("span.muted", " / "),
      run.parent && [link(url`#/runs/${run.parent}`, `Parent ${format.shortID(run.parent)}`), h("span.muted", " / ")],
      h("span.mono.muted", run.id)),
    heading([run.agent, runBadge(run)],
      ["Started ", time(run.created),
        run.session && [" in session ", link(url`#/runs?agent=${run.agent}&session=${run.session}`, run.session)],
        !run.question && !run.stalled && run.waiting_for && ` · waiting for ${run.waiting_for}`],
      h("a.button", { href: url`#/agents/${run.agent}` }, "Open agent"),
      canRetry && h("button", { onclick: retry }, "Retry"),
      !run.ended && h("button.danger", { onclick: cancel }, "Cancel run")),
    run.stalled && stallNotice(run),
    (run.status === "failed" || run.error?.code === "undo_failed") && problem(run.error),
    stats([
      ["Duration", format.elapsed(run.created, run.ended)],
      ["Tokens", format.tokens(run.usage), format.tokensInAndOut(run.usage)],
      ["Cost", format.cost(run.usage)],
      ["Attempts", run.attempts],
    ]),
    provenance(run),
  ];
}

export function runPage({ name: id, signal }) {
  const [top, questions, body] = [h("div.stack", loading()), h("div.stack"), h("div.stack")];
  const [problems, report] = problemArea(top);
  const [actionProblems, reportAction] = problemArea();
  const trace = new Trace();
  const waterfall = new Waterfall(trace, render);
  let run, graph;

  function render() {
    if (!run || signal.aborted) return;
    const output = run.ended ? run.output : trace.streamed(id) || null;
    patch(top, summary(run, cancel, retry));
    showQuestions(questions, run);
    patch(body,
      h("div.stack", graph && flowCard(graph, run, trace.steps(id))),
      card("Steps", waterfall.render(run)),
      h("div.halves", card("Input", value(run.input)),
        card("Output", output === null ? h("p.padded.muted", run.ended ? "No output." : "No output yet.") : value(output))),
      run.error?.details?.traceback && card("Traceback", h("pre.value", format.text(run.error.details.traceback))));
  }

  function update(view) {
    // The stream and a request may overtake each other.
    if (!run?.ended) run = view;
    render();
  }

  async function cancel() {
    if (!await confirmed("Cancel this run?", "Its current steps and its child runs stop. This cannot be undone.", "Cancel run")) return;
    reportAction(null);
    await api(url`/v1/runs/${id}/cancel`, { body: {} }).then(update, reportAction);
  }

  async function retry() {
    const consequence = `A new run keeps the steps before the one that ${run.stalled ? "stalled" : "did not complete"}. `
      + "That step and all later ones execute again, with their effects."
      + (run.stalled ? " A step that was renamed also executes again." : "");
    if (!await confirmed("Retry this run?", consequence, "Retry run")) return;
    reportAction(null);
    await api(url`/v1/runs/${id}/retry`, { body: {} }).then((next) => { location.hash = url`#/runs/${next.id}`; }, reportAction);
  }

  const refresh = poll(signal, 3000, async () => {
    if (run?.ended && graph !== undefined) return;
    const view = await api(url`/v1/runs/${id}`, { signal });
    // Events name a run by its whole id, and the address may have a prefix.
    if (view.id !== id) return location.replace(url`#/runs/${view.id}`);
    if (!run) follow(id, signal, receive, report);
    update(view);
    if (graph !== undefined) return;
    const agent = await api(url`/v1/agents/${run.agent}`, { signal }).catch(absent);
    graph = await graphOf(agent, signal);
    render();
  }, report);
  const [renderSoon, refreshSoon] = [throttled(render, 100), throttled(refresh, 400)];

  function receive(name, event) {
    trace.receive(name, event);
    if (event.run === id && hasEnded(name)) run = event.data;
    else if (name !== "chunk" && name !== "reasoning") refreshSoon();
    renderSoon();
  }

  poll(signal, 500, () => run?.ended || render());
  addEventListener("answered", refresh, { signal });
  return [problems, top, actionProblems, questions, body];
}
