import { type MeshError, sdkError } from "../errors.ts";
import { afterSilence } from "../silence.ts";

export interface WaitOptions {
  /** Stops the waiting, and rejects with the signal's reason. The run goes on; `cancel` ends it. */
  signal?: AbortSignal;
  /** How long to wait in all, or `Infinity`. After that the error has the code `timeout`, and the run goes on. */
  timeoutMs?: number;
}

/** Timers fire at once for a longer delay. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** The caller's limits for one operation, which may take several requests. */
export class Deadline {
  /** Why the last request failed. */
  cause: MeshError | undefined;
  /** Whether no request can have taken effect. It is undefined until one has ended. */
  wasRefused: boolean | undefined;
  readonly #what: string;
  readonly #signal: AbortSignal | undefined;
  readonly #timeoutMs: number;
  readonly #end: number;

  constructor(what: string, { signal, timeoutMs }: WaitOptions, defaultMs = 30_000) {
    if (timeoutMs !== undefined && !(typeof timeoutMs === "number" && timeoutMs > 0)) {
      throw new TypeError(`timeoutMs is a positive number or Infinity, not ${timeoutMs}`);
    }
    this.#what = what;
    this.#signal = signal;
    this.#timeoutMs = timeoutMs ?? defaultMs;
    this.#end = performance.now() + this.#timeoutMs;
  }

  get isAborted(): boolean {
    return this.#signal?.aborted === true;
  }

  get leftMs(): number {
    return this.#end - performance.now();
  }

  /** Throws if the caller has aborted, or if no time is left. */
  check(): void {
    this.#signal?.throwIfAborted();
    if (performance.now() < this.#end) return;
    const last = this.cause ? `; last error: ${this.cause.message}` : "";
    throw sdkError("timeout", `${this.#what} did not finish within ${this.#timeoutMs / 1000} s${last}`, {
      details: { accepted: this.wasRefused ? "no" : "unknown" },
    });
  }

  /**
   * Calls `action` after `ms`, at the deadline or on an abort, whichever is first. Returns a function that disarms it.
   * A blocked event loop counts against the deadline, but not against `ms`.
   */
  arm(ms: number, action: () => void): () => void {
    // A timer may fire up to a millisecond early.
    const timer = setTimeout(action, Math.min(Math.max(this.leftMs, 0) + 2, TIMER_MS_MAX));
    const disarm = ms < this.leftMs ? afterSilence(ms, action) : undefined;
    this.#signal?.addEventListener("abort", action);
    if (this.#signal?.aborted) action();
    return () => {
      clearTimeout(timer);
      disarm?.();
      this.#signal?.removeEventListener("abort", action);
    };
  }

  /** Waits for `work`, and calls `interrupt` if that takes longer than `ms` or than the caller allows. */
  async watch<T>(work: Promise<T>, ms: number, interrupt: () => void): Promise<T> {
    const disarm = this.arm(ms, interrupt);
    try {
      return await work;
    } finally {
      disarm();
    }
  }

  /** Waits for a callback of the caller, such as a dialog, but no longer than the caller allows. */
  async within<T>(work: T | Promise<T>): Promise<T> {
    const settled = Promise.resolve(work).then((value) => ({ value }));
    while (true) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const outcome = await this.watch(Promise.race([settled, promise]), Infinity, () => resolve());
      if (outcome) return outcome.value;
      this.check();
    }
  }

  async sleep(ms: number): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    await this.watch(promise, ms, () => resolve());
  }
}
