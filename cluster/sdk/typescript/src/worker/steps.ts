// Executes a step at least once, and records it once.

import { AsyncLocalStorage } from "node:async_hooks";
import { currentStep } from "../client/keys.ts";
import { MeshError } from "../errors.ts";
import { difference } from "../round-trip/difference.ts";
import { checkSame } from "../round-trip/write.ts";
import { canonical } from "../values.ts";
import type { Change } from "./changes.ts";
import { checkClosure } from "./closures.ts";
import { DerivedKeys } from "./derived-keys.ts";
import { canRegainClass } from "./error-classes.ts";
import { clipped, digest, type Fields, type Frame, type Outcome, shortened, type Usage } from "./frames.ts";
import type { Permit } from "./grant.ts";
import type { StepTry } from "./host.ts";
import { checkOptions, count, duration, timeLeft } from "./options.ts";
import { isOutcomeUnknown } from "./outcomes.ts";
import { Unawaited } from "./pending.ts";
import { pack, rebuildError, recordError, unpack } from "./records.ts";
import type { Schema } from "./schema.ts";
import { place, Scope } from "./scope.ts";
import { Site } from "./site.ts";

currentStep.take = (path, body, delay) => place.getStore()?.scope.step?.keys?.take(path, body, delay);
currentStep.failedRuns = () => place.getStore()?.scope.step?.keys;

/** What a step's function is given. */
export interface Step {
  /** Aborts when the step times out or is canceled, or when its run leaves this worker. Pass it to `fetch`. */
  readonly signal: AbortSignal;
  /** The same each time this step is executed or tried. Pass it to an API that must not act twice. */
  readonly idempotencyKey: string;
  /** The number of this try, from 1. */
  readonly attempt: number;
  /** The W3C trace context of the step, if the run has a trace. */
  readonly traceparent: string | undefined;
}

/** Each try is recorded, and each pause is a durable sleep. An error's `details.retry_after_ms` replaces the pause. */
export interface Retry {
  /** The number of tries in all. The default is 3. */
  attempts?: number;
  /** The first pause, by default 500. Each further one is `backoff` times as long, plus up to 10% of jitter. */
  delayMs?: number;
  /** The default is 2. */
  backoff?: number;
  /** The default is 30,000, or `delayMs` if that is more. */
  maxDelayMs?: number;
  /** Whether to try again after this error. For a step it gets the error as it was thrown, and its answer is recorded. */
  when?: (error: unknown) => boolean;
}

export interface StepOptions<T = unknown> {
  /** The number of tries, or a policy. */
  retry?: number | Retry;
  /** A try that takes longer is aborted, and fails with `step_timeout`. */
  timeoutMs?: number;
  /**
   * The step is never executed twice. If it was interrupted, it fails with `outcome_unknown`. Inside another step, give
   * it a name of its own, or in a loop its item as `input`: a replay cannot tell apart the turns of a loop otherwise.
   */
  once?: boolean;
  /** Is called with the step's result if the run is canceled or times out later, or fails with `undoOnFailure`. */
  undo?: (result: T, step: Step) => unknown;
  /** What the step works on. A replay with another value stalls, and a retry of the run finds the step by it. */
  input?: unknown;
  /** What the result must match, or the step fails with `invalid_output`. A run stalls if new code refuses its record. */
  schema?: Schema;
  /** Cancels the step, which then rejects with the signal's reason. */
  signal?: AbortSignal;
}

/** Gives the pause after the try with this number, or undefined if its error is final. `again` is the answer of `when`. */
export type Pauses = (error: unknown, attempt: number, again?: boolean) => number | undefined;

export function pausesOf(retry: number | Retry | undefined, finalCodes: readonly string[]): Pauses {
  if (retry === undefined) return () => undefined;
  const policy = typeof retry === "number" ? { attempts: retry } : retry;
  checkOptions(policy, "attempts delayMs backoff maxDelayMs when", "a retry");
  const attempts = count(policy.attempts ?? 3, "the number of attempts");
  const delay = duration(policy.delayMs ?? 500, "delayMs", 0);
  const longest = duration(policy.maxDelayMs ?? Math.max(30_000, delay), "maxDelayMs", 0);
  const { backoff = 2, when = () => true } = policy;
  if (!(backoff >= 1) || typeof when !== "function")
    throw new TypeError("backoff is at least 1, and `when` is a function");
  return (error, attempt, again) => {
    const coded = error instanceof MeshError ? error : undefined;
    if (attempt >= attempts || finalCodes.includes(coded?.code ?? "") || !(again ?? when(error))) return undefined;
    const named = coded?.details?.retry_after_ms;
    const usual = Math.min(delay && delay * backoff ** (attempt - 1), longest) * (1 + Math.random() / 10);
    return Math.min(Math.ceil(typeof named === "number" && named >= 0 ? named : usual), 365 * 86_400_000);
  };
}

