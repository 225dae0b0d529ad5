// Retry, fork and cancel: of one run, of a selection, and of all runs that match a filter. Each asks first.

import { ApiError, api, listRuns, parse, send, serverSentEvents, sleep, url, withQuery } from "./api.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { repeatedSteps, repeatedStepsOfMatching, settlements } from "./repeats.js";
import { confirmed, isDraft, notice } from "./widgets.js";

const CHOICES_MAX = 500;
export const READ_ONLY = "The role observer can only read";

const runsOf = (count) => (count === 1 ? "run" : format.counted(count, "run"));
const these = (count) => (count === 1 ? "this run" : runsOf(count));
const leftOut = (count, reason) => count > 0 && ` Left out: ${format.counted(count, "run")} ${reason}.`;
const refusal = (message, hint) => new ApiError(400, { message, hint });

// Only the answer to a retry has them, so they are kept for the new run's page.
const discardsByRun = new Map();

/** `discards` has the keys of the completed steps that retries did not keep, by the ids of the new runs. */
export function discardsNotice(discards = {}, count = Object.keys(discards).length) {
  return count > 0 && notice("warn", `${count === 1 ? "The retry has" : `${format.number(count)} retries have`} discarded completed steps`, [
    Object.entries(discards).slice(0, 20).map(([run, keys]) =>
      [h("a.mono", { href: url`#/runs/${run}` }, format.shortID(run)), ` ${format.clip(keys.join(", "), 2000)}`, h("br")]),
    "Their effects remain unless they were undone, and they execute again if the code asks for them.",
  ]);
}

export const discardsOf = (ids) => Object.fromEntries(ids.filter((id) => discardsByRun.has(id)).map((id) => [id, discardsByRun.get(id)]));

export const canRetry = (run) =>
  !isDraft(run) && !run.retried_as && !run.undoing && Boolean(run.stalled || run.status === "failed" || run.status === "canceled");
export const canForkFrom = (step) => step.kind !== "body" && step.kind !== "undo";
/** All that a brief run can tell. */
export const mayFork = (run) => !isDraft(run) && !run.rows;
export const canFork = (run) => mayFork(run) && run.steps.some(canForkFrom);

/** Resolves to the body of the request, or to nothing if the user goes back. */
async function askToRetry(count, { hasStalled, isUnsettled, isBatch, note, runs, path }) {
  const accepts = h("input", { type: "checkbox" });
  const consequence = `A new run keeps the steps before the one that ${hasStalled ? "stalled" : "did not complete"}, `
    + "and continues there with the agent's current definition."
    + " A step marked once is repeated only if it is known to have failed, was undone, or is settled so."
    + (hasStalled && !isUnsettled ? " A step that was renamed also executes again." : "");
  const option = h("label.option", accepts, "Keep recorded results even if the code now passes other arguments");
  const settling = runs?.length === 1 ? settlements() : null;
  return await confirmed(`Retry ${these(count)}?`, [isBatch ? "Only the rows that have not completed run again." : consequence, note], `Retry ${runsOf(count)}`,
    settling?.element, option, runs ? repeatedSteps(runs, accepts, null, settling?.show) : repeatedStepsOfMatching(path, accepts))
    && { accept_changes: accepts.checked, ...settling?.body() };
}

const askToCancel = (count, note) => confirmed(`Cancel ${these(count)}?`,
  [`${count === 1 ? "Its current steps and its" : "Their current steps and"} child runs stop. This cannot be undone.`, note], `Cancel ${runsOf(count)}`);

/** Posts to each run, oldest first as in a session. The outcome is that of a bulk command, with the `answers`. */
async function postEach(runs, action, body, progress) {
  const outcome = { count: 0, failed: 0, errors: [], answers: [] };
  for (const [done, run] of runs.toSorted((a, b) => Date.parse(a.created) - Date.parse(b.created)).entries()) {
    progress?.({ done, total: runs.length });
    const post = () => api(url`/v1/runs/${run.id}/${action}`, { body });
    try {
      // A request that was refused with 429 has had no effect.
      outcome.answers.push(await post().catch((error) =>
        (error.status === 429 && error.retryAfter <= 10 ? sleep((error.retryAfter || 1) * 1000).then(post) : Promise.reject(error))));
      const { id, discards } = outcome.answers.at(-1);
      if (discards?.length) discardsByRun.set(id, discards);
      outcome.count++;
    } catch (error) {
      outcome.errors.push({ run: run.id, error });
      outcome.failed++;
      if (error.status === 0 || error.status === 401) return { ...outcome, failed: runs.length - outcome.count };
    }
  }
  return outcome;
}

