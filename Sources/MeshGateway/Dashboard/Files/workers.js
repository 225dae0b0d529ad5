// The attached workers, and the versions of the agents that they execute.

import { api, url, withQuery } from "./api.js";
import { actionButton, filters, isAdmin, liveArea, textField } from "./controls.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { badge, card, confirmed, empty, heading, notice, problemArea, stats, table, tag } from "./widgets.js";

const sum = (items, name) => items.reduce((total, item) => total + item[name], 0);
const state = (worker) => (worker.frozen ? h("span.badge.bad", "Frozen") : badge(worker.draining ? "draining" : worker.retired ? "retired" : "ready"));

function served(worker) {
  const agents = worker.agents.map((name) => {
    const { version, source } = worker.versions?.[name] ?? {};
    return [name, (version ?? source) && `@${format.clip(version ?? source, 16)}`, worker.inactive.includes(name) && " (inactive)"];
  });
  return [...agents.map((parts) => parts.filter(Boolean).join("")), ...worker.actors];
}

const WORKER_COLUMNS = [
  ["Worker", (worker) => [h("strong.breaks", worker.instance), h("p.muted.small", [worker.worker, `on ${worker.node}`].filter(Boolean).join(" "))]],
  ["State", state],
  ["Serves", (worker) => h("div.row", served(worker).map(tag)), "wide"],
  ["Slots in use", (worker) => `${worker.busy} of ${worker.slots}`, "number"],
];

const DEPLOY_STATES = { current: ["good", "Current"], starting: ["warn", "Starting"], earlier: ["idle", "Earlier"], rolled_back: ["idle", "Rolled back"] };

const DEPLOY_COLUMNS = [
  ["Project", (row) => [h("strong.breaks", row.project), h("p.mono.muted", row.version)]],
  ["State", (row) => h(`span.badge.${DEPLOY_STATES[row.state][0]}`, DEPLOY_STATES[row.state][1])],
  ["Deployed", (row) => row.deployed && new Date(row.deployed).toLocaleString(), "wide"],
  ["Workers", (row) => format.number(row.workers), "wide number"],
  ["Open", (row) => format.number(row.open), "number"],
  ["Stalled", (row) => format.number(row.stalled), "wide number"],
];

function warnings(workers, versions) {
  return [
    workers.filter(({ frozen }) => frozen).map(({ instance }) =>
      notice("bad", `${instance} is frozen, and gets no new runs`, "Look for a blocking call in an async handler.")),
    versions.filter(({ workers: count, open, deployed }) => !count && open && !deployed).map(({ agent, version, open }) =>
      notice("warn", `${agent} has ${format.counted(open, "open run")} of ${version ? `version ${version}` : "no version"}, which no worker serves`)),
  ];
}

export function workersPage({ name, query, caller, signal }) {
  const area = liveArea(signal, 3000);
  const [problems, report] = problemArea();

  async function pin({ agent, version, pinned }) {
    const consequence = pinned ? "New runs will go to its newest attached version." : `New runs will go to version ${version} while it has a worker.`;
    if (!await confirmed(`${pinned ? "Unpin" : "Pin"} ${agent}?`, consequence, pinned ? "Unpin" : "Pin")) return null;
    await api(url`/v1/agents/${agent}/version`, { method: "PUT", body: { version: pinned ? null : version } });
    area.refresh();
    return pinned ? `Unpinned ${agent}` : `Pinned ${agent} to ${version}`;
  }

  const runs = ({ agent, version }, count, status) => (count ? h("a", { href: withQuery("#/runs", { agent, version, status }) }, format.number(count)) : "0");
  const versionColumns = [
    ["Agent", (row) => [h("a.breaks", { href: url`#/agents/${row.agent}` }, row.agent),
      h("p.mono.muted.breaks", { title: row.given ? null : "Derived from the source" }, row.version ?? "no version")]],
    ["New runs", (row) => h("div.row", row.current ? h("span.badge.good", "Current") : h("span.badge.idle", "None"), row.pinned && tag("Pinned"))],
    ["Workers", (row) => format.number(row.workers), "wide number"],
    ["Open", (row) => runs(row, row.open), "number"],
    ["Stalled", (row) => runs(row, row.stalled, "stalled"), "wide number"],
    ["", (row) => isAdmin(caller) && (row.pinned || (row.given && row.workers > 0))
      && actionButton("button.slight", row.pinned ? "Unpin" : "Pin", report, () => pin(row)), "number"],
  ];

  const form = filters(textField("Search", "q", query.get("q") ?? name, { placeholder: "Agent, version or node" }), ({ q }) => area.show(async (current) => {
    const [{ workers: all }, { versions: known }] = await Promise.all(["/v1/workers", "/v1/versions"].map((path) => api(path, { signal: current })));
    // Projects belong to no namespace.
    const { deploys: deployed } = caller?.namespace ? { deploys: [] } : await api("/v1/deploys", { signal: current });
    if (!all.length && !known.length && !deployed.length) {
      return h("div.card", empty("workers", "No workers are attached", "A worker executes the agents of a Python file.", "meshnode worker agents.py"));
    }
    const matches = (...texts) => texts.join(" ").toLowerCase().includes(q.trim().toLowerCase());
    const workers = all.filter((worker) => matches(worker.instance, worker.worker, worker.node, ...served(worker)));
    const versions = known.filter(({ agent, version }) => matches(`${agent}@${version ?? ""}`)
      || workers.some((worker) => matches(worker.instance, worker.worker, worker.node) && worker.agents.includes(agent)));
    const deploys = deployed.filter(({ project, version }) => matches(`${project}@${version}`));
    if (!workers.length && !versions.length && !deploys.length) return h("div.card", empty("search", "Nothing matches", "Change or clear the search."));
    return [
      stats([
        ["Workers", workers.length], ["Slots in use", `${format.number(sum(workers, "busy"))} of ${format.number(sum(workers, "slots"))}`],
        ["Open runs", format.number(sum(versions, "open"))], ["Stalled runs", format.number(sum(versions, "stalled"))],
      ]),
      h("div.stack", warnings(workers, versions)),
      deploys.length > 0 && card("Deploys", table(DEPLOY_COLUMNS, deploys, ({ project, version }) => `${project}@${version}`)),
      versions.length > 0 && card("Versions", table(versionColumns, versions, ({ agent, version }) => `${agent}@${version}`)),
      card("Attached workers", workers.length ? table(WORKER_COLUMNS, workers, ({ node, instance }) => `${node}/${instance}`)
        : empty("workers", "None is attached", "Runs wait until a worker attaches.", "meshnode worker agents.py")),
    ];
  }));
  return [heading("Workers", "The processes that execute agents written in code, and their versions."), form, problems, area.element];
}
