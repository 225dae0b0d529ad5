// Tells the user why an answer is late, or has failed.

const POLL_MS = 1500;
const WAITS = {
  model: "The model's server is down or busy. The answer will continue when it is back.",
  queue: "Waiting for earlier requests to finish…",
  worker: "Waiting for the agent to become available…",
  delay: "Waiting for the time at which this may start…",
  stalled: "The agent cannot continue until an operator has fixed it.",
  paused: "An operator has paused the agent. The answer will continue afterwards.",
};
const UNREACHABLE = "The server cannot be reached. Trying again…";
const MODEL_IS_DOWN =
  /^model_(connection_refused|dns_resolution_failed|provider_unavailable|timeout|rate_limited|circuit_open|all_providers_failed|stream_interrupted)$/;

/** The line below the conversation. While an answer is silent, it asks that answer's run what it waits for. */
export class Status {
  #line;
  #client;
  #timer;
  /** The latest call of `show`. */
  #current;

  constructor(line, client) {
    this.#line = line;
    this.#client = client;
  }

  /** Call it when a request begins, and with the answer after each chunk. */
  show(answer) {
    this.hide();
    const current = { run: answer?.metadata?.run };
    const needsStaff = answer?.parts.some(({ data }) => data?.isOpen && !data.isForUser);
    this.#current = current;
    this.#write(needsStaff ? "Waiting for an approver…" : "Working…");
    this.#timer = setTimeout(() => this.#poll(current, this.#line.textContent), POLL_MS);
  }

  hide() {
    clearTimeout(this.#timer);
    this.#current = undefined;
    this.#line.hidden = true;
  }

  async #poll(current, usual) {
    const options = { timeoutMs: 2 * POLL_MS };
    let text = "Still sending…";
    if (current.run) {
      const run = await this.#client
        .run(current.run)
        .get(options)
        .catch(() => undefined);
      // The reason is missing for a moment whenever the node tries the model again.
      const isRetry = run && this.#line.textContent === WAITS.model;
      text = run ? (WAITS[run.wait_reason] ?? (isRetry ? WAITS.model : usual)) : UNREACHABLE;
    }
    if (current !== this.#current) return;
    this.#write(text);
    this.#timer = setTimeout(() => this.#poll(current, usual), POLL_MS);
  }

  #write(text) {
    this.#line.hidden = false;
    // A screen reader announces each change.
    if (this.#line.textContent !== text) this.#line.textContent = text;
  }

  /** The error for a run that has failed. A browser gets only a general `message`, but also the error's code. */
  async failure(id, message) {
    const run = await this.#client
      .run(id)
      .get()
      .catch(() => undefined);
    const isDown = MODEL_IS_DOWN.test(run?.error?.code);
    return new Error(isDown ? "The model's server is down or busy. Try again later with Regenerate." : message);
  }
}
