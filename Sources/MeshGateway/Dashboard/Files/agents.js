// The list of agents, and one agent with its contract and a chat.

import { api, poll, url } from "./api.js";
import { chat } from "./chat.js";
import { actionButton, isAdmin } from "./controls.js";
import { h, patch } from "./dom.js";
import { simplified } from "./form.js";
import { drawGraph, graphOf } from "./graph.js";
import { card, empty, facts, heading, loading, notice, problemArea, tag, value } from "./widgets.js";

const labels = (agent) => [...agent.tags, ...Object.entries(agent.labels).sort().map(([key, text]) => `${key}=${text}`)];
const workers = ({ workers: count }) => count != null
  && h("span.badge", { class: count ? "good" : "warn" }, count === 1 ? "1 worker" : `${count || "No"} workers`);

function typeName(schema, root, depth = 0) {
  const { type, items, enum: choices, anyOf } = simplified(schema, root);
  if (choices) return choices.map((choice) => JSON.stringify(choice)).join(" | ");
  if (anyOf && depth < 3) return anyOf.map((choice) => typeName(choice, root, depth + 1)).join(" | ");
  return type === "array" && items && depth < 3 ? `list of ${typeName(items, root, depth + 1)}` : type ?? "any";
}

function schemaView(title, schema) {
  const { properties = {}, required = [] } = simplified(schema);
  return h("div.schema", h("div.row.apart", h("h3", title), h("code.muted", typeName(schema, schema))),
    Object.entries(properties).map(([name, member]) => h("div.member",
      h("code", name), h("code.muted", typeName(member, schema)), required.includes(name) && h("small.muted", "required"),
      member.description && h("p.muted.small", String(member.description)))),
    Object.keys(schema).length > 1 && h("details", h("summary.small", "JSON Schema"), value(schema)));
}

const contract = (agent) => card("Contract",
  h("div.schema", facts([
    ["Kind", agent.kind], ["Version", agent.version], ["Namespace", agent.namespace], ["Workers", workers(agent)],
    ["Streaming", agent.streaming ? "Yes" : "No"],
    ["Tools", agent.tools.length > 0 && h("div.row", agent.tools.map(tag))],
    ["Labels", labels(agent).length > 0 && h("div.row", labels(agent).map(tag))],
  ])),
  schemaView("Input", agent.input_schema), schemaView("Output", agent.output_schema),
  agent.chunk_schema && schemaView("Chunks", agent.chunk_schema));

const agentCard = (agent) => h("a.card.agent", { href: url`#/agents/${agent.name}`, "data-key": agent.name },
  h("div.row.apart", h("h3.clip", agent.name), h("span.kind", agent.kind)),
  h("p.muted", agent.description || "No description."),
  h("div.row", agent.paused && h("span.badge.warn", "Paused"), workers(agent), [...agent.tools, ...labels(agent)].slice(0, 4).map(tag)));

export function agentsPage({ caller, signal }) {
  const list = h("div.stack", loading());
  const [problems, report] = problemArea(list);
  const search = h("input", { type: "search", placeholder: "Search agents", "aria-label": "Search agents", oninput: render });
  let agents;

  function render() {
    if (!agents) return;
    const matches = agents.filter((agent) => [agent.name, agent.kind, agent.description, agent.namespace, ...labels(agent)]
      .join(" ").toLowerCase().includes(search.value.trim().toLowerCase()));
    patch(list, matches.length ? h("div.grid", matches.map(agentCard)) : h("div.card", agents.length
      ? empty("search", "No agents match", "Search by name, kind, description or label.")
      : empty("agents", "No agents yet", "Apply a YAML agent, or start a Python worker.", "meshnode apply -f agent.yaml")));
  }

  poll(signal, 3000, async () => {
    ({ agents } = await api("/v1/agents", { signal }));
    render();
  }, report);
  return [heading("Agents", "YAML agents, flows and worker functions.", search,
    caller?.role === "admin" && h("a.button", { href: "#/builder?new=Agent" }, "New agent")), problems, list];
}

export function agentPage({ name, caller, signal }) {
  const [top, flow, side, conversation] = [h("div.stack", loading()), h("div.stack"), h("div"), h("div")];
  const [problems, report] = problemArea(top);
  const [queueProblems, reportQueue] = problemArea();
  const queueButton = (title, action, outcome) => actionButton("button", title, reportQueue, async () => {
    await api(url`/v1/agents/${name}/${action}`, { body: {}, signal });
    refresh();
    return outcome;
  }, { "data-key": action });
  const refresh = poll(signal, 5000, async () => {
    const agent = await api(url`/v1/agents/${name}`, { signal });
    patch(top, heading(agent.name, agent.description,
      caller?.role === "admin" && agent.kind !== "Function" && h("a.button", { href: url`#/builder/${name}` }, "Edit"),
      isAdmin(caller) && (agent.paused ? queueButton("Resume queue", "resume", `Resumed the queue of ${name}`)
        : agent.invocable && queueButton("Pause queue", "pause", `Paused the queue of ${name}`)),
      h("a.button", { href: url`#/runs?agent=${name}` }, "View runs")),
    agent.paused && notice("warn", "The queue is paused", "New runs wait until an admin resumes it. Runs that have begun continue."));
    patch(side, contract(agent));
    const form = JSON.stringify([agent.invocable, agent.input_schema]);
    if (conversation.dataset.key !== form) {
      conversation.dataset.key = form;
      conversation.replaceChildren(agent.invocable ? chat(agent, signal)
        : h("div.card", empty("agents", "This is a background task", "It cannot be called.")));
    }
    const graph = await graphOf(agent, signal);
    patch(flow, graph && card("Flow", drawGraph(graph)));
  }, report);
  return [h("p.small", h("a", { href: "#/agents" }, "Agents"), h("span.muted", ` / ${name}`)),
    problems, top, queueProblems, flow, h("div.split", conversation, side)];
}
