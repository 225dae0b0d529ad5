// One execution of a run: calls the agent's function, and matches the node's answers to its requests.

import { setImmediate } from "node:timers";
import { currentRecorder, currentRun } from "../client/keys.ts";
import { fromActor, fromWire, MeshError } from "../errors.ts";
import { checkJson, exact } from "../values.ts";
import "./combinators.ts";
import { ClientCalls } from "./client-calls.ts";
import { Context } from "./context.ts";
import type { Definition } from "./definition.ts";
import { clipped, type Fields, type Frame, type Link, type Outcome, type RunFrame, type Usage } from "./frames.ts";
import { clock, Grant, type Permit } from "./grant.ts";
import type { Host, StepTry } from "./host.ts";
import { Journal, UNDO } from "./journal.ts";
import { LateCalls } from "./late-calls.ts";
import { Notes } from "./notes.ts";
import { OnceGuard } from "./once.ts";
import { memoOf } from "./parsed.ts";
import { Unawaited } from "./pending.ts";
import { describeError } from "./records.ts";
import { parse } from "./schema.ts";
import { place, type Request, Scope } from "./scope.ts";
import { locationIn } from "./source.ts";
import { Undo } from "./undo.ts";
import { UnsentCalls } from "./unsent-calls.ts";
import { CLEANUP_MS, Unwinding } from "./unwinding.ts";

const BEAT_MS = 100;
/** The node waits for 60 s. */
const LINGER_MS = 65_000;
const UNSURE =
  "the retry cannot tell whether this concurrent step has the same item as before. If it has, retry with " +
  "--accept-changes. For new runs, give the step its item as the option `input`";

currentRun.find = () => {
  const scope = place.getStore()?.scope;
  if (!scope || scope.execution.isOver) return undefined;
  const { frame, unsent } = scope.execution;
  return { isReplayable: !scope.step && !frame.ephemeral, unsent };
};

currentRecorder.find = () => {
  const scope = place.getStore()?.scope;
  return scope && !scope.step && !scope.execution.frame.ephemeral
    ? (scope.execution as Execution).clientCalls
    : undefined;
};

export class Execution implements Host<Scope> {
  readonly link: Link;
  readonly frame: RunFrame;
  readonly definition: Definition;
  readonly journal: Journal;
  readonly notes: Notes;
  readonly root: Scope;
  readonly undo: Undo | undefined;
  readonly onceGuard: OnceGuard<Scope> = new OnceGuard(this);
  readonly unawaited = new Unawaited((message) => this.warn(message));
  readonly lateCalls: LateCalls = new LateCalls(this);
  readonly unsent = new UnsentCalls();
  readonly clientCalls: ClientCalls;
  /** The usage that belongs to no step. */
  usage: Usage | undefined;
  /** The function gets no more outcomes, and the node hears no more of it. */
  isOver = false;
  readonly #onEnd: () => void;
  readonly #grant: Grant;
  readonly #requests = new Map<string, Request>();
  readonly #lookups = new Map<string, (frame: Frame) => void>();
  readonly #executing = new Map<StepTry<Scope>, Promise<void>>();
  readonly #unwinding = new Unwinding();
  readonly #warnings = new Set<string>();
  /** The `note` frames that follow the `run` frame and have not arrived. */
  #notesDue: number;
  /** Resolves when the agent's function has ended. */
  #called: Promise<void> | undefined;
  #blamed: WeakMap<object, string> | undefined;
  #controller: AbortController | undefined;
  #hasEnded = false;

  constructor(link: Link, frame: RunFrame, definition: Definition, onEnd: () => void) {
    [this.link, this.frame, this.definition, this.#onEnd] = [link, frame, definition, onEnd];
    this.journal = new Journal(frame.order);
    this.#notesDue = frame.order?.notes ?? 0;
    this.notes = new Notes(!!frame.order?.exact && !frame.undo, (events) => {
      this.#grant.barriers++;
      if (!this.isOver) this.#write({ type: "note", events });
    });
    this.root = new Scope(this, "");
    this.undo = frame.undo && new Undo(this, frame.undo);
    this.#grant = new Grant(frame);
    this.clientCalls = new ClientCalls(this);
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.isOver) this.#controller.abort();
    return this.#controller.signal;
  }

