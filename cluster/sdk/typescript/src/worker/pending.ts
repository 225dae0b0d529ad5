// Notices a forgotten `await`. Without this, the end of the function would cancel the step in silence.
//
// A call that an async helper awaits looks the same whether the helper was forgotten or has lost a race, and JavaScript
// does not tell who awaits the helper. So this counts. A chain of awaits waits for one call at a time, and only
// `Promise.race` and its kin turn one chain into several. A call beyond their branches belongs to a forgotten chain.
// A branch that has lost may be a pool with any number of chains, so beside one the count is only a warning.

import { nextTick } from "node:process";
import { setImmediate } from "node:timers";
import { MeshError } from "../errors.ts";
import { describeError } from "./records.ts";

export const AWAIT_HINT =
  "await each async function and `then` that uses ctx; `forEach` does not, so use `for` or Promise.all(items.map(...))";

/** For the branches within one call of the context, which must not be counted. */
export const all = Promise.all.bind(Promise);

/** The promises that were awaited after Node had reported them as unhandled. */
export const handledLate = new WeakSet<Promise<unknown>>();

/** What a method of the context returns. */
export class Pending<T> extends Promise<T> {
  onAwait: (() => void) | undefined;
  hasValue = false;
  hasFailed = false;
  /** It was open when a race was decided, and may belong to one of the losers. */
  mayHaveLost = false;
  /** Makes the call again, if it was given up. */
  #renew: (() => Pending<T>) | undefined;
  #renewed: Pending<T> | undefined;
  /** The calls of `then`, without those of combinators that were decided by another branch. */
  #waiters = 0;
  #hasLostOnce = false;

  /** Nothing but races that it has lost has waited for it. */
  get hasLost(): boolean {
    return this.#hasLostOnce && this.#waiters <= 0;
  }

  get isSeen(): boolean {
    return this.hasValue && this.#waiters > 0;
  }

  lose(): void {
    this.#renewed?.lose();
    this.#hasLostOnce = true;
    this.#waiters--;
  }

  /** From now on it stands for the result of `renew`, which is called when something waits for it. */
  giveUp(renew: () => Pending<T>): void {
    this.#renew = renew;
  }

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
    this.#renewed ??= this.#renew?.();
    if (this.#renewed) return this.#renewed.then(onValue, onError);
    if (this.onAwait) this.#waiters++;
    this.onAwait?.();
    return super.then(onValue, onError);
  }
}

/** A step or a child has an effect, a wait only holds the function up, and a read does neither. */
export type CallKind = "effect" | "wait" | "read";

/** The work of one function that would be lost if it ended now. */
export class Unawaited {
  /** The calls that nothing has waited for yet. Each has its name if it is a wait, which only holds the function up. */
  readonly #calls = new Map<Promise<unknown>, string | undefined>();
  /** The calls that have not settled. `effects` is the value of `#effects` when each was made. */
  readonly #open = new Map<Pending<unknown>, { what: string; isEffect: boolean; effects: number }>();
  /** What the combinators were given and has not settled, and how many of them still wait. */
  readonly #branches = new Set<unknown>();
  #joins = 0;
  /** The branches that have lost and are no calls, each with the value of `#effects` when its combinator got it. */
  readonly #losers = new Map<unknown, number>();
  /** How many steps and children have ended. */
  #effects = 0;
  /** How many calls and branches have failed. */
  #failures = 0;
  readonly #warn: (message: string) => void;
  readonly #rejections = new Map<Promise<unknown>, unknown>();
  readonly #abortReasons = new Set<unknown>();

  constructor(warn: (message: string) => void) {
    this.#warn = warn;
  }

  get size(): number {
    return this.#calls.size;
  }

  /** Whether a chain that nothing awaits is unfinished. */
  get hasForgotten(): boolean {
    return this.#surplus > 0 && this.#losers.size === 0;
  }

  /** Whether a branch that has lost, and that may make further calls, is unfinished. */
  get hasLosers(): boolean {
    return this.#losers.size > 0;
  }

