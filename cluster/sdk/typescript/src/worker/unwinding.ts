// Rejects what the function of an ended execution waits for, so that its `finally` blocks release what it holds.

import { setImmediate } from "node:timers";
import { place } from "./scope.ts";

/** A loop that catches every error would otherwise never end. */
const ROUNDS_MAX = 10_000;
/** How long the functions of a stopped execution may clean up. */
export const CLEANUP_MS = 5000;

const reasons = new WeakSet<object>();
let guard: ReturnType<typeof setTimeout> | undefined;

export class Unwinding {
  readonly #waiting: ((reason: unknown) => void)[] = [];
  #reason: (() => Error) | undefined;
  #rounds = 0;

  /** Rejects once the unwinding has begun, and otherwise never settles. */
  wait(): Promise<never> {
    return new Promise((_, reject) => {
      if (this.#waiting.push(reject) === 1) this.#schedule();
    });
  }

  /** Most functions have returned by then, and need no error. */
  begin(reason: () => Error): void {
    this.#reason = reason;
    if (this.#waiting.length > 0) this.#schedule();
  }

  /** Each round has its own macrotask, so that such a loop does not block other runs. */
  #schedule(): void {
    const make = this.#reason;
    if (!make || ++this.#rounds > ROUNDS_MAX) return;
    setImmediate(() => {
      const reason = make();
      reasons.add(reason);
      guardProcess();
      for (const reject of this.#waiting.splice(0)) reject(reason);
    });
  }
}

/** Whether an unhandled rejection comes from an unwinding. */
export const isUnwound = (error: unknown): boolean => reasons.has(error as object);

/** An unwinding or an ended step also rejects branches that nothing awaits, and Node would end the process for those. */
export function guardProcess(): void {
  if (guard === undefined) process.on("unhandledRejection", tolerate);
  clearTimeout(guard);
  guard = setTimeout(() => {
    guard = undefined;
    process.off("unhandledRejection", tolerate);
  }, CLEANUP_MS);
  (guard as { unref?(): void }).unref?.();
}

function tolerate(error: unknown): void {
  const scope = place.getStore()?.scope;
  const isOurs = isUnwound(error) || scope?.execution.isOver || scope?.execution.lateCalls.noteUnhandled(scope);
  if (!isOurs && process.listenerCount("unhandledRejection") === 1) throw error;
}