export interface StepPlan {
  /** Those of the `step` frame. Without a `digest`, a concurrent step gets one of the outcome that it follows. */
  fields: Fields;
  body(step: Step): unknown;
  options: StepOptions<never>;
  pauses?: Pauses;
  /** Checks the result against the step's schema. */
  accept?(outcome: Frame, value: unknown): Promise<unknown>;
  /** Calls a function with the caller's values of every `AsyncLocalStorage`. */
  asCaller?<T>(action: () => T): T;
  /** Only a `ctx.step` inside another step has one. */
  site?: Site | undefined;
  /** Its stack has the call of `ctx.step`, and is formatted only if it is read. */
  trace?: Error;
  /** The input to show, and whether to show it although the node has not asked for it. */
  shown?: { input: unknown; always: boolean };
}

/** Checks the arguments of `ctx.step`. */
export function planOf(scope: Scope, name: string, body: StepPlan["body"], options: StepOptions<never>): StepPlan {
  const { frame } = scope.execution;
  const what = `the step '${name}'`;
  checkOptions(options, "retry timeoutMs once undo input schema signal", what);
  const { once, undo, retry, input } = options;
  if (typeof body !== "function" || (undo && typeof undo !== "function")) {
    throw new TypeError(`${what} takes a function, as in ctx.step("fetch", () => fetchPage(url))`);
  }
  if (once && retry !== undefined) throw new TypeError(`${what} cannot have both \`once\` and \`retry\``);
  if (undo && (scope.step || frame.ephemeral)) {
    throw new TypeError(`${what} cannot have \`undo\` in another step or an ephemeral run, where no replay reaches it`);
  }
  checkClosure(scope, body, what);
  const timeoutMs = timeLeft(options.timeoutMs, "timeoutMs");
  const fields: Fields = { ...stepFields("step", name), once: !!once || undefined, undo: !!undo || undefined };
  const shown = input === undefined ? undefined : { input: pack(input, `the input of ${what}`), always: false };
  if (shown) fields.digest = digest(canonical(shown.input));
  // A result that cannot be recorded comes from a function that has had its effect.
  const pauses = pausesOf(retry, ["invalid_output", "too_large"]);
  const site = scope.step && new Site(body);
  return {
    fields,
    body,
    options: { ...options, timeoutMs },
    shown,
    pauses,
    site,
    trace: site?.trace ?? new Error(),
    asCaller: AsyncLocalStorage.snapshot(),
  };
}

/** Each try is a step, `KEY`, `KEY~2` and so on, and each pause is a sleep. */
export async function takeStep(scope: Scope, first: string, plan: StepPlan): Promise<unknown> {
  const { execution } = scope;
  const { signal, undo } = plan.options;
  const classes = execution.definition.errors ?? [];
  // A closure hides its item. The outcome that led to the step tells a retry whether the key still means the same.
  const isPlaced = plan.fields.digest === undefined && (scope.isConcurrent || scope.isWaiting);
  const fields: Fields = { ...plan.fields, values: !execution.definition.hasTextChunks || undefined };
  if (fields.digest === undefined) fields.hidden = true;
  fields.digest ??= isPlaced ? digest(`${scope.latest} ${first}`) : "step";
  for (let [attempt, key] = [1, first]; ; key = `${first}~${++attempt}`) {
    if (undo) execution.undo?.expect(key, plan);
    const step = new ActiveStep(scope, key, attempt, plan);
    const own = attempt > 1 ? { ...fields, of: first } : fields;
    // Only the node knows the earlier tries, so no grant covers a later one or the steps inside it.
    const isAsked = execution.frame.keeps_answers && step.isLaterTry;
    const outcome = await scope.request("step", key, isAsked ? { ...own, eager: true } : own, signal, step);
    const lost = Array.isArray(outcome.changes) && scope.changes.missing(outcome.changes as Change[]);
    if (lost) {
      const fix = "make that change in the function before the step, or cancel the run";
      execution.stall(scope, key, `the step ${key} has changed ${lost.what}, which a replay does not do; ${fix}`);
      return await execution.halt();
    }
    if (!outcome.error) {
      // The first execution gets a copy of the record too, so that it sees just what a replay will.
      const value = unpack(outcome.value, classes);
      return plan.accept ? await plan.accept(outcome, value) : value;
    }
    const error = rebuildError(outcome.error, classes);
    const { again, unanswered_step: unanswered } = outcome.error.details ?? {};
    if (unanswered) for (const outer of scope.steps) outer.unanswered.add(String(unanswered));
    const ms = unanswered ? undefined : plan.pauses?.(error, attempt, again as boolean | undefined);
    if (ms === undefined) throw execution.blame(error, key);
    await execution.wait(scope, "sleep", `${first}~${attempt + 1}~wait`, { ms }, signal);
  }
}

