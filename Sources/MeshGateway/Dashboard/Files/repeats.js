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
    !complete && h("p.muted", "Steps that cannot be listed, such as those of an expired child, may also execute again."),
  ];
}

/** For a dialog. It follows the checkbox `accepts`, and the select `from` of a fork. */
export function repeatedSteps(run, accepts, from) {
  const element = h("div.stack", h("p.muted", "Looking for the completed steps that execute again…"));
  let latest;
  async function update() {
    const path = withQuery(url`/v1/runs/${run.id}/retry`, { from: from?.value, accept_changes: accepts.checked });
    latest = path;
    const content = await api(path).then(describe, (error) => h("p.muted", `The steps that execute again are not known: ${error.message}`));
    if (latest === path) patch(element, content);
  }
  for (const control of [accepts, from]) control?.addEventListener("change", update);
  update();
  return element;
}
