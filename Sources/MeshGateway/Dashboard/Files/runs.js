// The list of runs. Its filters and its page are part of the address.

import { api, listRuns, poll, url } from "./api.js";
import { h, patch } from "./dom.js";
import * as format from "./format.js";
import { badge, empty, heading, loading, problemArea, stateName, table, time } from "./widgets.js";

const PAGE_SIZE = 25;
const STATUSES = ["pending", "running", "input_required", "completed", "failed", "canceled"];

const COLUMNS = [
  ["Run", (run) => h("a.cover", { href: url`#/runs/${run.id}` },
    h("strong.clip", run.agent), h("span.mono.muted.small", format.shortID(run.id), run.parent && " · child"))],
  ["Status", (run) => badge(run.status)],
  ["Input", (run) => (run.input === null ? "–" : format.clip(format.text(run.input, 0), 200)), "wide fill muted"],
  ["Session", (run) => format.clip(run.session ?? "–", 16), "wide nowrap"],
  ["Tokens", (run) => format.tokens(run.usage), "wide number"],
  ["Cost", (run) => format.cost(run.usage), "wide number"],
  ["Duration", (run) => format.elapsed(run.created, run.ended), "wide number"],
  ["Started", (run) => time(run.created), "number"],
];

const address = (filter) => `#/runs?${new URLSearchParams(Object.entries(filter).filter(([, value]) => value))}`;

export function runsPage({ query, signal }) {
  let filter = Object.fromEntries(["agent", "session", "status", "after"].map((name) => [name, query.get(name) ?? ""]));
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
    poll(current, 2500, async () => render(await listRuns(filter, PAGE_SIZE, current)), report);
  }

  function apply(event) {
    event.preventDefault();
    const changed = { ...Object.fromEntries(new FormData(form)), after: "" };
    if (address(changed) === address(filter)) return;
    filter = changed;
    history.replaceState(null, "", address(filter));
    load();
  }

  const names = h("datalist", { id: "agent-names" });
  const form = h("form.filters", { role: "search", onchange: apply, onsubmit: apply },
    h("label.field", h("span", "Agent"), h("input", { name: "agent", value: filter.agent, list: names.id, placeholder: "Any" })),
    h("label.field", h("span", "Status"), h("select", { name: "status" }, h("option", { value: "" }, "Any"),
      STATUSES.map((status) => h("option", { value: status, selected: status === filter.status }, stateName(status))))),
    h("label.field", h("span", "Session"), h("input", { name: "session", value: filter.session, placeholder: "Any" })),
    names);
  // The names are only suggestions, and the list reports a node that does not answer.
  api("/v1/agents", { signal }).then(({ agents }) => patch(names, agents.map(({ name }) => h("option", name))), () => {});
  load();
  return [heading("Runs", "Every invocation of an agent, newest first."), form, problems, list];
}