/** One try of a step, from its request until it has ended or was canceled. */
export class ActiveStep implements StepTry<Scope> {
  readonly outer: Scope;
  readonly key: string;
  readonly plan: StepPlan;
  readonly unawaited = new Unawaited((message) => this.outer.execution.warn(message, this.key));
  readonly unanswered = new Set<string>();
  usage: Usage | undefined;
  hasChunks = false;
  /** What the `end` frame has said. */
  outcome: Outcome | undefined;
  /** They last until its function succeeds. After an abort or an error its tasks send what the next try sends too. */
  keys: DerivedKeys | undefined;
  isOver = false;
  /** Its function has left a loser, or has waited for something that may have won a race. */
  mayHaveRaced = true;
  readonly #attempt: number;
  readonly #asCaller: <T>(action: () => T) => T;
  #scope: Scope | undefined;
  #controller: AbortController | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;
  /** Its function has read the idempotency key. */
  #isKeyed = false;
  /** It is set when its function returns the step's result. */
  #haveLosersEnded: (() => boolean) | undefined;

  constructor(outer: Scope, key: string, attempt: number, plan: StepPlan) {
    [this.outer, this.key, this.#attempt, this.plan] = [outer, key, attempt, plan];
    this.#asCaller = plan.asCaller ?? AsyncLocalStorage.snapshot();
  }

  /** It or a step around it has had an earlier try. */
  get isLaterTry(): boolean {
    return this.#attempt > 1 || this.outer.step?.isLaterTry === true;
  }

  /** Its function has returned the step's result, and the branches of its combinators have ended. */
  get isComplete(): boolean {
    return this.#haveLosersEnded?.() ?? false;
  }

  get hasTimeout(): boolean {
    return this.plan.options.timeoutMs !== undefined;
  }

  /** Its function waits for the context, which gives a stopped execution no answer. */
  get isWaiting(): boolean {
    return this.#scope?.isWaiting ?? false;
  }

  /** Resolves when the function has returned, which may be long after a timeout. */
  execute(permit: Permit): Promise<void> {
    this.outer.changes.beginStep(this.key);
    return this.#asCaller(() => this.#execute(permit));
  }

  async #execute(permit: Permit): Promise<void> {
    const { timeoutMs } = this.plan.options;
    const scope = new Scope(this.outer.execution, `${shortened(this.key, 256)}/`, this);
    this.#scope = scope;
    const { frame } = this.outer.execution;
    const { run, key, failed } = permit.requests ?? { run: frame.run, key: this.key, failed: [] };
    if (frame.derives_keys) this.keys = new DerivedKeys(() => ["step", run, key, permit.idempotencyKey()], failed);
    const controller = () => this.#signalController();
    const readKey = () => {
      this.#isKeyed = true;
      return permit.idempotencyKey();
    };
    const step: Step = {
      attempt: this.#attempt,
      get signal() {
        return controller().signal;
      },
      get idempotencyKey() {
        return readKey();
      },
      get traceparent() {
        return permit.traceparent();
      },
    };
    if (timeoutMs !== undefined) {
      const expire = () => {
        if (scope.isStalled) return;
        const error = new MeshError("step_timeout", `the step '${this.key}' did not finish within ${timeoutMs} ms`);
        this.#fail(error, permit, error);
        this.#abortSignal(error);
      };
      this.#timer = setTimeout(expire, Math.min(timeoutMs, 2 ** 31 - 1));
    }
    try {
      const result = await scope.enter(() => this.plan.body(step));
      this.mayHaveRaced = !scope.isInFirstTurn || this.unawaited.hasLosers;
      if (this.unawaited.size > 0) await this.unawaited.settle();
      scope.checkEnd();
      await this.unawaited.checkChains();
      const what = `the result of the step '${this.key}'`;
      const value = pack(result, what);
      // The record of an error leaves out secrets and sockets.
      checkSame(
        difference(result, unpack(value, []), (part) => part instanceof Error),
        what,
        "invalid_output",
      );
      if (!this.isOver) this.#haveLosersEnded = this.unawaited.followLosers();
      this.#end({ value }, permit);
      this.keys = undefined;
    } catch (error) {
      this.#fail(error, permit);
    }
  }