  /** Gives a test of whether the present losers have ended well. After an error, one may have left its helpers behind. */
  followLosers(): () => boolean {
    const [hadLosers, failures] = [this.hasLosers, this.#failures];
    return () => !hadLosers || (!this.hasLosers && this.#failures === failures);
  }

  /** The open calls beyond one for each branch. */
  get #surplus(): number {
    return this.#open.size - Math.max(0, this.#branches.size - this.#joins);
  }

  track<T>(work: Promise<T>, what: string, kind: CallKind, signal: AbortSignal | undefined): Pending<T> {
    const pending = new Pending<T>((resolve, reject) => void work.then(resolve, reject));
    const close = (field: "hasValue" | "hasFailed") => () => {
      pending[field] = true;
      this.#open.delete(pending);
      if (kind === "effect") this.#effects++;
      if (pending.hasFailed) this.#failures++;
    };
    // The function may await it later than it fails, and Node would end the process meanwhile.
    pending.then(close("hasValue"), close("hasFailed"));
    this.#open.set(pending, { what, isEffect: kind === "effect", effects: this.#effects });
    this.#calls.set(pending, kind === "wait" ? what : undefined);
    pending.onAwait = () => this.#calls.delete(pending);
    if (signal)
      work.catch(() => signal.aborted && this.#abortReasons.add(signal.reason) && this.#calls.delete(pending));
    return pending;
  }

  /** Whether nothing has waited for this call yet. */
  has(call: Promise<unknown>): boolean {
    return this.#calls.has(call);
  }

  /** The function may end before this call does. */
  excuse(call: Promise<unknown>): void {
    this.#open.delete(call as Pending<unknown>);
    this.#branches.delete(call);
  }

  /** Passes on a combinator's values. It leaves the combinator's own promise alone, whose error must stay unhandled. */
  *watch(values: Iterable<unknown>, endsAtValue: boolean, endsAtError: boolean): Iterable<unknown> {
    let left = 0;
    const [members, effects] = [[] as unknown[], this.#effects];
    for (const value of values) {
      // A thenable may do its work for each `then`, so the combinator gets the same promise.
      const branch = Promise.resolve(value);
      const end = (isDecisive: boolean) => () => {
        this.#branches.delete(value);
        this.#losers.delete(value);
        if (left === 0) return;
        if (isDecisive)
          this.#noteLosers(
            members.filter((each) => each !== value),
            effects,
          );
        left = isDecisive ? 0 : left - 1;
        if (left === 0) this.#joins--;
      };
      if (left++ === 0) this.#joins++;
      this.#branches.add(value);
      members.push(value);
      branch.then(end(endsAtValue), end(endsAtError));
      branch.catch(() => this.#failures++);
      yield branch;
    }
  }

  #noteLosers(losers: unknown[], effects: number): void {
    for (const each of losers) {
      if (each instanceof Pending) each.lose();
      else if (this.#branches.has(each) && !this.#losers.has(each)) this.#losers.set(each, effects);
    }
    // A loser that has settled already reports that in a later microtask.
    queueMicrotask(() => {
      if (!losers.some((each) => this.#losers.has(each))) return;
      for (const call of this.#open.keys()) call.mayHaveLost ||= !this.#branches.has(call);
    });
  }

  /** Node has found no handler for this error, so the rest of its chain was skipped. An abort means to do that. */
  noteRejection(promise: Promise<unknown>, error: unknown): void {
    if (!this.#abortReasons.has(error)) this.#rejections.set(promise, error);
  }

  /** Lets the steps and children finish. Throws their first error, or one for a wait. */
  async settle(): Promise<void> {
    const wait = [...this.#calls.values()].find(Boolean);
    if (wait)
      throw new MeshError("handler_error", `${wait} was never awaited`, { hint: `write \`await ${wait}(...)\`` });
    await all(this.#calls.keys());
  }

  /**
   * Throws if a forgotten chain is unfinished or has failed, and warns of losers that have begun an effect.
   * `own` is the number of calls that end the function.
   */
  async checkChains(own = 0): Promise<void> {
    // Each chain first comes to rest at its next call, which is before the next outcome.
    await new Promise<void>((resolve) => queueMicrotask(() => nextTick(resolve)));
    const open = [...this.#open].filter(([, { what }]) => what !== "ctx.continueAsNew");
    const names = (calls: typeof open) => [...new Set(calls.map(([, { what }]) => what))].slice(0, 5).join(" or ");
    const indirect = open.filter(([call]) => !this.#branches.has(call));
    const hasSurplus = this.#surplus > own;
    if (hasSurplus && this.#losers.size === 0) {
      const message = `the function has ended without waiting for ${names(indirect)}`;
      throw new MeshError("handler_error", message, { hint: `${AWAIT_HINT}. To drop the work, abort its \`signal\`` });
    }
    // A loser may also wait between two effects.
    const since = [...this.#losers.values()].reduce((least, each) => Math.min(least, each), Infinity);
    const dropped = open.filter(
      ([call, { isEffect, effects }]) => isEffect || (!this.#branches.has(call) && (hasSurplus || effects > since)),
    );
    if (dropped.length > 0) {
      const fix =
        "wait for all branches, as with Promise.allSettled, or abort the `signal` of those that may be dropped";
      this.#warn(`the function has ended and dropped unfinished branches at ${names(dropped)}; ${fix}`);
    }
    const rejections = [...this.#rejections];
    // Node reports a late handler only after the ticks.
    if (rejections.length > 0) await new Promise<void>((resolve) => setImmediate(resolve));
    for (const [promise, cause] of rejections) {
      if (handledLate.has(promise)) continue;
      const message = `a promise that nothing awaits has failed: ${describeError(cause).message}`;
      throw new MeshError("handler_error", message, { hint: AWAIT_HINT, cause });
    }
  }
}
