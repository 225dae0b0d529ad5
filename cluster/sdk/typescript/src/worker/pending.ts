// Notices a forgotten `await`. Without this, the end of the function would cancel the step in silence.

import { MeshError } from "../errors.ts";

class Pending<T> extends Promise<T> {
  onAwait: (() => void) | undefined;

  static override get [Symbol.species]() {
    return Promise;
  }

  /** Otherwise a prompt or an answer would hold "[object Promise]", and a comparison would be false. */
  [Symbol.toPrimitive](): never {
    throw new TypeError("a promise of ctx is used as a text or a number; await it");
  }

  // biome-ignore lint/suspicious/noThenProperty: `await` calls this method of a subclass
  override then<A = T, B = never>(
    onValue?: ((value: T) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.onAwait?.();
    return super.then(onValue, onError);
  }
}

/** The calls of one function that nothing has waited for yet. */
export class Unawaited {
  /** Each has its name if it is a wait, which has no effect but to hold the function up. */
  readonly #calls = new Map<Promise<unknown>, string | undefined>();

  get size(): number {
    return this.#calls.size;
  }

  track<T>(work: Promise<T>, wait: string | undefined, signal: AbortSignal | undefined): Promise<T> {
    const pending = new Pending<T>((resolve, reject) => void work.then(resolve, reject));
    // The function may await it later than it fails, and Node would end the process meanwhile.
    pending.catch(() => {});
    this.#calls.set(pending, wait);
    pending.onAwait = () => this.#calls.delete(pending);
    if (signal) work.catch(() => signal.aborted && this.#calls.delete(pending));
    return pending;
  }

  /** Lets the steps and children finish. Throws their first error, or one for a wait. */
  async settle(): Promise<void> {
    const wait = [...this.#calls.values()].find(Boolean);
    if (wait)
      throw new MeshError("handler_error", `${wait} was never awaited`, { hint: `write \`await ${wait}(...)\`` });
    await Promise.all(this.#calls.keys());
  }
}