export async function retry(selected, progress) {
  const failed = selected.filter(canRetry);
  // The retry of a parent retries its child.
  const runs = failed.filter((run) => !failed.some((other) => other.id === run.parent));
  const body = await askToRetry(runs.length, {
    hasStalled: runs.some((run) => run.stalled), isUnsettled: runs.every((run) => run.stalled?.unsettled), isBatch: runs.every((run) => run.rows),
    note: leftOut(selected.length - runs.length, "with nothing to retry"), runs,
  });
  return body && postEach(runs, "retry", body, progress);
}

/** For an open run that waits for a stalled child. The answer is the run itself. */
export async function settleChildren(run) {
  const settling = settlements();
  return await confirmed("Settle the steps of its children?", "Each child that you settle is retried, and this run goes on with its result.", "Settle and retry",
    settling.element, repeatedSteps([run], null, null, settling.show)) && postEach([run], "retry", settling.body());
}

export async function cancel(selected, progress) {
  const runs = selected.filter((run) => !run.ended);
  return await askToCancel(runs.length, leftOut(selected.length - runs.length, "that ended already")) && postEach(runs, "cancel", {}, progress);
}

/** The user chooses the step; `key` is offered first. Runs without that step are left out. */
export async function fork(selected, progress, key) {
  const choices = new Map();
  for (const run of selected.filter(canFork)) {
    for (const step of run.steps.filter(canForkFrom)) {
      if (!choices.has(step.key) && (choices.size < CHOICES_MAX || step.key === key)) choices.set(step.key, { step, runs: [] });
      choices.get(step.key)?.runs.push(run);
    }
  }
  if (!choices.size) throw refusal("None of these runs has a step to fork from");
  const title = ({ step, runs }) => `${step.key} (${[step.kind, step.name].filter(Boolean).join(" ")})`
    + (selected.length > 1 ? `, in ${format.counted(runs.length, "run")}` : "");
  const from = h("select", [...choices].map(([name, choice]) => h("option", { value: name, selected: name === key }, title(choice))));
  const accepts = h("input", { type: "checkbox" });
  const consequence = "A new run copies the steps before this one. This step and all later ones execute again, with their effects "
    + `and the agent's current definition. The original ${selected.some((run) => run.stalled) ? "ends as canceled if it is stalled" : "stays as it is"}.`;
  const isConfirmed = await confirmed(`Fork ${these(selected.length)}?`, consequence, selected.length > 1 ? "Fork runs" : "Fork run",
    h("label.field", h("span", "From step"), from),
    h("label.option", accepts, "Keep the copied results even if the code now passes other arguments"),
    repeatedSteps(selected, accepts, from));
  return isConfirmed && postEach(choices.get(from.value).runs, "retry", { from: from.value, accept_changes: accepts.checked }, progress);
}

/** Leaves out the runs that start from now on. The browser's clock may be wrong, so the newest run gives the time. */
async function untilNow(filter) {
  const [newest] = filter.until ? [] : (await listRuns(filter, 1)).runs;
  // A child may enter the index a moment after its time of creation.
  return newest ? { ...filter, until: new Date(Date.parse(newest.created) + (newest.parent ? 1000 : 2)).toISOString() } : filter;
}

/** Counts the runs that `action`, "retry" or "cancel", would change, and lets the node change them. */
export async function actOnMatching(action, filter, progress) {
  const path = withQuery(`/v1/runs/${action}`, await untilNow(filter));
  const { count } = await api(path, { body: { dry_run: true } });
  if (!count) {
    throw action === "cancel" ? refusal("No open run matches")
      : refusal("No run that matches can be retried", "Canceled and stalled runs are retried only if the status filter names them.");
  }
  const note = " This applies to the runs of every page, but not to those that start from now on.";
  const body = action === "cancel" ? await askToCancel(count, note) && {} : await askToRetry(count, { hasStalled: filter.stalled, note, path });
  if (!body) return null;
  progress({ done: 0, total: count });
  try {
    for await (const { event, data } of serverSentEvents((await send(path, { body, headers: { Accept: "text/event-stream" } })).body)) {
      if (event === "progress") progress(parse(data));
      if (event === "done") return parse(data);
      if (event === "error") throw new ApiError(400, parse(data).error);
    }
  } catch (error) {
    if (error instanceof ApiError) throw error;
  }
  throw new ApiError(0, { message: "The connection broke before the node had finished", hint: "The list shows which runs have changed." });
}
