// Makes a function deterministic: it gets one outcome for each macrotask, in the journal's order.
//
// JavaScript runs the microtasks that follow from an outcome in a fixed order. So a function that awaits only its context
// takes the same steps in every execution, however it combines promises, and counting them gives each a stable key.
// Such a macrotask is a turn. Code that runs outside a turn was woken by something that a replay cannot repeat.

import { AsyncLocalStorage } from "node:async_hooks";
import { nextTick } from "node:process";
import { setImmediate } from "node:timers";
import { MeshError } from "../errors.ts";
import { Changes } from "./changes.ts";
import { Feeds } from "./feeds.ts";
import { escaped, type Fields, type Frame, type Serves } from "./frames.ts";
import type { Host, ScopeRequest, StepTry } from "./host.ts";
import type { Lane } from "./journal.ts";
import { AWAIT_HINT, type Unawaited } from "./pending.ts";
import { Receivers } from "./receivers.ts";

export type Execution = Host<Scope>;
export type Request = ScopeRequest<Scope>;
type ActiveStep = StepTry<Scope>;
/** A request or a lookup. The answer to a lookup has no key, so its turn continues the `cause` of the turn that asked. */
type Next = Pick<Request, "answer" | "outcome"> & { key?: string; cause?: string | undefined };

const isTimer = (signal: AbortSignal) =>
  Object.getOwnPropertySymbols(signal).some((each) => each.description === "kTimeout");
// Node 26 marks the signals that a timer aborts. Other runtimes get the same mark here.
if (!isTimer(AbortSignal.any([AbortSignal.timeout(0)]))) {
  const [timeout, any] = [AbortSignal.timeout.bind(AbortSignal), AbortSignal.any.bind(AbortSignal)];
  const mark = (signal: AbortSignal) => Object.defineProperty(signal, Symbol("kTimeout"), {});
  AbortSignal.timeout = (ms) => mark(timeout(ms));
  AbortSignal.any = ([...signals]) => (signals.some(isTimer) ? mark(any(signals)) : any(signals));
}

/** The node parks a run after 2 s. */
const BUSY_MS = 500;
/** The frames that may have `serves`. */
const SERVING = ["step", "mcp", "ask", "call", "actor"];

/**
 * The scope of the running code, and the number of the last call that this chain of awaits has made in it. In a listener
 * of a step's signal, the scope is that of the code that has aborted the step, and `abortedStep` is the step's key.
 */
export const place = new AsyncLocalStorage<{ scope: Scope; call: number; abortedStep?: string }>();

/** The agent's function, or that of one step. Each has its own keys and its own order. */
export class Scope {
  readonly execution: Execution;
  readonly step: ActiveStep | undefined;
  /** The start of its keys. */
  readonly prefix: string;
  readonly changes: Changes;
  readonly feeds: Feeds;
  readonly receivers: Receivers;
  /** The key of the latest outcome that the function has got. */
  latest = "";
  /** It has had two requests open at once. */
  isConcurrent = false;
  isInTurn = false;
  isClosed = false;
  /** It gets no further outcome and makes no further request, but its steps in progress may end. */
  isStalled = false;
  readonly #lane: Lane;
  readonly #counts = new Map<string, number>();
  readonly #awaited = new Map<string, Request>();
  /** Keys whose positions lie ahead although the function no longer waits for them, and the reverse. */
  readonly #dropped = new Set<string>();
  readonly #passed = new Set<string>();
  /** What comes before any further outcome: answers without a position, and those whose position was passed. */
  readonly #first: Next[] = [];
  /** The frames that wait for the end of the replay. One without a request is a cancel. */
  #held: { key: string; request?: Request }[] = [];
  /** Each has whether it was aborted outside a turn. */
  readonly #signals = new Map<AbortSignal, { isForeign: boolean; listener: () => void }>();
  /** The number of the latest call of each step, agent or method. */
  readonly #lastCalls = new Map<string, number>();
  /** The keys of the steps and children that this turn has asked for without a signal. */
  #fresh: string[] = [];
  /** The key of the outcome that has begun this turn, or "" in the first turn. A chunk or I/O has none. */
  #cause: string | undefined;
  #position = 0;
  #calls = 0;
  #limits = 0;
  #busy: ReturnType<typeof setInterval> | undefined;
  #chunks = 0;
  #isScheduled = false;
  #hasReturned = false;

