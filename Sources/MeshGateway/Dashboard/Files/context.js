// How an agent's run has used its context, its cache and its tools.

import { h, svg } from "./dom.js";
import * as format from "./format.js";
import { stepTitle } from "./trace.js";
import { isCall } from "./transcript.js";
import { card } from "./widgets.js";

const TOOLS_MAX = 8;

/** The size of each request to the model, and the part of it that a cache had. */
export function contextCard(steps) {
  const requests = steps.filter(({ kind, usage }) => kind === "model" && usage.tokens_in > 0);
  if (!requests.length) return null;
  const sum = (field) => requests.reduce((total, { usage }) => total + (usage[field] ?? 0), 0);
  const peak = requests.reduce((most, { usage }) => Math.max(most, usage.tokens_in), 0);
  const area = (name, field) => svg("path", {
    class: name, d: `M0 100${requests.map(({ usage }) => `V${(100 - (usage[field] ?? 0) / peak * 100).toFixed(1)}h1`).join("")}V100z`,
  });
  const cuts = steps.filter(({ kind, status }) => kind === "cut" && status === "completed").length;
  const entry = (name, text) => h("span.entry", h("span.swatch", { class: name }), text);
  return card("Context", h("div.context",
    h("p", h("strong", format.number(requests.at(-1).usage.tokens_in)), " tokens in the last request"),
    requests.length > 1 && [
      svg("svg", { viewBox: `0 0 ${requests.length} 100`, preserveAspectRatio: "none", role: "img", "aria-label": "Tokens in each request" },
        area("fresh", "tokens_in"), area("cached", "tokens_cached")),
      h("p.small.muted", `${format.counted(requests.length, "request")} · peak ${format.number(peak)}`, cuts > 0 && ` · ${format.counted(cuts, "cut")}`),
    ],
    sum("tokens_cached") > 0 ? h("div.row.small", entry("cached", `${Math.floor(sum("tokens_cached") / sum("tokens_in") * 100)}% from the cache`), entry("fresh", "new"))
      : h("p.small.muted", "The provider has reported no cached tokens.")));
}

export function callsCard(steps) {
  const calls = steps.filter(isCall);
  const tools = [...Map.groupBy(calls, stepTitle)].sort(([, a], [, b]) => b.length - a.length);
  return calls.length > 1 && card("Calls", h("div.context",
    tools.slice(0, TOOLS_MAX).map(([name, own]) => {
      const failed = own.filter(({ status }) => status === "failed").length;
      return h("div.doing", h("span.clip", name), failed > 0 && h("small.failure.nowrap", `${failed} failed`), h("span.number", format.number(own.length)));
    }),
    tools.length > TOOLS_MAX && h("p.small.muted", `and ${format.counted(tools.length - TOOLS_MAX, "other tool")}`)));
}
