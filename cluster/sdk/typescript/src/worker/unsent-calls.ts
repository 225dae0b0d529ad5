// The calls of actors that a run has made and never sent. Correct code may prepare one in vain, so they are only warnings.

import type { Call } from "../actors/call.ts";
import { locationIn } from "./source.ts";

const CALLS_MAX = 1000;

export class UnsentCalls {
  /** The stack of each is formatted only if it is read. */
  readonly #calls = new Map<Call, Error>();
  /** A replay has skipped the function of a step, which may have sent one of them with a client. */
  hasSkippedStep = false;

  add(call: Call): void {
    if (this.#calls.size < CALLS_MAX) this.#calls.set(call, new Error());
  }

  delete(call: Call): void {
    this.#calls.delete(call);
  }

  warnings(): string[] {
    const doubt = this.hasSkippedStep ? ", unless a step sent it before this replay" : "";
    return [...this.#calls].map(([{ method }, { stack }]) => {
      const location = locationIn(stack);
      const what = `the call of ${method?.name ?? "an actor"}${location ? ` at ${location}` : ""}`;
      return `${what} was never sent${doubt}; give it to ctx.call or ctx.tell`;
    });
  }
}
