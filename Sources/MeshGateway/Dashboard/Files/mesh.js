// The mesh: its nodes by zone, their hardware, and the served models.

import { absent, api, poll } from "./api.js";
import { h, patch } from "./dom.js";
import * as format from "./format.js";
import { badge, card, empty, heading, loading, notice, problemArea, stats, table, tag, tone } from "./widgets.js";

const sum = (items, valueOf) => items.reduce((total, item) => total + (valueOf(item) ?? 0), 0);
const gpusOf = (member) => member.hardware?.gpus ?? [];

function meter(name, total, free, note) {
  if (!total || free == null) return null;
  const share = (total - free) / total;
  return h("div.meter",
    h("span.clip", { title: name }, name),
    h("span.muted", `${format.bytes(total - free)} of ${format.bytes(total)}`),
    h("div.track", h("div", { class: share > 0.9 ? "warn" : "busy", style: { width: `${(share * 100).toFixed(1)}%` } })),
    note && h("small.muted", note));
}

function gpu(device) {
  const name = `GPU ${device.index} · ${device.model ?? "unknown model"}`;
  const readings = [
    device.utilization_percent != null && `${device.utilization_percent}% busy`,
    device.temperature_celsius != null && `${device.temperature_celsius} °C`,
    device.mig && format.counted(device.mig.length, "MIG instance"),
  ];
  return meter(name, device.memory_total_bytes, device.memory_free_bytes, readings.filter(Boolean).join(" · ")) ?? h("p", name);
}

const ROLES = { none: "Holds no replicas", handing_over: "Hands over its replicas", pending: "Asks to hold no replicas" };

/** The absence of a member without replicas is no fault, so it looks like one that has left. */
const isAway = (member) => member.replicas === "none" && member.state !== "alive";

function nodeCard(member, status) {
  const hardware = member.hardware ?? {};
  const isGone = member.state === "dead" || member.state === "left";
  const figures = isGone ? [`${isAway(member) ? "Away" : format.sentence(member.state)} for ${format.duration(Math.ceil(member.since_s) * 1000)}`] : [
    hardware.cpu_cores && format.counted(hardware.cpu_cores, "core"),
    member.actors != null && format.counted(member.actors, "actor"),
    member.id === status.node.id ? "this node" : member.rtt_ms != null && `${member.rtt_ms.toFixed(1)} ms`,
  ];
  return h("article.card.node", { class: `is-${tone(isAway(member) ? "left" : member.state)}`, "data-key": member.id, "aria-label": member.name },
    h("div.row.apart", h("h3.clip", member.name), badge(isAway(member) ? "away" : member.state)),
    h("p.muted.small", h("span.mono", member.address), ` · v${member.version}`),
    h("p.small", figures.filter(Boolean).join(" · ")),
    ROLES[member.replicas] && h("p.muted.small", ROLES[member.replicas]),
    member.can_be_lost === false && status.members.length > 1 && h("p.muted.small", "Needed for a quorum"),
    !isGone && [
      meter("Memory", hardware.memory_total_bytes, hardware.memory_available_bytes),
      meter("Disk", hardware.disk_total_bytes, hardware.disk_free_bytes),
      gpusOf(member).map(gpu),
      h("div.row",
        member.capabilities.model?.split(",").map(tag),
        Object.entries(member.tags).sort().map(([key, value]) => tag(`${key}=${value}`))),
    ]);
}

function overview(status) {
  const members = status.members.toSorted((a, b) => a.name.localeCompare(b.name));
  const alive = members.filter((member) => member.state === "alive");
  const gpus = alive.flatMap(gpusOf);
  const zones = [...Map.groupBy(members, (member) => member.zone)].sort(([a], [b]) => a.localeCompare(b));
  return [
    stats([
      ["Health", [badge(status.mesh.health), status.mesh.failing && h("span.badge.bad", `${status.mesh.failing.length} failing`)],
        status.mesh.name + (status.mesh.paused ? ", paused" : "")],
      ["Nodes alive", `${alive.length} of ${members.filter((member) => member.state !== "left" && !isAway(member)).length}`,
        zones.some(([zone]) => zone) && `in ${format.counted(zones.length, "zone")}`],
      ["GPUs", gpus.length, gpus.length ? `${format.bytes(sum(gpus, (each) => each.memory_free_bytes))} free` : "none detected"],
      ["Active actors", format.number(sum(alive, (each) => each.actors)),
        `${format.counted(sum(alive, (each) => each.mailbox_depth), "message")} waiting`],
    ]),
    h("div.stack", status.node.warnings.map((warning) => notice("warn", ...warning.split(/: (.*)/s, 2).map(format.sentence)))),
    h("div.zones", zones.map(([zone, nodes]) => h("section.stack", { class: nodes.length > 1 && "several" },
      h("h2", zone ? `Zone ${zone}` : "Nodes"), h("div.grid", nodes.map((node) => nodeCard(node, status)))))),
  ];
}

function deployments(views) {
  const replica = (each) => h("span.badge", { class: tone(each.state), title: each.reason ?? each.state },
    each.node, each.state !== "ready" && ` (${each.state})`);
  const speed = (view) => Math.round(sum(view.replicas, (each) => each.tokens_per_second));
  return card("Models and managed workers", views.length ? table([
    ["Name", (view) => [h("strong", view.name), view.obstacle && h("p.muted.small", format.text(view.obstacle))]],
    ["Kind", (view) => view.kind, "wide"],
    ["State", (view) => badge(view.state)],
    ["Replicas", (view) => h("div.row", view.replicas.length ? view.replicas.map(replica) : "–")],
    ["Scale", (view) => `${view.min} to ${view.max}`, "wide number"],
    ["Queue", (view) => format.number(view.queue), "wide number"],
    ["Tokens/s", (view) => format.number(speed(view) || null), "wide number"],
  ], views, (view) => `${view.kind}/${view.name}`) : empty("mesh", "No models are served",
    "Apply a definition of kind Model, and the mesh runs it on a node that has room.", "meshnode apply -f model.yaml"));
}

export function meshPage({ signal }) {
  const [nodes, models] = [h("div.stack", loading()), h("div.stack")];
  const [problems, report] = problemArea(nodes);
  const [servingProblems, reportServing] = problemArea();
  poll(signal, 1500, async () => patch(nodes, overview(await api("/v1/status", { signal }))), (error) => {
    report(error);
    nodes.classList.toggle("stale", Boolean(error));
  });
  poll(signal, 3000, async () => {
    const serving = await api("/v1/serving", { signal }).catch(absent);
    patch(models, serving && deployments(serving.deployments));
  }, (error) => reportServing(error?.status ? error : null));
  return [heading("Mesh", "Nodes, hardware and models, as this node sees them."), problems, nodes, servingProblems, models];
}
