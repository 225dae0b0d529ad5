// The list of runs. Its filters and its page are part of the address.

import { api, listRuns, poll, remember, url, withQuery } from "./api.js";
import { endedText, failedLink, progressText } from "./children.js";
import { labeled, mayChange, select } from "./controls.js";
import { h, patch } from "./dom.js";
import { visible } from "./fields.js";
import * as format from "./format.js";
import { Selection } from "./selection.js";
import { TicketTitles } from "./ticket.js";
import { empty, heading, labelPairs, loading, notice, problemArea, runBadge, stateName, table, tabs, tag, time } from "./widgets.js";

const PAGE_SIZES = [25, 50, 100];
const STATUSES = ["pending", "running", "stalled", "input_required", "completed", "failed", "canceled"];
const AGES = ["15m", "1h", "24h", "7d", "30d"];
const FIELDS = ["q", "agent", "status", "since", "until", "session", "user", "owner", "version", "trial", "parent"];
const TRIALS = [["", "Show"], ["false", "Hide"], ["true", "Show only these"]];

const line = (data) => format.clip(format.text(data, 0), 200);

function result(run) {
  if (run.stalled) return h("p.clip.small.failure", `Stalled: ${run.stalled.reason}`);
  if (run.status === "failed") return h("p.clip.small.failure", line(run.error?.message));
  if (!run.ended) return h("p.clip.small.muted", [run.children?.total > 0 && endedText(run), progressText(run)].filter(Boolean).join(" · "));
  return run.output != null && h("p.clip.small.muted", line(run.output));
}

const columnsWith = (titles) => [
  ["Run", (run) => h("a.cover", { href: url`#/runs/${run.id}` }, h("strong.clip", run.agent),
    h("span.mono.muted.small", format.shortID(run.id), run.parent ? " · child" : run.forked_from && " · fork"))],
  ["Status", (run) => [runBadge(run), h("p", failedLink(run))]],
  ["Input and result", (run) => [
    titles.of(run) && h("p.clip", h("strong", visible(titles.of(run)))),
    h("p.clip", run.rows ? format.counted(run.rows, "row") : run.input === null ? "–" : line(run.input)), result(run),
    h("div.row", labelPairs(run).slice(0, 3).map((pair) => tag(format.clip(pair, 32)))),
  ], "fill"],
  ["Version", (run) => format.clip(run.version ?? "–", 12), "wide nowrap", (run) => run.version],
  ["Session", (run) => format.clip(run.session ?? "–", 16), "wide nowrap", (run) => run.session],
  ["Tokens", (run) => format.tokens(run.usage), "wide number"],
  ["Cost", (run) => format.cost(run.usage, run.unpriced), "wide number"],
  ["Duration", (run) => format.elapsed(run.created, run.ended), "wide number"],
  ["Started", (run) => time(run.created), "number"],
];

/** Until the user chooses, child runs show only in the results of a filter. */
const levelOf = ({ parent, ...rest }) => parent || (Object.values(rest).flat().some(Boolean) ? "any" : "none");

/** The API's parameters for a filter of this page. To the API, a stalled run is running. */
const parameters = (filter) => ({
  ...filter, parent: levelOf(filter) !== "any" && levelOf(filter), ...(filter.status === "stalled" && { status: "", stalled: "true" }),
});

function filterOf(query) {
  const filter = Object.fromEntries(FIELDS.map((name) => [name, query.get(name) ?? ""]));
  return { ...filter, label: query.getAll("label"), ...(query.get("stalled") === "true" && { status: "stalled" }) };
}

function stalledNotice({ runs, next }) {
  const count = next ? `At least ${runs.length} runs are` : runs.length === 1 ? "1 run is" : `${runs.length} runs are`;
  return runs.length > 0 && notice("bad", `${count} stalled`,
    ["A stalled run does not fit its agent's code, or has a step that a person must settle. ", h("a", { href: "#/runs?status=stalled" }, "Show stalled runs")]);
}

/** Calls `change` with the new filter. */
function filterForm(filter, change, signal) {
  const labels = filter.label.join(", ");
  function apply(event) {
    event.preventDefault();
    const { label, ...fields } = Object.fromEntries(new FormData(form));
    // A label from a link may itself look like a list.
    patch(toggle, caption({ ...fields, label }));
    change({ ...fields, q: fields.q.trim(), label: label === labels ? filter.label : label.split(/,\s*(?=[\w./-]+=)/) });
  }
  const field = (title, name, placeholder, more) =>
    h("label.field", { class: `filter-${name}` }, h("span", title), h("input", { name, value: filter[name], placeholder, autocomplete: "off", ...more }));
  const [names, ages] = [h("datalist", { id: "agent-names" }), h("datalist", { id: "ages" }, AGES.map((age) => h("option", age)))];
  const times = { list: ages.id, title: "An age such as 24h, a day in UTC such as 2026-03-01, or a time such as 2026-03-01T12:00:00+01:00" };
  const caption = (shown) => {
    const count = Object.values({ ...shown, q: "", parent: "" }).flat().filter(Boolean).length;
    return count ? `Filters (${count})` : "Filters";
  };
  // A phone shows only the search until the user asks for the other fields.
  const toggle = h("button.unfold", {
    type: "button", "aria-expanded": "false", onclick: () => { toggle.ariaExpanded = String(toggle.ariaExpanded === "false"); },
  }, caption(filter));
  const form = h("form.filters", { role: "search", onchange: apply, onsubmit: apply },
    field("Search", "q", "Input, output or error", { type: "search" }), toggle,
    field("Agent", "agent", "Any", { list: names.id }),
    h("label.field", h("span", "Status"), h("select", { name: "status" }, h("option", { value: "" }, "Any"),
      STATUSES.map((status) => h("option", { value: status, selected: status === filter.status }, stateName(status))))),
    field("Since", "since", "24h, 2026-03-01", times), field("Until", "until", "Now", times),
    field("Labels", "label", "name=value, …", { value: labels }),
    field("Session", "session", "Any"), field("User", "user", "Any"), field("Owner", "owner", "Any"), field("Version", "version", "Any"),
    labeled("Evaluations, drafts", select("trial", TRIALS, filter.trial)),
    names, ages, h("button", { hidden: true }));
  // The names are only suggestions, and the list reports a node that does not answer.
  api("/v1/agents", { signal }).then(({ agents }) => patch(names, agents.map(({ name }) => h("option", name))), () => {});
  return form;
}

