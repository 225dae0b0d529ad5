// The completed steps that a retry or a fork would execute again, and the steps that a person must settle.

import { api, parse, url, withQuery } from "./api.js";
import { h, keyed, patch } from "./dom.js";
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

/** The steps of any of these runs. It follows the checkbox `accepts`, and the select `from` of a fork. `onPreview` gets that of the first run. */
export const repeatedSteps = (runs, accepts, from, onPreview) => following([accepts, from], async () => {
  const query = { from: from?.value, accept_changes: accepts?.checked };
  const previews = [];
  const affected = runs.filter((run) => !from || run.steps.some((step) => step.key === from.value));
  for (const run of affected) previews.push(await api(withQuery(url`/v1/runs/${run.id}/retry`, query)));
  onPreview?.(previews[0]);
  const keys = (field) => [field, [...new Set(previews.flatMap((each) => each[field] ?? []))]];
  const lists = Object.fromEntries(["repeats", "repeats_if_changed", "staying_writes"].map(keys));
  return { ...lists, complete: previews.every((each) => each.complete) };
});

/** The same for the runs that match the filter in `path`. */
export const repeatedStepsOfMatching = (path, accepts) => following([accepts], async () => {
  const { preview } = await api(path, { body: { dry_run: true, accept_changes: accepts.checked } });
  return preview ?? { repeats: [], repeats_if_changed: [], complete: false };
});

const shownValue = (title, data) => data != null && h("p.small", `${title}: `, h("code", format.text(data, 0)));

/** The controls with which a person settles one step. A failure that is only replayed takes no result. */
function decision({ step, name, input, reason, candidates = [], isFailure, executes }) {
  const result = h("textarea", { hidden: true, "aria-label": `Result of ${step} as JSON`, placeholder: '"receipt 7"', spellcheck: "false", oninput: check });
  const choice = h("select", { "aria-label": `Decision on ${step}`, onchange: check },
    h("option", { value: "" }, executes ? "Execute it again" : isFailure ? "Keep the failure" : "Leave it unsettled"),
    !executes && h("option", { value: "execute" }, "Execute it"),
    !isFailure && h("option", { value: "result" }, "It has happened with this result (JSON)"));
  function check() {
    result.hidden = choice.value !== "result";
    try {
      if (!result.hidden) parse(result.value);
      result.setCustomValidity("");
    } catch {
      result.setCustomValidity("Write the result as JSON. A text needs double quotes.");
    }
  }
  return h("fieldset.decision", h("legend.mono", name && !step.includes(name) ? `${step} (${name})` : step),
    h("p.small", `${format.sentence(reason)}.`), shownValue("Input", input),
    candidates.map((earlier) => h("div.earlier",
      h("p.small", "It could be the earlier step ", h("code", earlier.step), earlier.state === "completed" ? ", which has completed." : ", whose outcome is unknown."),
      shownValue("Input", earlier.input), shownValue("Result", earlier.result))),
    choice, result);
}

/** A part of the dialog that retries one run. `show` takes its preview, and `body` gives the decisions for the request. */
export function settlements() {
  const [list, matches] = [h("div.stack"), h("input", { type: "checkbox" })];
  const option = h("label.option", matches, "Match by input: a step with another input is another effect, also in later retries");
  const element = h("div.stack.settlements", { hidden: true }, h("h3", "Steps to settle"),
    h("p.muted.small", "Look in the other system whether each step has happened. Only an admin or a worker of the agent may settle a step."), list, option);
  function show({ unsettled = [], interrupted = [], replayed_failures: failures = [], failed_once: failedOnce = [] }) {
    const steps = [
      ...unsettled,
      ...interrupted.map((step) => ({ step, reason: "it was interrupted, and gets outcome_unknown unless you settle it" })),
      ...failures.map(({ step, name, error }) => ({ step, name, reason: `the retry only replays its failure: ${error}`, isFailure: true })),
      ...failedOnce.map(({ step, name, error }) => ({ step, name, reason: `it is marked once, but has failed: ${error}`, executes: true })),
    ];
    keyed(list, [...Map.groupBy(steps, ({ step }) => step).values()].map(([first]) => first), ({ step }) => step, decision);
    element.hidden = !steps.length;
    option.hidden = !unsettled.some(({ candidates }) => candidates.length);
  }
  function body() {
    const decided = [...list.children].map((each) => [each.dataset.key, ...each.elements]).filter(([, choice]) => choice.value)
      .map(([step, choice, result]) => [step, choice.value === "execute" ? { execute: true } : { result: parse(result.value) }]);
    return { ...(decided.length && { settle: Object.fromEntries(decided) }), ...(matches.checked && !option.hidden && { match_by_input: true }) };
  }
  return { element, show, body };
}
