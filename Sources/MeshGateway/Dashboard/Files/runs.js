// The list of runs. Its filters and its page are part of the address.

import { api, listRuns, poll, url } from "./api.js";
import { h, patch } from "./dom.js";
import * as format from "./format.js";
import { empty, heading, labelPairs, loading, notice, problemArea, runBadge, stateName, table, tag, time } from "./widgets.js";

const PAGE_SIZE = 25;
const STATUSES = ["pending", "running", "stalled", "input_required", "completed", "failed", "canceled"];

const FIELDS = ["agent", "session", "status", "label", "version", "q", "after"];

const COLUMNS = [
  ["Run", (run) => h("a.cover", { href: url`#/runs/${run.id}` },
    h("strong.clip", run.agent), h("span.mono.muted.small", format.shortID(run.id), run.parent && " · child"))],
  ["Status", (run) => runBadge(run)],
  ["Input", (run) => [
    h("p.clip", run.input === null ? "–" : format.clip(format.text(run.input, 0), 200)),
    run.stalled && h("p.clip.small", `Stalled: ${run.stalled.reason}`),
    h("div.row", labelPairs(run).slice(0, 3).map((pair) => tag(format.clip(pair, 32)))),
  ], "wide fill muted"],
  ["Version", (run) => format.clip(run.version ?? "–", 12), "wide nowrap"],
  ["Session", (run) => format.clip(run.session ?? "–", 16), "wide nowrap"],
  ["Tokens", (run) => format.tokens(run.usage), "wide number"],
  ["Cost", (run) => format.cost(run.usage), "wide number"],
  ["Duration", (run) => format.elapsed(run.created, run.ended), "wide number"],
  ["Started", (run) => time(run.created), "number"],
];

const address = (filter) => `#/runs?${new URLSearchParams(Object.entries(filter).filter(([, value]) => value))}`;

/** The API's parameters for a filter of this page. To the API, a stalled run is running. */
function parameters({ status, label, ...rest }) {
  return { ...rest, label: label.split(/,\s*(?=[\w./-]+=)/), ...(status === "stalled" ? { stalled: "true" } : { status }) };
}

function stalledNotice({ runs, next }) {
  const count = next ? `At least ${runs.length} runs are` : runs.length === 1 ? "1 run is" : `${runs.length} runs are`;
  return runs.length > 0 && notice("bad", `${count} stalled`,
    ["They do not fit their agent's code. ", h("a", { href: address({ status: "stalled" }) }, "Show stalled runs")]);
}

export function runsPage({ query, signal }) {
  let filter = Object.fromEntries(FIELDS.map((name) => [name, query.get(name) ?? ""]));
  let loader;
  const list = h("div.card");
  const [problems, report] = problemArea(list);

  function render({ runs, next }) {
    const isFiltered = Object.values(filter).some(Boolean) || next;
    patch(list, runs.length ? table(COLUMNS, runs, (run) => run.id)
      : isFiltered ? empty("search", "No runs match", next ? "Older runs may match. Continue with the next page." : "Change or clear the filters.")
        : empty("runs", "No runs yet", "Try an agent on its page, or start one from a terminal.", 'meshnode run AGENT "Hello"'),
    (next || filter.after) && h("footer.row.end",
      filter.after && h("a.button", { href: address({ ...filter, after: "" }) }, "Newest"),
      next && h("a.button", { href: address({ ...filter, after: next }) }, "Older")));
  }

  function load() {
    loader?.abort();
    loader = new AbortController();
    const current = AbortSignal.any([signal, loader.signal]);
    patch(list, loading());
    poll(current, 2500, async () => render(await listRuns(parameters(filter), PAGE_SIZE, current)), report);
  }

  function apply(event) {
    event.preventDefault();
    const changed = { ...Object.fromEntries(new FormData(form)), after: "" };
    if (address(changed) === address(filter)) return;
    filter = changed;
    history.replaceState(null, "", address(filter));
    load();
  }

  const field = (title, name, placeholder) =>
    h("label.field", h("span", title), h("input", { name, value: filter[name], placeholder }));
  const names = h("datalist", { id: "agent-names" });
  const form = h("form.filters", { role: "search", onchange: apply, onsubmit: apply },
    h("label.field", h("span", "Agent"), h("input", { name: "agent", value: filter.agent, list: names.id, placeholder: "Any" })),
    h("label.field", h("span", "Status"), h("select", { name: "status" }, h("option", { value: "" }, "Any"),
      STATUSES.map((status) => h("option", { value: status, selected: status === filter.status }, stateName(status))))),
    field("Session", "session", "Any"), field("Labels", "label", "name=value, …"), field("Version", "version", "Any"),
    field("Search", "q", "Words"),
    names);
  // The names are only suggestions, and the list reports a node that does not answer.
  api("/v1/agents", { signal }).then(({ agents }) => patch(names, agents.map(({ name }) => h("option", name))), () => {});
  const stalls = h("div.stack");
  poll(signal, 10_000, async () => patch(stalls, stalledNotice(await listRuns({ stalled: "true" }, PAGE_SIZE, signal))));
  load();
  return [heading("Runs", "Every invocation of an agent, newest first."), stalls, form, problems, list];
}
