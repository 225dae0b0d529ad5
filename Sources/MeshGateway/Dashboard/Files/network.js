// What the sandboxes of a run and of its children have sent to the network.

import { h } from "./dom.js";
import * as format from "./format.js";
import { badge } from "./widgets.js";

function outcomeBadge({ outcome, status }) {
  if (outcome === "answered") return badge(`answered with ${status}`, status < 400 ? "good" : "bad");
  return outcome === "pending" ? badge("no answer yet", "busy") : badge("outcome unknown", "warn");
}

const action = ({ method, url, branches }) => (branches ? `push of ${branches.join(", ")} to ${url}` : `${method} ${url}`);

/** A write causes no event, so the view of a run knows more of an unfinished step than the trace does. */
function networkSteps(trace, id, view = trace.runs.get(id)) {
  const written = new Map(view?.steps?.map(({ key, writes }) => [key, writes]));
  return trace.steps(id).flatMap((step) => {
    const writes = step.network ? step.writes : written.get(step.key) ?? step.writes;
    const own = writes || step.network ? [{ ...step, writes }] : [];
    return step.child ? [...own, ...networkSteps(trace, step.child)] : own;
  });
}

function readCounts(steps) {
  const counts = new Map();
  for (const [host, count] of steps.flatMap(({ network }) => Object.entries(network?.reads ?? {}))) {
    counts.set(host, (counts.get(host) ?? 0) + count);
  }
  return [...counts].sort().map(([host, count]) => `${format.counted(count, "read")} from ${host}`).join(" · ");
}

/** `reveal(step)` opens a step. */
export function networkCard(trace, run, reveal) {
  const steps = networkSteps(trace, run.id, run);
  const row = (step, mark, text) => h("li", mark, text, h("div.row",
    step.copied && h("small.muted", "copied"), step.run !== run.id && h("small.muted", trace.runs.get(step.run)?.agent),
    h("button.slight.mono", { onclick: () => reveal(step) }, step.key)));
  const rows = steps.flatMap((step) => [
    ...(step.writes ?? []).map((write) => row(step, outcomeBadge(write), h("code", action(write)))),
    ...(step.network?.refusals ?? []).map((text) => row(step, badge("refused", "bad"), h("span", text))),
  ]);
  return steps.length > 0 && h("section.card.network", { "aria-label": "Network" }, h("header", h("h2", "Network")),
    rows.length > 0 && h("ol", rows), h("p.muted", readCounts(steps)),
    trace.isPolled && h("p.muted", "This covers only the steps of this page, and the children that you have unfolded."));
}