  abort(reason: unknown = new DOMException("the run has ended or left this worker", "AbortError")): void {
    if (this.isOver) return;
    this.#close(reason);
    this.outer.changes.endStep(this.key, this.outer.isInTurn);
    if (this.#scope) this.#abortSignal(reason);
  }

  /** A listener gets the place of this call, so without the mark its steps would pass for those of the caller. */
  #abortSignal(reason: unknown): void {
    const abort = () => this.#signalController().abort(reason);
    const from = place.getStore();
    if (from) place.run({ ...from, abortedStep: this.key }, abort);
    else abort();
  }

  #signalController(): AbortController {
    this.#controller ??= new AbortController();
    return this.#controller;
  }

  #close(reason: unknown): void {
    this.isOver = true;
    clearTimeout(this.#timer);
    const isWaiting = this.isWaiting;
    this.#scope?.close(
      isWaiting ? (reason ?? new DOMException(`the step ${this.key} has ended`, "AbortError")) : undefined,
    );
  }

  /** Only here does the retry's policy see the real error, so its answer goes into the record. */
  #fail(thrown: unknown, permit: Permit, reason?: unknown): void {
    if (this.isOver) return;
    const error = recordError(thrown);
    this.#checkClass(thrown);
    const [unanswered] = this.unanswered;
    // The error may be that of another step.
    const { unanswered_step: inherited, ...details } = error.details ?? {};
    if (inherited) error.details = details;
    if (unanswered) error.details = { ...error.details, outcome: "unknown", unanswered_step: unanswered };
    try {
      if (isOutcomeUnknown(thrown)) error.details = { ...error.details, outcome: "unknown" };
      const { pauses, options } = this.plan;
      const again = !unanswered && pauses?.(thrown, this.#attempt) !== undefined;
      if (again && this.hasChunks) this.outer.execution.tell("reset", this.key);
      if (typeof options.retry === "object" && options.retry.when) error.details = { ...error.details, again };
    } catch {
      // `takeStep` asks the policy again, and gives its error to the function.
    }
    this.#end({ error }, permit, reason);
  }

  #checkClass(thrown: unknown): void {
    const { execution } = this.outer;
    if (this.plan.fields.kind !== "step" || !(thrown instanceof Error) || thrown instanceof DOMException) return;
    const { name } = thrown.constructor;
    if (canRegainClass(thrown) || execution.definition.errors?.some((each) => each.name === name)) return;
    execution.warn(`instanceof ${name} is false for a step's error; list ${name} in the agent's \`errors\``);
  }

  #end(outcome: Outcome, permit: Permit, reason?: unknown): void {
    if (this.isOver || this.#scope?.isStalled) return;
    const { execution } = this.outer;
    const { shown, options } = this.plan;
    this.#close(reason);
    this.outcome = outcome;
    if (this.#scope?.isLive === false) execution.tell("skip", `${shortened(this.key, 256)}/`);
    const changes = this.outer.changes.endStep(this.key, this.outer.isInTurn);
    // A person must see what to settle.
    const isUnsettled = options.once && outcome.error?.details?.outcome === "unknown";
    const isShown = (shown?.always || permit.wantsInput || isUnsettled) && execution.definition.recordSteps !== false;
    const input = isShown ? shown?.input : undefined;
    const failed_requests = execution.frame.keeps_answers ? this.keys?.failedRequests : undefined;
    const keyed = this.#isKeyed || undefined;
    execution.end(this, { ...outcome, changes, usage: this.usage, input, keyed, failed_requests });
  }
}

export const stepFields = (kind: string, name: string): Fields => ({ kind, name: clipped(name, 128) });
