// The completed steps that a retry or a fork would execute again.

import { api, url, withQuery } from "./api.js";
import { h, patch } from "./dom.js";
import * as format from "./format.js";
import { notice } from "./widgets.js";

function describe({ repeats, repeats_if_changed: ifChanged, staying_writes: writing = [], complete }) {
  if (complete && !repeats.length && !ifChanged.length && !writing.length) return h("p.muted", "No completed step executes again.");
  const list = (title, keys) => keys.length > 0 && notice("warn", title, format.clip(keys.join(", "), 600));
  return [
    list("These completed steps execute again", repeats),
    list("These may execute again if the code has renamed or changed them", ifChanged),
    list("The network writes of these steps stay in effect, and the new run does not know of them", writing),
    !complete && h("p.muted", "Steps that cannot be listed, such as those of an expired child or of very many runs, may also execute again."),
  ];
}

/** For a dialog. It calls `load` again whenever one of the controls changes. */
function following(controls, load) {
  const element = h("div.stack", h("p.muted", "Looking for the completed steps that execute again…"));
  let latest = 0;
  async function update() {
    const turn = ++latest;
    const content = await load().then(describe).catch((error) => h("p.muted", `The steps that execute again are not known: ${error.message}`));
    if (latest === turn) patch(element, content);
  }
  for (const control of controls) control?.addEventListener("change", update);
  update();
  return element;
}

/** The steps of any of these runs. It follows the checkbox `accepts`, and the select `from` of a fork. */
export const repeatedSteps = (runs, accepts, from) => following([accepts, from], async () => {
  const query = { from: from?.value, accept_changes: accepts.checked };
  const previews = [];
  const affected = runs.filter((run) => !from || run.steps.some((step) => step.key === from.value));
  for (const run of affected) previews.push(await api(withQuery(url`/v1/runs/${run.id}/retry`, query)));
  const keys = (field) => [field, [...new Set(previews.flatMap((each) => each[field] ?? []))]];
  const lists = Object.fromEntries(["repeats", "repeats_if_changed", "staying_writes"].map(keys));
  return { ...lists, complete: previews.every((each) => each.complete) };
});

/** The same for the runs that match the filter in `path`. */
export const repeatedStepsOfMatching = (path, accepts) => following([accepts], async () => {
  const { preview } = await api(path, { body: { dry_run: true, accept_changes: accepts.checked } });
  return preview ?? { repeats: [], repeats_if_changed: [], complete: false };
});
