// Cost and tokens over time, from the usage ledger.

import { api, withQuery } from "./api.js";
import { columnChart, swatch } from "./chart.js";
import { agentField, filters, labeled, liveArea, select, textField } from "./controls.js";
import { h } from "./dom.js";
import { downloadCSV } from "./download.js";
import * as format from "./format.js";
import { card, empty, heading, notice, stats, table } from "./widgets.js";

const [HOUR, DAY] = [3_600_000, 86_400_000];
const PERIODS = [["24h", "Last 24 hours"], ["7d", "Last 7 days"], ["30d", "Last 30 days"], ["90d", "Last 90 days"], ["365d", "Last 365 days"]];
const GROUPS = [["agent", "Agent"], ["model", "Model"], ["key", "API key"]];
// Smaller groups share the last color.
const SERIES_MAX = 5;
const ROWS_MAX = 200;

const money = (cost) => (cost ? format.cost({ cost }) : "0");
const MEASURES = {
  cost: { title: "Cost", of: (row) => row.cost, text: money, axisText: (cost) => cost.toLocaleString("en", { maximumSignificantDigits: 4 }) },
  tokens: {
    title: "Tokens", of: (row) => row.tokens_in + row.tokens_out, text: format.number,
    axisText: (count) => count.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 }),
  },
};

const iso = (time) => new Date(time).toISOString().replace(".000", "");
const dayText = (time, year) => new Date(time).toLocaleDateString("en", { timeZone: "UTC", month: "short", day: "numeric", year });

/** `{start, end, step}` in milliseconds, for a period such as 7d or for one date. */
function span(period) {
  const [, count, unit] = /^(\d{1,3})([hd])$/.exec(period) ?? [];
  if (!unit) {
    const start = /^\d{4}-\d\d-\d\d$/.test(period) ? Date.parse(period) : NaN;
    if (Number.isNaN(start)) throw { message: `'${period}' is not a period`, hint: "Choose one from the list." };
    return { start, end: start + DAY, step: HOUR };
  }
  const step = unit === "h" ? HOUR : DAY;
  const end = (Math.floor(Date.now() / step) + 1) * step;
  return { start: end - count * step, end, step };
}

/** The sums of each group, the largest first. */
function groupsOf(rows, by, measure) {
  return [...Map.groupBy(rows, (row) => row[by])].map(([name, own]) => ({
    name, unpriced: own.some((row) => row.unpriced),
    ...Object.fromEntries(["steps", "tokens_in", "tokens_out", "cost"].map((field) => [field, own.reduce((sum, row) => sum + row[field], 0)])),
  })).sort((a, b) => measure.of(b) - measure.of(a));
}

function report({ rows, total }, filter, { start, end, step }) {
  const { by } = filter;
  const measure = MEASURES[filter.show || (total.cost ? "cost" : "tokens")];
  const groups = groupsOf(rows, by, measure);
  const nameOf = ({ name }) => name || (by === "key" ? "No key" : by === "agent" ? "No agent" : "Unknown");
  const series = new Map(groups.map(({ name }, index) => [name, Math.min(index, SERIES_MAX)]));
  const names = [...groups.slice(0, SERIES_MAX).map(nameOf), ...(groups.length > SERIES_MAX ? ["Others"] : [])];

  const columns = Array.from({ length: (end - start) / step }, (_, index) => {
    const time = start + index * step;
    const hour = iso(time).slice(11, 16);
    // A day opens as hours, and an hour as its runs.
    return step === DAY
      ? { label: dayText(time), title: dayText(time, "numeric"), href: withQuery("#/cost", { ...filter, period: iso(time).slice(0, 10) }) }
      : { label: hour, title: `${dayText(time)}, ${hour} UTC`, href: withQuery("#/runs", { agent: filter.agent, since: iso(time), until: iso(time + step) }) };
  }).map((column) => ({ ...column, values: names.map(() => 0) }));
  for (const row of rows) columns[(Date.parse(row.time) - start) / step].values[series.get(row[by])] += measure.of(row);

  const title = `${measure.title} per ${step === DAY ? "day" : "hour"}`;
  const narrowed = (group) => withQuery("#/cost", { ...filter, [by]: group.name, by: by === "agent" ? "model" : "agent" });
  return [
    stats([
      ["Cost", total.unpriced ? format.cost(total) : money(total.cost), "in the currency of your prices"], ["Tokens in", format.number(total.tokens_in)],
      ["Tokens out", format.number(total.tokens_out)], ["Steps", format.number(total.steps), "that used a model"],
    ]),
    h("div.stack", total.unpriced && !total.cost && notice("idle", "These models have no price, so the chart shows tokens", "Give a model a price in its definition, and later runs will have a cost.")),
    card([title, h("span.muted.small", " (UTC)")], columnChart({ name: title, series: names, columns, ...measure })),
    h("div.card", table([
      [GROUPS.find(([each]) => each === by)[1], (group) => h("span.entry", swatch(series.get(group.name)),
        !group.name ? nameOf(group) : h("a.clip", { href: narrowed(group) }, group.name)), "fill"],
      ["Steps", (group) => format.number(group.steps), "wide number"],
      ["Tokens", (group) => format.tokens(group), "number"],
      ["Cost", (group) => format.cost(group), "number"],
      ["Share", (group) => `${Math.round((100 * measure.of(group)) / (measure.of(total) || 1))}%`, "number"],
    ], groups.slice(0, ROWS_MAX), (group) => JSON.stringify(group.name ?? null)),
    groups.length > ROWS_MAX && h("footer.muted.small", `The largest ${ROWS_MAX} of ${format.number(groups.length)}. The CSV file has all.`)),
  ];
}

export function costPage({ query, signal }) {
  const area = liveArea(signal, 30_000);
  const period = query.get("period") ?? "30d";
  const save = h("button", { disabled: true }, "Download CSV");
  const form = filters([
    labeled("Period", select("period", PERIODS.some(([each]) => each === period) ? PERIODS : [...PERIODS, [period, period]], period)),
    labeled("Group by", select("by", GROUPS, query.get("by"))),
    labeled("Show", select("show", [["", "Cost"], ["tokens", "Tokens"]], query.get("show"))),
    agentField(query.get("agent"), signal), textField("Model", "model", query.get("model")), textField("API key", "key", query.get("key")),
  ], (filter) => {
    save.disabled = true;
    area.show(async (current) => {
      const { by, agent, model, key } = filter;
      const times = span(filter.period);
      const usage = await api(withQuery("/v1/usage", {
        by, agent, model, key, since: iso(times.start), until: iso(times.end), interval: times.step === DAY ? "day" : "hour",
      }), { signal: current });
      const fields = ["time", by, "steps", "tokens_in", "tokens_out", "cost", "unpriced"];
      save.onclick = () => downloadCSV("usage.csv", [fields, ...usage.rows.map((row) => fields.map((field) => row[field]))]);
      save.disabled = usage.rows.length === 0;
      return usage.rows.length ? report(usage, filter, times) : h("div.card", agent || model || key
        ? empty("search", "No usage matches", "Change or clear the filters.")
        : empty("cost", "No usage in this period", "Tokens and cost appear here when an agent has called a model."));
    });
  });
  return [heading("Cost", "What model calls have used, over time.", save), form, area.element];
}
