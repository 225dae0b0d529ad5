// How far a run has come: its own progress, and the counts of its children.

import { withQuery } from "./api.js";
import { h } from "./dom.js";
import * as format from "./format.js";

const TONES = { completed: "good", failed: "bad", canceled: "idle", open: "busy" };

export const childList = (parent, filter) => withQuery("#/runs", { parent, ...filter });
const totalOf = (run) => run.rows ?? run.children.total;

export function progressText({ progress }) {
  const isPlain = progress?.constructor !== Object;
  return progress != null && format.clip(isPlain ? format.text(progress, 0)
    : Object.entries(progress).map(([name, part]) => `${name}: ${format.text(part, 0)}`).join(" · "), 300);
}

export const failedLink = ({ id, children }) => children?.failed > 0
  && h("a.failed-children", { href: childList(id, { status: "failed" }), title: "List the failed children" }, `${format.number(children.failed)} failed`);

export const endedText = (run) =>
  `${format.number(run.children.total - run.children.open)} of ${format.counted(totalOf(run), run.rows ? "row" : run.ended ? "child run" : "started child run")} ended`;

export function progressCard(run, oldest) {
  const { id } = run;
  const children = run.children?.total ? run.children : null;
  if (!children && run.progress == null) return null;
  const states = Object.keys(TONES).filter((state) => children?.[state]);
  const caption = (state) => `${format.number(children[state])} ${state}`;
  return h("section.card.padded.children", { "aria-label": "Progress" },
    children && [
      h("div.row.apart", h("strong", endedText(run)),
        h("div.row", states.map((state) => h(state === "open" ? "span.badge" : "a.badge",
          { class: TONES[state], href: state !== "open" && childList(id, { status: state }) }, caption(state))),
        h("a.small", { href: childList(id) }, "List all"))),
      h("div.track", states.map((state) => h("div", { class: TONES[state], style: { width: `${children[state] / totalOf(run) * 100}%` } }))),
    ],
    oldest?.waiting_for && h("p.muted", `The oldest open one waits for ${format.clip(oldest.waiting_for, 300)}.`),
    run.progress != null && h("p", progressText(run)));
}