  /** Calls the function, as soon as the notes are there. */
  start(): void {
    if (this.#notesDue === 0) this.#called ??= this.#run();
  }

  async #run(): Promise<void> {
    if (this.frame.undo?.length === 0) return this.finish({});
    try {
      const output = await this.#call();
      if (this.undo) this.undo.checkReached();
      else this.finish({ output });
    } catch (error) {
      if (this.undo) this.undo.checkReached();
      else this.fail(error);
    }
  }

  async #call(): Promise<unknown> {
    const { definition, root } = this;
    const what = (part: string) => `${part} of '${definition.name}'`;
    const given = exact(this.frame.input ?? null, what("the input"), "invalid_input");
    const memo = memoOf(this, "", definition.input, given);
    const input = await parse(definition.input, given, what("the input"), "invalid_input", { memo });
    if (this.isOver) return;
    const context = new Context(this);
    this.clientCalls.begin();
    if (!this.frame.ephemeral) {
      root.changes.watch(input, "the run's input");
      root.changes.watch(context.context, "ctx.context");
    }
    async function* chunks() {
      if ((yield* definition.run(input, context) as AsyncGenerator<unknown, unknown>) === undefined) return;
      throw new MeshError("invalid_output", `${what("the output")} is what it yields; yield the value that it returns`);
    }
    const stream = async () => {
      for await (const chunk of chunks()) {
        await context.chunk(await parse(definition.chunk, chunk, what("a chunk"), "invalid_output"));
        if (this.isOver) break;
      }
    };
    let result: unknown;
    try {
      result = await root.enter(() => (definition.contract.streaming ? stream() : definition.run(input, context)));
    } finally {
      if (!root.isInTurn && !root.isLive && root.isWaiting) {
        this.stall(
          root,
          "body",
          "a timer or I/O outside a step has ended the function while its recorded steps were replayed",
        );
      }
    }
    if (this.unawaited.size > 0) await this.unawaited.settle();
    root.checkEnd();
    await this.unawaited.checkChains();
    if (this.lateCalls.checked) await this.lateCalls.checked;
    if (definition.contract.streaming) return;
    if ((result as AsyncIterable<unknown> | undefined)?.[Symbol.asyncIterator]) {
      throw new MeshError("invalid_output", `${what("the output")} is a stream; write the agent as \`async *run\``);
    }
    const output = await (definition.output ? definition.output.write(result, what("the output")) : result);
    checkJson(output, what("the output"), "invalid_output");
    return output ?? null;
  }

  receive(frame: Frame): void {
    const { type, key } = frame;
    const request = this.#requests.get(key);
    if (type === "stop") return void this.stop(frame.reason === "canceled");
    if (type === "describe") this.#describe(frame, request);
    if (this.isOver) return;
    this.#grant.renew(frame);
    this.undo?.receive(frame);
    if (type === "note") {
      this.notes.load(frame.events ?? []);
      this.#notesDue--;
      this.start();
    } else if (type === "order") {
      for (const each of frame.keys ?? []) this.journal.list(each);
    } else if (type === "result" && this.#lookups.has(key)) {
      this.#lookups.get(key)?.(frame);
      this.#lookups.delete(key);
    } else if (request && (type === "chunk" || type === "reset")) {
      this.#feed(request, frame);
    } else if (request && type === "execute") {
      const [idempotencyKey, traceparent] = [() => frame.idempotency_key ?? "", () => frame.traceparent ?? undefined];
      const permit = { idempotencyKey, traceparent, wantsInput: !!frame.record_input, requests: frame.requests };
      setImmediate(() => this.#execute(request, permit));
    } else if (request && type === "absent") {
      const isBlind = request.step && request.step.plan.fields.digest === undefined && request.scope.isConcurrent;
      // With `retries`, the node itself stops before a step that is in doubt.
      if (isBlind && this.journal.ended.has(key) && !this.frame.retries) {
        // The node begins the step all the same, and would wait for its end unless the stall lies inside it.
        this.stall(request.scope, `${key}/item`, UNSURE, request.trace);
        request.step?.abort();
      }
      this.journal.withdraw(key);
      request.scope.withdraw(request);
    } else if (request && (type === "result" || type === "recorded" || type === "canceled")) {
      this.#requests.delete(key);
      request.answer = type === "recorded" ? { ...frame, ...request.step?.outcome } : frame;
      if (request.fields.stream && type === "result") request.scope.feeds.push(key, "end");
      this.journal.list(key);
      request.scope.wake();
    }
  }

  #describe({ key, input: wantsInput }: Frame, request: Request | undefined): void {
    const isShown = wantsInput && this.definition.recordSteps !== false;
    const input = isShown ? request?.step?.plan.shown?.input : undefined;
    this.#write({ type: "described", key, location: locationIn(request?.trace?.stack), input });
  }

  #feed({ scope, key, fields }: Request, { type, step = null, data = null }: Frame): void {
    try {
      scope.feeds.push(key, type === "reset" ? [step] : [step, exact(data, `a chunk of '${fields.agent}'`)]);
      scope.wake();
    } catch (error) {
      this.fail(error);
    }
  }

  /** Sends a request, or begins its step under the grant. */
  send(request: Request): void {
    const { key, fields, scope, step } = request;
    this.clientCalls.noteAsked(key);
    if (fields.once && step && scope.step && !this.undo && !this.journal.has(key)) {
      this.onceGuard.admit(step, () => this.#send(request));
    } else {
      this.#send(request);
    }
  }

  #send(request: Request): void {
    const { type, key, fields, step } = request;
    const isRecorded = this.journal.ended.has(key);
    if (isRecorded && step) this.unsent.hasSkippedStep = true;
    if (this.undo && !isRecorded && !key.startsWith(UNDO)) return;
    this.#requests.set(key, request);
    if (!isRecorded) this.notes.flush();
    if (!isRecorded && this.#isHeldUp(request)) return;
    const mayBegin = () =>
      !this.link.isDraining &&
      !this.root.isStalled &&
      this.#grant.allows(fields, this.#requests.size + this.#lookups.size - 1);
    if (!step || isRecorded || this.journal.open.has(key) || !mayBegin()) {
      this.tell(type, key, step ? { ...fields, clock: clock() } : fields);
      return;
    }
    // The function's turn ends first. The grant may run out meanwhile.
    setImmediate(() => {
      if (step.isOver || this.isOver || this.#isHeldUp(request)) return;
      const begun = mayBegin() || undefined;
      this.tell(type, key, { ...fields, begun, clock: clock() });
      if (!begun) return;
      this.link.flush(); // The step's function may block.
      this.#execute(request, this.#grant.permit(key, (fields.of as string | undefined) ?? key));
    });
  }

  /** The node begins no step after a stall. The steps around the request stall too, or they would time out. */
  #isHeldUp({ scope, key }: Request): boolean {
    if (!this.root.isStalled || !scope.step) return false;
    this.stall(scope, key, "another step has stalled");
    return true;
  }

  /** The value of a request that the node carries out. */
  async wait(scope: Scope, type: string, key: string, fields: Fields, signal?: AbortSignal): Promise<Frame> {
    const around = type === "actor" && !signal?.aborted ? scope.steps : [];
    for (const step of around) step.unanswered.add(key);
    const answer = await scope.request(type, key, fields, signal);
    const isUnknown = answer.error?.code === "outcome_unknown" || answer.error?.details?.outcome === "unknown";
    if (!isUnknown) for (const step of around) step.unanswered.delete(key);
    if (!answer.error) return answer;
    if (type === "actor") throw this.blame(fromActor(answer.error), key);
    throw this.blame(fromWire(answer.error, { agent: type === "call" ? (fields.agent as string) : undefined }), key);
  }

  /** The answer to a frame that is no step. */
  lookUp(type: string, key: string, fields?: Fields): Promise<Frame> {
    this.tell(type, key, fields);
    return new Promise((resolve) => this.#lookups.set(key, resolve));
  }

  tell(type: string, key: string, fields?: Fields): void {
    // Readers have had the chunks of a function that is replayed for an undo.
    if (!this.isOver && !(this.undo && key === "body")) this.#write({ type, key, ...fields });
  }

  end(step: StepTry<Scope>, fields: Fields): void {
    this.tell("end", step.key, { ...fields, clock: clock() });
  }

  /** The connection has sent another `end` in place of the step's own. */
  replaceOutcome(key: string, outcome: Outcome): void {
    const step = this.#requests.get(key)?.step;
    if (step) step.outcome = outcome;
  }

  cancel(key: string): void {
    this.#requests.delete(key);
    if (this.undo && !key.startsWith(UNDO)) return;
    this.notes.flush();
    this.#grant.barriers++;
    this.tell("cancel", key);
  }

  /** Notes the step that an error comes from, which tells a retry where to continue. */
  blame<T>(error: T, key: string): T {
    this.#blamed ??= new WeakMap();
    if (Object(error) === error) this.#blamed.set(error as object, key);
    return error;
  }

  /** The journal does not fit this code. The node stops the execution once the steps in progress have ended. */
  stall(scope: Scope, key: string, reason: string, at?: Error): void {
    const location = locationIn(at?.stack);
    this.tell("stall", key, { reason: clipped(location ? `${reason} (at ${location})` : reason, 1000) });
    this.root.isStalled = scope.isStalled = true;
    // A step cannot end while one inside it is stalled.
    for (const step of scope.steps) step.outer.isStalled = true;
  }

  /** Adds to the run's `warnings`. Everyone who may read the run sees them, so the message must quote no values. */
  warn(message: string, key?: string): void {
    if (this.isOver || this.#warnings.has(message)) return;
    this.#warnings.add(message);
    if (this.frame.diagnostics) this.#write({ type: "warn", key, message });
    else this.link.log(`run ${this.frame.run}: ${message}`);
  }

  /** For a function that can go no further. It rejects if the execution unwinds. */
  halt(): Promise<never> {
    return this.#unwinding.wait();
  }

  fail(error: unknown): void {
    if (this.isOver || this.root.isStalled) return;
    const described = describeError(error);
    const trace = error instanceof Error && !(error instanceof MeshError) ? `\n${error.stack}` : "";
    this.link.log(`run ${this.frame.run} of ${this.definition.name} failed: ${described.message}${trace}`);
    const cause = error instanceof AggregateError ? error.errors?.at(-1) : (error as Error | undefined)?.cause;
    this.finish({ error: described, step: this.#blamed?.get(error as object) ?? this.#blamed?.get(cause) });
  }

  finish(fields: Fields): void {
    if (this.isOver || this.root.isStalled) return;
    if (!fields.error && !this.undo) for (const warning of this.unsent.warnings()) this.warn(warning);
    this.root.close();
    this.#write({ type: "finish", ...fields, usage: this.usage, clock: clock() });
    this.#hasEnded = true;
    this.#freeze();
    this.clientCalls.end("finished");
    // The losers of races may hold something too, and so does a function that was replayed for an undo.
    // A forgotten chain has no handler, so a test runner or the process's own listener would get its rejection.
    if (this.undo || this.definition.unwind || !this.unawaited.hasForgotten) {
      this.#unwinding.begin(() => new MeshError("canceled", "the run has ended"));
    }
    this.#onEnd();
  }

  /** A suspended function stays at its `await` unless its agent has `unwind`, so that no `catch` takes that for a failure. */
  async stop(isCanceled = false): Promise<void> {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    const unwinds = isCanceled || this.definition.unwind;
    const working = [...this.#executing].filter(([step]) => unwinds || !step.isWaiting).map(([, ended]) => ended);
    this.#freeze();
    this.clientCalls.end(isCanceled ? "canceled" : "suspended");
    if (unwinds) {
      const message = isCanceled ? "the run was canceled" : "the run has left this worker, and will be replayed";
      this.#unwinding.begin(() => new MeshError(isCanceled ? "canceled" : "suspended", message));
      if (this.#called) working.push(this.#called);
    }
    // While it gets `busy`, the node lets no other run take this one's place.
    const isGated = this.frame.session != null || this.definition.contract.max_concurrency != null;
    const lingers = isCanceled && isGated && this.frame.diagnostics;
    const beat = lingers ? setInterval(() => this.#write({ type: "busy" }), BEAT_MS) : undefined;
    if (working.length > 0) await within(lingers ? LINGER_MS : CLEANUP_MS, Promise.all(working));
    clearInterval(beat);
    this.#write({ type: "stopped" });
    this.#onEnd();
  }

  #freeze(): void {
    this.isOver = true;
    this.root.close();
    this.undo?.scope?.close();
    this.#controller?.abort();
  }

  #execute({ step }: Request, permit: Permit): void {
    if (!step || step.isOver || this.isOver) return;
    const ended = step.execute(permit).then(() => void this.#executing.delete(step));
    this.#executing.set(step, ended);
  }

  #write(frame: Fields): void {
    frame.id = this.frame.id;
    this.link.send(frame);
  }
}

/** Waits for a promise, but no longer than that. */
export async function within(ms: number, promise: Promise<unknown>): Promise<void> {
  const { promise: expired, resolve } = Promise.withResolvers<void>();
  const timer = setTimeout(resolve, Math.min(ms, 2 ** 31 - 1));
  await Promise.race([promise, expired]).finally(() => clearTimeout(timer));
}
