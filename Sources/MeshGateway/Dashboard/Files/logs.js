// The log lines of one run. Each node keeps its own, so every member is asked.

import { absent, api, poll, withQuery } from "./api.js";
import { h, patch } from "./dom.js";
import { badge, card, table } from "./widgets.js";

const LINES_MAX = 200;
const TONES = { warning: "warn", error: "bad", critical: "bad" };
const COLUMNS = [
  ["Time", (line) => new Date(line.time).toLocaleTimeString()],
  ["Level", (line) => badge(line.level, TONES[line.level])],
  ["Node", (line) => line.node],
  ["Message", (line) => h("span.mono.logline", line.message)],
];

/** The card stays away while there are no lines. `hasEnded` tells whether more may come. */
export function runLogs(run, hasEnded, signal) {
  const element = h("div.stack");
  const places = new Map();
  let lines = [];
  let readsAfterEnd = 0;

  async function read({ id, name }) {
    const page = await api(withQuery("/v1/logs", { run, node: id, after: places.get(id), lines: 4096 }), { signal });
    places.set(id, page.next);
    lines.push(...page.logs.map((line) => ({ ...line, node: name })));
  }

  poll(signal, 2000, async () => {
    if (hasEnded() && ++readsAfterEnd > 2) return;
    const members = (await api("/v1/members", { signal }).catch(absent))?.members.filter(({ state }) => state === "alive") ?? [];
    const answers = await Promise.allSettled(members.map(read));
    const silent = members.filter((_, index) => answers[index].reason).map(({ name }) => name);
    lines = lines.sort((a, b) => a.time.localeCompare(b.time)).slice(-LINES_MAX);
    patch(element, lines.length > 0 && card("Logs", table(COLUMNS, lines, (line) => `${line.node} ${line.id}`),
      lines.length === LINES_MAX && h("p.padded.muted", `These are the last ${LINES_MAX} lines.`),
      silent.length > 0 && h("p.padded.muted", `The log of ${silent.join(", ")} could not be read.`)));
  });
  return element;
}
