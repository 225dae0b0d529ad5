// One run, live: its questions, its flow, its steps, and its input and output.

import { absent, api, follow, hasEnded, poll, url } from "./api.js";
import { h, patch, throttled } from "./dom.js";
import * as format from "./format.js";
import { drawGraph, graphOf } from "./graph.js";
import { showQuestions } from "./inbox.js";
import { progress } from "./progress.js";
import { Trace } from "./trace.js";
import { Waterfall } from "./waterfall.js";
import { badge, card, confirmed, heading, loading, problem, problemArea, stats, time, value } from "./widgets.js";

function flowCard(graph, run, steps) {
  const { states, strays } = progress(graph, run, steps);
  return card("Flow", drawGraph(graph, states),
    strays > 0 && h("p.padded.muted", "Some steps are not in this graph. It shows the current definition, which may have changed."));
}

function summary(run, cancel) {
  const link = (href, text) => h("a", { href }, text);
  return [
    h("p.small", link("#/runs", "Runs"), h("span.muted", " / "),
      run.parent && [link(url`#/runs/${run.parent}`, `Parent ${format.shortID(run.parent)}`), h("span.muted", " / ")],
      h("span.mono.muted", run.id)),
    heading([run.agent, badge(run.status)],
      ["Started ", time(run.created),
        run.session && [" in session ", link(url`#/runs?agent=${run.agent}&session=${run.session}`, run.session)],
        !run.question && run.waiting_for && ` · waiting for ${run.waiting_for}`],
      h("a.button", { href: url`#/agents/${run.agent}` }, "Open agent"),
      !run.ended && h("button.danger", { onclick: cancel }, "Cancel run")),
    run.status === "failed" && problem(run.error),
    stats([
      ["Duration", format.elapsed(run.created, run.ended)],
      ["Tokens", format.tokens(run.usage), format.tokensInAndOut(run.usage)],
      ["Cost", format.cost(run.usage)],
      ["Attempts", run.attempts],
    ]),
  ];
}

export function runPage({ name: id, signal }) {
  const [top, questions, body] = [h("div.stack", loading()), h("div.stack"), h("div.stack")];
  const [problems, report] = problemArea(top);
  const [cancelProblems, reportCancel] = problemArea();
  const trace = new Trace();
  const waterfall = new Waterfall(trace, render);
  let run, graph;

  function render() {
    if (!run || signal.aborted) return;
    const output = run.ended ? run.output : trace.streamed(id) || null;
    patch(top, summary(run, cancel));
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
    reportCancel(null);
    await api(url`/v1/runs/${id}/cancel`, { body: {} }).then(update, reportCancel);
  }

  const refresh = poll(signal, 3000, async () => {
    if (run?.ended && graph !== undefined) return;
    const view = await api(url`/v1/runs/${id}`, { signal });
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
  return [problems, top, cancelProblems, questions, body];
}