export function runsPage({ query, caller, signal }) {
  let [filter, after] = [filterOf(query), query.get("after")];
  let size = PAGE_SIZES.find((each) => each === Number(query.get("limit"))) ?? PAGE_SIZES[0];
  let loader, reload, page;
  // The cursors of the newer pages that the user has come through.
  let trail = [];
  const [list, outcome, clearing] = [h("div.card.run-list"), h("div.stack"), h("div.row")];
  const [problems, report] = problemArea(list);
  const selection = new Selection({ filter: () => parameters(filter), redraw: render, reload: () => reload(), signal, mayChange: mayChange(caller) });
  const titles = new TicketTitles(render, signal);
  const state = (cursor) => ({ ...filter, limit: size !== PAGE_SIZES[0] && size, after: cursor });
  const isFiltered = () => Object.values(filter).flat().some(Boolean);

  // The page turns in place, so that the selection stays.
  function pageLink(title, cursor, cursors) {
    const href = withQuery("#/runs", state(cursor));
    const onclick = (event) => {
      if (event.ctrlKey || event.metaKey) return;
      event.preventDefault();
      history.pushState(null, "", href);
      [after, trail] = [cursor, cursors];
      load();
    };
    return h("a.button", { href, onclick, "data-key": title }, title);
  }

  function footer(next) {
    const onchange = ({ target }) => {
      size = Number(target.value);
      remember(state(after));
      load();
    };
    return h("footer.row.apart",
      h("select", { onchange, "aria-label": "Runs per page" }, PAGE_SIZES.map((each) => h("option", { value: each, selected: each === size }, `${each} per page`))),
      h("div.row", after && pageLink("Newest", null, []), trail.at(-1) && pageLink("Newer", trail.at(-1), trail.slice(0, -1)),
        next && pageLink("Older", next, [...trail, after])));
  }

  function render() {
    patch(outcome, selection.report());
    const level = levelOf(filter);
    patch(clearing, isFiltered() && h("a.button", { href: "#/runs" }, "Clear filters"),
      ["none", "any"].includes(level) ? tabs([["none", "Top level"], ["any", "With children"]], level, (parent) => change({ parent }))
        : h("a.button", { href: url`#/runs/${level}` }, `Children of ${format.shortID(level)}`));
    if (!page) return patch(list, loading());
    const { runs, next } = page;
    const columns = [
      [selection.checkbox(runs, "Select this page"), (run) => selection.checkbox([run], `Select run ${format.shortID(run.id)}`), "picker"],
      ...columnsWith(titles).filter(([, , , isUsed]) => !isUsed || runs.some(isUsed)),
    ];
    const hasMore = Boolean(next || after);
    patch(list, (runs.length > 0 || hasMore) && selection.bar(runs, hasMore),
      runs.length ? table(columns, runs, (run) => run.id)
        : isFiltered() || hasMore ? empty("search", "No runs match", next ? "Older runs may match. Continue with the next page." : "Change or clear the filters.")
          : empty("runs", "No runs yet", "Try an agent on its page, or start one from a terminal.", 'meshnode run AGENT "Hello"'),
      (hasMore || runs.length > PAGE_SIZES[0]) && footer(next));
  }

  function load() {
    loader?.abort();
    loader = new AbortController();
    const current = AbortSignal.any([signal, loader.signal]);
    page = null;
    render();
    // A search for words passes over every run.
    reload = poll(current, filter.q ? 15_000 : 2500, async () => {
      const loaded = await listRuns({ ...parameters(filter), after }, size, current);
      if (current.aborted) return;
      page = loaded;
      selection.update(page.runs);
      render();
    }, report);
  }

  function change(changed) {
    if (signal.aborted || withQuery("", { ...filter, ...changed }) === withQuery("", filter)) return;
    [filter, after, trail] = [{ ...filter, ...changed }, null, []];
    selection.clear();
    remember(state(null));
    load();
  }

  const stalls = h("div.stack");
  poll(signal, 10_000, async () => patch(stalls, stalledNotice(await listRuns({ stalled: "true" }, PAGE_SIZES[0], signal))));
  load();
  return [heading("Runs", "The invocations of agents, newest first.", clearing), stalls, filterForm(filter, change, signal), problems, outcome, list];
}
