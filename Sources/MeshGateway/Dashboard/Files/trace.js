// A run and its descendants, as their events describe them.

import { hasEnded } from "./api.js";
import * as format from "./format.js";

const STATUS_OF_ERROR = new Map([["canceled", "canceled"], ["guardrail_warning", "warned"]]);

export class Trace {
  /** Views of runs by id. */
  runs = new Map();
  #steps = new Map();
  #texts = new Map();

  receive(name, { run, step, data }) {
    const key = `${run}/${step}`;
    if (name === "started" || hasEnded(name)) this.runs.set(run, data);
    else if (name === "step") this.#steps.set(run, (this.#steps.get(run) ?? new Map()).set(data.key, data));
    else if (name === "reset") this.#texts.delete(key);
    else if (name === "chunk") {
      this.#texts.set(key, (this.#texts.get(key) ?? "") + (typeof data === "string" ? data : `${format.text(data, 0)}\n`));
    }
  }

  /** What a step has streamed. Chunks outside any step belong to the step `body`. */
  text(run, step) { return this.#texts.get(`${run}/${step}`) ?? ""; }

  /** All that a run has streamed itself. */
  streamed(run) {
    return [...this.#texts].filter(([key]) => key.startsWith(`${run}/`)).map(([, text]) => text).join("\n\n");
  }

  /** A run's steps in the order of their start, each with `run` and `status`. */
  steps(run) {
    const ended = this.runs.get(run)?.ended;
    return [...this.#steps.get(run)?.values() ?? []]
      .map((step) => ({ ...step, run, status: this.#status(step, ended), ended: step.ended ?? ended }));
  }

  #status(step, runEnded) {
    if (step.error) return STATUS_OF_ERROR.get(step.error.code) ?? "failed";
    if (step.ended) return "completed";
    if (runEnded) return "canceled";
    const isAsking = step.kind === "question" || this.steps(step.child).some((each) => each.status === "input_required");
    return isAsking ? "input_required" : "running";
  }
}

export const stepTitle = (step) => step.name ?? step.kind;
