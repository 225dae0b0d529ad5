// The `read` frames of a turn, and the node's answers to them.

import { fromWire, type WireError } from "../errors.ts";
import type { RowKey } from "./row-keys.ts";

export interface StoredRow {
  key: RowKey;
  value: unknown;
  /** That of the code that has written it. */
  version?: string | null | undefined;
}

export interface StoredTimer {
  name: string;
  due_ms?: number | undefined;
  every_ms?: number | undefined;
  cron?: string | undefined;
  timezone?: string | undefined;
}

export interface RowsFrame {
  read: number;
  rows?: StoredRow[];
  more?: boolean;
  timers?: StoredTimer[];
  error?: WireError;
}

const OPEN_MAX = 64;

/** It notices whether anything waits for it, since `if (table.get(key))` would be true for a missing row. */
class Reading<T> extends Promise<T> {
  onAwait: (() => void) | undefined;

  static override get [Symbol.species]() {
    return Promise;
  }

  // biome-ignore lint/suspicious/noThenProperty: `await` calls this method of a subclass
  override then<A = T, B = never>(
    onValue?: ((value: T) => A | PromiseLike<A>) | null,
    onError?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.onAwait?.();
    return super.then(onValue, onError);
  }
}

/** Those of one turn. */
export class Reads {
  /** How many of its reads the method has yet to get. */
  unsettled = 0;
  /** Those that nothing has waited for. */
  readonly unawaited = new Set<Promise<unknown>>();
  readonly #send: (fields: object) => number;
  readonly #signal: AbortSignal;
  readonly #open = new Map<number, PromiseWithResolvers<RowsFrame>>();
  readonly #queue: { fields: object; answer: PromiseWithResolvers<RowsFrame> }[] = [];
  #hasEnded = false;

  /** `send` sends a frame, and returns its number. */
  constructor(send: (fields: object) => number, signal: AbortSignal) {
    [this.#send, this.#signal] = [send, signal];
    signal.addEventListener("abort", () => {
      for (const answer of [...this.#open.values(), ...this.#queue.map((each) => each.answer)]) {
        answer.reject(signal.reason);
      }
      this.end();
    });
  }

  /** Counts a read until the method gets its result. One that outlasts its turn never settles. */
  track<T>(reading: Promise<T>): Promise<T> {
    this.unsettled++;
    const tracked = reading.finally(() => {
      this.unsettled--;
      return this.#hasEnded && !this.#signal.aborted ? new Promise(() => {}) : undefined;
    });
    const result = new Reading<T>((resolve) => resolve(tracked));
    // The method may await it only after another one.
    result.catch(() => {});
    this.unawaited.add(result);
    result.onAwait = () => this.unawaited.delete(result);
    return result;
  }

  async request(fields: object): Promise<RowsFrame> {
    this.#signal.throwIfAborted();
    const answer = Promise.withResolvers<RowsFrame>();
    if (this.#open.size >= OPEN_MAX) this.#queue.push({ fields, answer });
    else if (!this.#hasEnded) this.#open.set(this.#send(fields), answer);
    return await answer.promise;
  }

  receive(frame: RowsFrame): void {
    const answer = this.#open.get(frame.read);
    if (!answer) return;
    this.#open.delete(frame.read);
    if (frame.error) answer.reject(fromWire(frame.error));
    else answer.resolve(frame);
    const next = this.#queue.shift();
    if (next) this.#open.set(this.#send(next.fields), next.answer);
  }

  end(): void {
    this.#hasEnded = true;
    this.#open.clear();
    this.#queue.length = 0;
  }
}
