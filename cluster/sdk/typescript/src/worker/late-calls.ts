// Fails a run if a step has returned, and a promise that its function has forgotten then calls the context.
//
// An ended step refuses every call. That is no loss if the step has failed, timed out or was aborted, since its caller has
// got an error. It is none either for the loser of a race. A race that is written without `Promise.race` looks like a
// forgotten promise, but it has a handler for its loser's error. So a refusal that is handled fails the run only if the
// step has returned at once, and so cannot have waited for a winner.

import { setImmediate } from "node:timers";
import { MeshError } from "../errors.ts";
import { AWAIT_HINT } from "./pending.ts";
import type { Execution, Scope } from "./scope.ts";
import { guardProcess } from "./unwinding.ts";

export class LateCalls {
  /** Resolves once Node has had its chance to report the latest refusal as unhandled. */
  checked: Promise<void> | undefined;
  readonly #execution: Execution;
  /** The first refused call of each step. */
  readonly #refused = new Map<Scope, string>();

  constructor(execution: Execution) {
    this.#execution = execution;
  }

  /** Takes each call in a step that has returned, and whose losers have ended. */
  note(scope: Scope, what: string, call: Promise<unknown>): void {
    // A failure would skip the remaining undo functions of a run that has ended already.
    if (this.#execution.isOver || this.#execution.undo) return;
    if (!this.#refused.has(scope)) this.#refused.set(scope, what);
    guardProcess();
    // Node reports an async function or a `then`. It never reports the call itself, which has the worker's handler.
    this.checked = new Promise<void>((resolve) => setImmediate(resolve)).then(() => {
      if (!scope.step?.mayHaveRaced || scope.unawaited.has(call)) this.noteUnhandled(scope);
    });
  }

  /** Nothing handles an error in this scope. Returns whether that is reason to fail the run. */
  noteUnhandled(scope: Scope): boolean {
    const what = this.#refused.get(scope);
    if (what === undefined) return false;
    const message = `${what} was refused, since the step ${scope.step?.key} around it had returned without waiting for it`;
    this.#execution.fail(new MeshError("handler_error", message, { hint: AWAIT_HINT }));
    return true;
  }
}