  constructor(execution: Execution, prefix: string, step?: ActiveStep) {
    [this.execution, this.step, this.prefix] = [execution, step, prefix];
    this.#lane = execution.journal.lane(prefix);
    this.changes = new Changes((message, key) => execution.warn(message, key));
    this.feeds = new Feeds(execution.journal, execution.notes, prefix);
    this.receivers = new Receivers(execution.journal, (message) => execution.warn(message));
  }

  get unawaited(): Unawaited {
    return (this.step ?? this.execution).unawaited;
  }

  /** The steps around its function, the innermost first. */
  get steps(): ActiveStep[] {
    return this.step ? [this.step, ...this.step.outer.steps] : [];
  }

  /** Everything recorded was handed out. */
  get isLive(): boolean {
    return this.#position >= this.#lane.recorded;
  }

  /** The function has not yet waited for an outcome, a timer or I/O. */
  get isInFirstTurn(): boolean {
    return this.#cause === "";
  }

  get isWaiting(): boolean {
    return this.#awaited.size > 0 || this.#first.some((each) => each.key !== undefined);
  }

  /** The step whose signal the running code listens to. A replay does not call its function, and so has no listener. */
  get #abortedStep(): string | undefined {
    const from = place.getStore();
    return from?.scope === this && !this.execution.frame.ephemeral ? from.abortedStep : undefined;
  }

  /** Calls the scope's function, in its first turn. */
  enter<T>(body: () => T): T {
    this.#beginTurn("");
    return place.run({ scope: this, call: 0 }, body);
  }

  /**
   * Notes a call of the context. After a timer or I/O it is safe only if the function waits for nothing else, and no other
   * chain of awaits has made the same call since this chain's last. Otherwise timing would decide which gets which key.
   */
  admit(what: string): void {
    if (this.isClosed) {
      const { link, frame } = this.execution;
      if (this.#hasReturned) link.log(`run ${frame.run}: ${what} comes after the function has returned; ${AWAIT_HINT}`);
      // The call rejects, but nothing awaits the function of a step that has ended.
      const key = this.step?.key;
      if (key) this.execution.warn(`${what} was refused, since the step ${key} around it had ended`, key);
      return;
    }
    if (this.#abortedStep) {
      const hint = "catch the error of that step, and take further steps there";
      this.refuse(`${what} comes from a listener of the step ${this.#abortedStep}, which a replay does not call`, hint);
      return;
    }
    if (!this.isInTurn) {
      const from = place.getStore();
      if (this.isWaiting || from?.scope !== this || from.call < (this.#lastCalls.get(what) ?? 0)) {
        const hint = "await I/O inside a step, and use ctx.sleep or ctx.timeout instead of a timer";
        this.refuse(
          `${what} follows a timer, I/O or a lock outside a step, and a replay could take another order`,
          hint,
        );
      }
      this.#beginTurn();
    }
    this.#lastCalls.set(what, ++this.#calls);
    place.enterWith({ scope: this, call: this.#calls });
  }

  /** A function that waits for nothing but the sleeps of `ctx.timeout` is at work, and parking would interrupt it. */
  limit(expiry: Promise<void>): void {
    if (this.isClosed) return;
    const end = () => this.#limits--;
    this.#limits++;
    expiry.then(end, end);
    this.#busy ??= setInterval(() => {
      if (this.#limits > 0 && this.#awaited.size <= this.#limits) this.execution.tell("busy", this.step?.key ?? "body");
    }, BUSY_MS);
  }

  /** The function returns, so a step that it has asked for in this turn would never execute. */
  checkEnd(): void {
    this.#hasReturned = !this.isClosed;
    const key = this.isInTurn && this.#fresh.find((each) => this.#awaited.has(each));
    if (!key) return;
    throw new MeshError("handler_error", `the function has returned without waiting for ${key}`, {
      hint: AWAIT_HINT,
    });
  }

  key(name: string, kind = ""): string {
    const count = this.#counts.get(kind + name) ?? 0;
    this.#counts.set(kind + name, count + 1);
    return `${this.prefix}${kind}${escaped(name)}#${count}`;
  }

  /** Resolves with the outcome in its turn, or rejects when `signal` aborts. Once the execution stops, it halts. */
  request(type: string, key: string, given: Fields, signal?: AbortSignal, step?: ActiveStep): Promise<Frame> {
    const { execution } = this;
    if (signal && !this.isClosed) this.#watch(signal);
    if (this.#awaited.size > 0) {
      this.isConcurrent = true;
      if (!execution.frame.order?.exact) {
        this.refuse("this run's journal has no exact order, which concurrent steps need", "start a new run");
      }
    }
    const fields = this.#withCause(type, this.#withCall(type, key, given));
    const request: Request = { type, key, fields, scope: this, signal, step, outcome: Promise.withResolvers() };
    if (this.isClosed || this.isStalled) return this.#unavailable();
    if (signal?.aborted) return Promise.reject(signal.reason);
    const { changed, earlier } = execution.frame;
    request.trace = step?.plan.trace ?? (changed || earlier?.length ? new Error() : undefined);
    if (this.step) execution.onceGuard.note(request);
    if (this.isStalled) return this.#unavailable();
    this.#awaited.set(key, request);
    if (!signal && ["step", "call", "chat", "actor"].includes(type)) this.#fresh.push(key);
    if (this.#passed.has(key)) this.#first.push(request);
    if (execution.journal.ended.has(key) || (this.isLive && this.#held.length === 0)) execution.send(request);
    else this.#held.push({ key, request });
    if (this.#position < this.#lane.keys.length || this.#held.length > 0 || this.feeds.hasWork) this.wake();
    return request.outcome.promise;
  }

  /** For an answer that has no position. It comes in a turn of its own, before any further outcome. */
  lookUp(ask: () => Promise<Frame | undefined>, isAwaited = true): Promise<Frame> {
    if (this.isClosed || this.isStalled) return this.#unavailable();
    const entry: Next = { outcome: Promise.withResolvers(), cause: this.#cause };
    this.#first.push(isAwaited ? Object.assign(entry, { key: "" }) : entry);
    // The node decides a patch by the steps that it was asked for, so those of this turn go first.
    setImmediate(async () => {
      if (this.isClosed || this.isStalled) return;
      this.#next();
      entry.answer = (await ask()) ?? { type: "result", key: "" };
      this.wake();
    });
    return entry.outcome.promise;
  }

  /** Slows a stream down to its connection. In a turn, whether it yields must not depend on the connection. */
  async pace(): Promise<void> {
    const { link } = this.execution;
    if (!this.isInTurn) await link.backlog();
    else if (++this.#chunks % 256 === 0) await this.lookUp(async () => void (await link.backlog()), false);
  }

  /** The step no longer has the position of its copy. */
  withdraw(request: Request): void {
    if (this.#first.includes(request)) this.#first.splice(this.#first.indexOf(request), 1);
    this.wake();
  }

  /** Cancels a `receive`, also one that has its signal. */
  giveBack(key: string): void {
    const request = this.#awaited.get(key);
    if (request) this.#cancel(request, undefined);
    else this.#sendCancel(key);
  }

  wake(): void {
    if (this.#isScheduled || this.isClosed) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      if (!this.isClosed && !this.isStalled) this.#handOut();
    });
  }

  /** The function has ended, or must go no further. With a reason, what it still waits for is canceled. */
  close(reason?: unknown): void {
    if (this.isClosed) return;
    for (const { outcome } of [...this.#awaited.values(), ...this.#first]) this.execution.halt().catch(outcome.reject);
    if (!this.isStalled) this.receivers.close();
    for (const request of this.#awaited.values()) {
      // A signal that nobody has got returns to the run's queue.
      if (reason !== undefined || request.type === "receive") this.#cancel(request, reason);
      else request.step?.abort();
    }
    this.isClosed = true;
    clearInterval(this.#busy);
    for (const { key, request } of this.#held.splice(0)) {
      if (this.execution.journal.open.has(key)) this.execution.tell("skip", key);
      else if (!request) this.execution.cancel(key);
    }
    for (const [signal, { listener }] of this.#signals) signal.removeEventListener("abort", listener);
  }

  /** The node finds the tool around an inner step by the step's key, unless that key is shortened. */
  #withCall(type: string, key: string, fields: Fields): Fields {
    let tool = this.step;
    while (tool && !tool.plan.fields.serves) tool = tool.outer.step;
    if (!tool || fields.serves || !SERVING.includes(type) || key.startsWith(`${tool.key}/`)) return fields;
    return { ...fields, serves: { ...(tool.plan.fields.serves as Serves), part: true } };
  }

  /** All tasks share one branch, so only this tells a retry which task reacts to a failure. */
  #withCause(type: string, fields: Fields): Fields {
    if (!this.isConcurrent || this.#cause === undefined) return fields;
    // The `after` of a chat names the previous frame of its conversation.
    return { ...fields, [type === "chat" ? "after_outcome" : "after"]: this.#cause };
  }

  #beginTurn(cause?: string): void {
    this.#cause = cause;
    if (!this.isInTurn) this.changes.blameSteps();
    this.isInTurn = true;
    this.#fresh = [];
    // A tick that a microtask schedules runs when no microtask is left.
    queueMicrotask(() => nextTick(this.#endTurn));
  }

  readonly #endTurn = () => {
    this.isInTurn = false;
    this.#cause = undefined;
    this.changes.acceptOwn();
  };

  #handOut(): void {
    const next = this.#next();
    const read =
      this.#first.length === 0 && this.feeds.take(this.latest, this.#lane.keys[this.#position], this.isWaiting);
    if (read) {
      this.#beginTurn();
      read();
      this.wake();
      return;
    }
    const entry: Next | undefined = this.#first[0] ?? next;
    if (!entry?.answer) {
      if (!entry) this.#checkProgress();
      return;
    }
    if (entry === this.#first[0]) this.#first.shift();
    else this.#position++;
    // An earlier execution has canceled the step, and this one is expected to do so too.
    if (entry.answer.type !== "canceled") {
      if (entry.key) this.latest = entry.key;
      this.#awaited.delete(entry.key ?? "");
      this.#beginTurn(entry.key || entry.cause);
      entry.outcome.resolve(entry.answer);
    }
    const hasMore = this.#position < this.#lane.keys.length || this.#first.length > 0 || this.#held.length > 0;
    if (hasMore || this.#lane.recorded > 0 || this.feeds.hasWork) this.wake();
  }

  /** The request at the next position, if the function has made it. Sends the held frames once the replay is over. */
  #next(): Request | undefined {
    const { keys } = this.#lane;
    for (; this.#position < keys.length; this.#position++) {
      const key = keys[this.#position] as string;
      if (key === "" || this.#dropped.delete(key)) continue;
      // The function may yet ask for it, after a lookup, after I/O or after a chunk.
      const mayAsk = this.#first.length > 0 || this.#awaited.size === 0 || this.feeds.isDue(key);
      if (this.#awaited.has(key) || mayAsk || this.execution.journal.requires(key)) break;
      this.#passed.add(key);
    }
    for (const { key, request } of this.isLive ? this.#held.splice(0) : []) {
      if (request) this.execution.send(request);
      else this.execution.cancel(key);
    }
    return this.#awaited.get(keys[this.#position] ?? "");
  }

  /** No outcome is due. A function that waits for the context cannot go on by itself, since `admit` would refuse it. */
  #checkProgress(): void {
    const [waiting] = this.#awaited.values();
    if (!waiting) return;
    const { execution } = this;
    if (!this.isLive) {
      const missing = this.#lane.keys[this.#position] as string;
      const fresh = this.#held.find(({ key, request }) => request && !execution.journal.open.has(key))?.request;
      const action = fresh ? `takes the new step ${fresh.key}` : `waits for step ${waiting.key}`;
      const { trace } = fresh ?? waiting;
      execution.stall(this, missing, `the code ${action} where the journal has step ${missing}`, trace);
    } else if (execution.undo && this === execution.root) {
      execution.undo.checkReached();
    } else if (
      !this.step?.hasTimeout &&
      [...this.#awaited.values()].every((each) => each.answer?.type === "canceled")
    ) {
      execution.stall(
        this,
        waiting.key,
        `the code waits for step ${waiting.key}, which an earlier execution canceled`,
        waiting.trace,
      );
    }
  }

  #watch(signal: AbortSignal): void {
    const refuse = () => {
      const hint = "use the option timeoutMs, or ctx.timeout(ms) instead of AbortSignal.timeout(ms)";
      this.refuse("a timer or I/O aborts the signal of a step, which a replay cannot repeat", hint);
    };
    // The timer of `AbortSignal.timeout` would not even fire in a run that parks.
    if (isTimer(signal) || this.#signals.get(signal)?.isForeign) refuse();
    if (this.#signals.has(signal)) return;
    const listener = () => {
      watched.isForeign = !this.#isWithinTurn();
      const requests = [...this.#awaited.values()].filter((each) => each.signal === signal);
      if (watched.isForeign && requests.length > 0) refuse();
      for (const request of this.isClosed || this.isStalled ? [] : requests) this.#cancel(request, signal.reason);
    };
    const watched = { isForeign: false, listener };
    this.#signals.set(signal, watched);
    signal.addEventListener("abort", listener);
  }

  #isWithinTurn(): boolean {
    const outer = this.step?.outer;
    return this.isInTurn || (outer ? outer.#isWithinTurn() : false);
  }

  #cancel(request: Request, reason: unknown): void {
    const { key } = request;
    this.#awaited.delete(key);
    this.#dropped.add(key);
    this.withdraw(request);
    request.step?.abort(reason);
    const isUnsent = this.#held.some((each) => each.request === request) && !this.execution.journal.open.has(key);
    if (isUnsent) this.#held = this.#held.filter((each) => each.request !== request);
    else this.#sendCancel(key);
    if (reason === undefined) return;
    // A listener of the step may have ended the run.
    if (this.execution.isOver) this.execution.halt().catch(request.outcome.reject);
    else request.outcome.reject(reason);
  }

  #sendCancel(key: string): void {
    if (this.isLive && this.#held.length === 0) this.execution.cancel(key);
    else this.#held.push({ key });
  }

  #unavailable(): Promise<never> {
    // Node ends the process if the promise of a listener rejects.
    if (this.#abortedStep) return new Promise(() => {});
    if (this.execution.isOver || this.isStalled || !this.step) return this.execution.halt();
    return Promise.reject(
      new MeshError("canceled", `the step ${this.step.key} has ended, so it can take no more steps`),
    );
  }

  /** The function cannot catch this. An ephemeral run is never replayed, so it may do anything. */
  refuse(message: string, hint: string): void {
    const { execution } = this;
    if (execution.frame.ephemeral || this.isStalled) return;
    if (this.isLive && !execution.undo && !execution.root.isStalled)
      execution.fail(new MeshError("not_replayable", message, { hint }));
    else
      execution.stall(
        this,
        this.#lane.keys[this.#position] || `${this.prefix}body`,
        `${message}; ${hint}`,
        new Error(),
      );
  }
}
