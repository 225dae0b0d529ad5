// What an agent's function takes its steps with.

import { Buffer } from "node:buffer";
import { Call, checkCall } from "../actors/call.ts";
import { clientOf } from "../actors/interface.ts";
import type { Actor, ActorClient, Ids, Methods } from "../actors/types.ts";
import type { Agent } from "../agent-type.ts";
import { fromWire, MeshError } from "../errors.ts";
import { outputOf } from "../round-trip/agents.ts";
import { writeInput } from "../round-trip/write.ts";
import { checkJson, exact } from "../values.ts";
import { Chat, type ChatOptions, type Message } from "./chat.ts";
import {
  type ActorCallOptions,
  actorFields,
  type CallOptions,
  childFields,
  type TraverseOptions,
  traverse,
} from "./children.ts";
import type { Answer, AskOptions, Passage, RunFile, SearchOptions, Typed, WaitOptions } from "./context-types.ts";
import type { Item } from "./feeds.ts";
import { clipped, escaped, type Fields, type Frame } from "./frames.ts";
import { checkOptions, count, filterOf, text, timeLeft } from "./options.ts";
import { memoOf } from "./parsed.ts";
import type { CallKind, Pending } from "./pending.ts";
import { isStandard, jsonSchemaOf, type Parsed, parse, type Schema } from "./schema.ts";
import { type Execution, place, type Scope } from "./scope.ts";
import { planOf, type Step, type StepOptions, takeStep } from "./steps.ts";
import { chunksOf, type StreamOptions } from "./stream.ts";

/** Without this patch, a run gets the error for an answer that its schema refuses, and does not ask again. */
const ASK_AGAIN = "meshnode.ask-again";

/**
 * The second argument of an agent's `run`. Its promises may be combined in any way, with `Promise.all`, `race`, `any`
 * or a pool, and a replay sees them settle in the same order. A promise that loses a race goes on until the function
 * returns, unless its `signal` aborts. If it has begun an effect and is unfinished by then, the run gets a warning.
 * Any other async function or `then` that is unfinished fails the run.
 */
export class Context {
  readonly agent: string;
  /** The number of this execution, from 1. */
  readonly attempt: number;
  readonly session: string | undefined;
  /** The API key or JWT subject that started the run, or that called the actor that did. */
  readonly owner: string | undefined;
  /** The end user for whom the caller started the run. */
  readonly user: string | undefined;
  readonly labels: Readonly<Record<string, string>>;
  /** The variables that the caller sent beside the input. */
  readonly context: Readonly<Record<string, unknown>>;
  /** The run is not recorded, and ends with its worker. */
  readonly ephemeral: boolean;
  readonly files: readonly RunFile[];
  readonly #execution: Execution;
  readonly #patches = new Map<string, Promise<Frame>>();
  #lookups = 0;
  #hasReadId = false;

  /** @internal */
  constructor(execution: Execution) {
    const { frame } = execution;
    this.#execution = execution;
    this.agent = frame.agent;
    this.attempt = frame.attempt;
    this.session = frame.session ?? undefined;
    const owner = frame.actor ? `actor:${frame.actor}` : frame.owner;
    this.owner = (frame.actor_owner === undefined ? owner : frame.actor_owner) ?? undefined;
    this.user = frame.user;
    this.labels = frame.labels ?? {};
    // Python sends a note beside an input.
    const variables = Object.entries(frame.context ?? {}).filter(([key]) => key !== "$exact");
    this.context = exact(Object.fromEntries(variables), "the run's context", "invalid_input");
    this.ephemeral = frame.ephemeral ?? false;
    this.files = (frame.files ?? []).map(({ name, media_type: mediaType, size }, index) => {
      const bytes = async () => new Uint8Array(Buffer.from(await this.#lookUp<string>("file", { index }), "base64"));
      return { name, mediaType, size, bytes };
    });
  }

  /** The id of this run. A retry has its own. */
  get runId(): string {
    return this.#ids().run;
  }

  /** The id of the run that called this one. */
  get parent(): string | undefined {
    return this.#ids().parent ?? undefined;
  }

  /**
   * Aborts when this execution ends. After a cancel, the function's `await` then rejects. A run that parks or moves to
   * another worker stays at its `await` and runs no `finally`, unless its agent has `unwind`.
   */
  get signal(): AbortSignal {
    return this.#execution.signal;
  }

  /** Whether an earlier execution has passed this place. Use it for logs and metrics, never to choose steps. */
  get isReplaying(): boolean {
    const { frame, journal, root } = this.#execution;
    if (this.#scope() !== root) return false;
    if (root.latest === "") return journal.ended.size + journal.open.size > 0;
    return (journal.ended.get(root.latest) ?? Infinity) < (frame.order?.seen ?? 0);
  }

  /**
   * Calls `body`, and records its result or its error. A replay gets the record and does not call `body`, so return what
   * the function needs: an assignment to an outer variable is not replayed.
   *
   * The result may hold plain data, `undefined`, `Date`, `BigInt`, `Map`, `Set`, `URL`, bytes and errors.
   *
   * @example
   * const receipt = await ctx.step("pay", ({ idempotencyKey }) => pay(order, idempotencyKey), {
   *   retry: 5,
   *   timeoutMs: 30_000,
   *   undo: (receipt) => refund(receipt.id),
   * });
   */
  step<T, const S extends Schema>(
    name: string,
    body: (step: Step) => T | PromiseLike<T>,
    options: StepOptions<NoInfer<T>> & { schema: S },
  ): Promise<Parsed<S>>;
  step<T>(name: string, body: (step: Step) => T | PromiseLike<T>, options?: StepOptions<NoInfer<T>>): Promise<T>;
  step(name: string, body: (step: Step) => unknown, options: StepOptions<never> = {}): Promise<unknown> {
    const what = `the step '${text(name, "a step's name")}'`;
    const plan = planOf(this.#scope(), name, body, options);
    const { schema } = options;
    if (schema !== undefined) {
      if (!isStandard(schema)) jsonSchemaOf(schema, "input", what);
      plan.accept = (answer, value) => this.#accept(answer, value, schema, `the result of ${what}`, true);
    }
    return this.#take(what, options.signal, (scope) => takeStep(scope, scope.key(name), plan));
  }

  /**
   * Runs an agent as a child, and returns its output. It also takes the call of an actor, as `ctx.actor` does.
   *
   * @example
   * const [text, rank] = await Promise.all([ctx.call(summarize, page), ctx.call<number>("rank", page)]);
   */
  call<Input, Output>(agent: Agent<Input, Output>, input: NoInfer<Input>, options?: CallOptions): Promise<Output>;
  call<Output>(agent: Agent<undefined, Output>): Promise<Output>;
  call<Output = unknown>(agent: string, input?: unknown, options?: CallOptions): Promise<Output>;
  call<Reply>(call: Call<Reply>, options?: ActorCallOptions): Promise<Reply>;
  call(agent: Agent | Call | string, input?: unknown, options: CallOptions = {}): Promise<unknown> {
    if (agent instanceof Call) return this.#message(agent, input ?? {}, true);
    checkOptions(options, "session context timeoutMs budget signal", "ctx.call");
    const fields = childFields(agent, input, options);
    return this.#take(`the call of '${fields.agent}'`, options.signal, async (scope) => {
      const answer = await this.#execution.wait(scope, "call", scope.key(fields.agent), fields, options.signal);
      return outputOf(agent, answer.value, `the output of '${fields.agent}'`);
    });
  }

  /**
   * One actor. Each call of a method is a step that has its effect exactly once, and the run waits without a slot.
   *
   * @example
   * const balance = await ctx.actor(account, "ann").credit({ amount: 5 });
   */
  actor<Path extends string, M extends Methods>(
    actor: Actor<Path, unknown, M>,
    ...ids: Ids<NoInfer<Path>>
  ): ActorClient<M, ActorCallOptions> {
    return clientOf<ActorCallOptions>(actor, ids, (call, options) => this.call(call, options));
  }

  /**
   * Sends a call to its actor exactly once, and does not wait for the reply.
   *
   * @example
   * await ctx.tell(account.at("ann").credit({ amount: 5 }), { delayMs: 60_000 });
   */
  tell(call: Call, options: { delayMs?: number } = {}): Promise<void> {
    return this.#message(call, options, false) as Promise<void>;
  }

  /**
   * Runs an agent as a child, and yields its chunks. A replay yields the same ones. Leaving the loop cancels the child.
   *
   * @example
   * for await (const text of ctx.stream(writer, topic)) yield text;
   */
  stream<Input, Chunk>(
    agent: Agent<Input, unknown, Chunk>,
    input: NoInfer<Input>,
    options?: StreamOptions,
  ): AsyncGenerator<Chunk>;
  stream<Chunk = unknown>(agent: string, input?: unknown, options?: StreamOptions): AsyncGenerator<Chunk>;
  stream(agent: Agent | string, input?: unknown, options: StreamOptions = {}): AsyncGenerator<unknown> {
    checkOptions(options, "session context timeoutMs budget signal onReset", "ctx.stream");
    const fields = childFields(agent, input, options);
    const call = (deliver: (items: Item[]) => void, signal: AbortSignal) =>
      this.#take(`the stream of '${fields.agent}'`, signal, async (scope) => {
        const key = scope.key(fields.agent);
        const stream = scope.feeds.open(key, deliver) || undefined;
        try {
          const answer = await this.#execution.wait(scope, "call", key, { ...fields, stream }, signal);
          return outputOf(agent, answer.value, `the output of '${fields.agent}'`);
        } finally {
          scope.feeds.close(key);
        }
      });
    return chunksOf(fields.agent, call, options);
  }

  /**
   * Has the node search a RAG pipeline as a step, and returns the passages, the best first.
   *
   * @example
   * const passages = await ctx.search("docs", "refund policy", { topK: 5, filter: { customer: "acme" } });
   */
  search(pipeline: string, query: string, options: SearchOptions = {}): Promise<Passage[]> {
    checkOptions(options, "topK filter signal", "ctx.search");
    const { topK, signal } = options;
    const fields = {
      pipeline: text(pipeline, "a pipeline's name"),
      query: text(query, "a query"),
      top_k: count(topK, "topK"),
      filter: filterOf(options.filter),
    };
    const search = async (scope: Scope) => {
      const { value } = await this.#execution.wait(scope, "search", scope.key("search"), fields, signal);
      return (value as Partial<Passage>[]).map((passage) => ({ metadata: {}, ...passage }) as Passage);
    };
    return this.#take("ctx.search", signal, search, "read");
  }

  /**
   * Calls one agent with each input, and returns the outputs in order. The first failure cancels the other children,
   * and has its input's index in `details.item`. With `settle`, all go on, as in `Promise.allSettled`.
   *
   * @example
   * const labels = await ctx.traverse(documents, classify, { concurrency: 20, retry: 3 });
   */
  traverse<Input, Output = unknown, const Settle extends boolean = false>(
    inputs: Iterable<NoInfer<Input>>,
    agent: Agent<Input, Output> | string,
    options: TraverseOptions<Settle> = {},
  ): Promise<(Settle extends true ? PromiseSettledResult<Output> : Output)[]> {
    const run = traverse(inputs, agent, options);
    return this.#take("ctx.traverse", options.signal, (scope) => run(scope, scope.key("traverse")) as Promise<never>);
  }

  /**
   * Asks a model of the mesh, and executes the tools that it calls. Each call of the model or of a tool is a step.
   *
   * @example
   * const text = await ctx.chat("small", question, { system: "Answer briefly.", tools: [lookUp] });
   * const mood = await ctx.chat("small", review, { output: { enum: ["happy", "angry"] } });
   */
  chat<const S extends Schema | undefined = undefined>(
    model: string,
    prompt: string | readonly Message[],
    options: ChatOptions<S, Context> = {},
  ): Promise<Typed<S, string>> {
    const chat = new Chat<Context>(this, this.#scope(), model, prompt, options);
    return this.#take("ctx.chat", options.signal, (scope) => chat.run(scope.key("chat")) as Promise<never>);
  }

  /** Waits for milliseconds or until a date, for up to a year, without holding a worker. A time in the past is no wait. */
  sleep(time: number | Date, options: { signal?: AbortSignal } = {}): Promise<void> {
    checkOptions(options, "signal", "ctx.sleep");
    const ms = time instanceof Date ? time.getTime() - Date.now() : time;
    const fields = { ms: timeLeft(ms ?? Number.NaN, "a sleep", 0) };
    const { signal } = options;
    const sleep = async (scope: Scope) =>
      void (await this.#execution.wait(scope, "sleep", scope.key("sleep"), fields, signal));
    return this.#take("ctx.sleep", signal, sleep, "wait");
  }

  /**
   * Like `AbortSignal.timeout`, but its clock is durable, and a replay aborts at the same place.
   *
   * @example
   * const signal = ctx.timeout(60_000);
   * const offers = await Promise.allSettled(shops.map((shop) => ctx.call(quote, shop, { signal })));
   */
  timeout(ms: number): AbortSignal {
    const controller = new AbortController();
    const abort = (reason: unknown) => controller.abort(reason);
    const expiry = this.sleep(ms);
    this.#scope().limit(expiry);
    this.#scope().unawaited.excuse(expiry);
    expiry.then(() => abort(new DOMException(`${ms} ms have passed`, "TimeoutError")), abort);
    return controller.signal;
  }

  /**
   * Waits for a person's answer, which is text unless there is a `schema`. Fails with `question_expired` at the timeout.
   *
   * @example
   * const { value: isApproved, by } = await ctx.ask("Refund $40?", { schema: { type: "boolean" } });
   */
  ask<const S extends Schema | undefined = undefined>(
    prompt: string,
    options: AskOptions<S> = {},
  ): Promise<Answer<Typed<S, string>>> {
    checkOptions(options, "schema timeoutMs signal approvers excludeOwner endUser", "ctx.ask");
    const { schema = { type: "string" }, approvers, excludeOwner, endUser, signal } = options;
    if (approvers !== undefined && !(Array.isArray(approvers) && approvers.length > 0)) {
      throw new TypeError('approvers are a list of names or patterns, such as ["ops-*"]');
    }
    const fields = {
      prompt: text(prompt, "a prompt"),
      schema: jsonSchemaOf(schema, "input", "the answer"),
      accepts: isStandard(schema) ? {} : undefined,
      timeout_ms: timeLeft(options.timeoutMs, "timeoutMs"),
      approvers: approvers?.map((name) => text(name, "an approver")),
      exclude_owner: !!excludeOwner || undefined,
      end_user: !!endUser || undefined,
    };
    const ask = async (scope: Scope) => {
      const first = scope.key("ask");
      for (let [round, key, asked] = [1, first, fields]; ; key = `${first}~${++round}`) {
        const answer = await this.#execution.wait(scope, "ask", key, asked, signal);
        const { input, by, comment, credential } = answer.value as Record<string, string | null>;
        // The journal says whether an answer was refused, also if the schema would take it by now.
        const wasRefused = this.#execution.journal.has(`${first}~${round + 1}`);
        try {
          const value = await this.#accept(
            { ...answer, replayed: answer.replayed && !wasRefused },
            input,
            schema,
            "the answer",
          );
          if (!wasRefused)
            return { value, by: by ?? undefined, comment: comment ?? undefined, credential: credential ?? undefined };
        } catch (error) {
          if (!(error instanceof MeshError) || !valueIn(await this.#patch(scope, ASK_AGAIN))) throw error;
          asked = { ...fields, prompt: `${prompt}\n\nThe last answer was invalid: ${clipped(error.message, 1000)}` };
        }
      }
    };
    return this.#take("ctx.ask", signal, ask, "wait");
  }

  /**
   * The next signal of this name, also if it came earlier. Fails with `signal_timeout` at the timeout.
   * One that has lost a race gives its signal to the next `receive` of this name, unless it is awaited again first.
   *
   * @example
   * const amount = await ctx.receive("paid", { schema: { type: "number" }, timeoutMs: 3_600_000 });
   */
  receive<const S extends Schema | undefined = undefined>(
    name: string,
    options: WaitOptions<S> = {},
  ): Promise<Typed<S, unknown>> {
    checkOptions(options, "schema timeoutMs signal", "ctx.receive");
    const { schema, signal } = options;
    const fields = { name: text(name, "a signal's name"), timeout_ms: timeLeft(options.timeoutMs, "timeoutMs") };
    if (schema) jsonSchemaOf(schema, "input", `the signal '${name}'`);
    let key = "";
    const receive = async (scope: Scope) => {
      key = scope.receivers.admit(name, scope.key(name, "receive:"), scope.latest);
      const answer = await this.#execution.wait(scope, "receive", key, fields, signal);
      return await this.#accept(answer, answer.value, schema, `the signal '${name}'`);
    };
    const [scope, pending] = [this.#scope(), this.#take("ctx.receive", signal, receive, "wait")];
    const giveBack = () => {
      scope.giveBack(key);
      scope.unawaited.excuse(pending);
      pending.giveUp(() => this.receive(name, options) as typeof pending);
    };
    scope.receivers.add({ name, key, pending, giveBack });
    return pending;
  }

  /**
   * False in a run that passed this place before the code had the patch, and otherwise true.
   *
   * @example
   * if (await ctx.patched("fraud-check")) await ctx.step("check", () => check(cart));
   */
  patched(name: string): Promise<boolean> {
    text(name, "a patch's name");
    return this.#take(
      "ctx.patched",
      undefined,
      async (scope) => valueIn<boolean>(await this.#patch(scope, name)),
      "wait",
    );
  }

  /** The messages of the session's last exchanges. */
  async history(exchanges = 50): Promise<Message[]> {
    return (await this.#lookUp<Message[] | null>("history", { count: count(exchanges, "exchanges", 0) })) ?? [];
  }

  /** The time, recorded. */
  now(): Promise<Date> {
    return this.#recorded("now", () => new Date().toISOString()).then((time) => new Date(time));
  }

  /** A number from 0 up to 1, recorded. */
  random(): Promise<number> {
    return this.#recorded("random", Math.random);
  }

  /** A random UUID, recorded. */
  uuid(): Promise<string> {
    return this.#recorded("uuid", () => crypto.randomUUID());
  }

  /**
   * Ends this run, and starts the agent again with an empty journal. The new run takes over the session, the labels, the
   * parent and the signals that wait: `return await ctx.continueAsNew(state)`.
   */
  continueAsNew(input?: unknown): Promise<never> {
    const execution = this.#execution;
    if (this.#scope().step) throw new TypeError("a step cannot continue its run; call ctx.continueAsNew in the agent");
    const what = "the input of the new run";
    const copy = JSON.parse(writeInput(input, execution.definition.input, what));
    return this.#take(
      "ctx.continueAsNew",
      undefined,
      async () => {
        await execution.unawaited.settle();
        await execution.unawaited.checkChains(1);
        if (execution.lateCalls.checked) await execution.lateCalls.checked;
        await parse(execution.definition.input, copy, what, "invalid_input");
        if (execution.undo) execution.undo.checkReached();
        else execution.finish({ continue: { input: copy } });
        // A `catch` would take the rejection for a failure, as it would that of a park.
        return await (execution.undo || execution.definition.unwind ? execution.halt() : new Promise<never>(() => {}));
      },
      "read",
    );
  }

  /** Streams a piece of output. Inside a step it is not streamed again by a replay. Await it to keep the reader's pace. */
  chunk(data: unknown): Promise<void> {
    const what = `a chunk of '${this.agent}'`;
    if (this.#execution.definition.hasTextChunks && typeof data !== "string") {
      throw new TypeError(`${what} is a string; use ctx.progress, or a generator with a schema as \`chunk\``);
    }
    return this.#emit("chunk", data, what).pace();
  }

  /** Sends a `progress` event to those who watch the run now. The run keeps the latest value. */
  progress(data: unknown): void {
    this.#emit("progress", data, "the progress");
  }

  /** Adds to the usage of the current step, which counts against the budget as soon as the step is recorded. */
  reportUsage(usage: { tokensIn?: number; tokensOut?: number; cost?: number; model?: string }): void {
    checkOptions(usage, "tokensIn tokensOut cost model", "ctx.reportUsage");
    const { tokensIn = 0, tokensOut = 0, cost = 0, model } = usage;
    if (!(Number.isFinite(cost) && cost >= 0)) throw new RangeError("a cost is a finite number that is not negative");
    const owner = this.#scope().step ?? this.#execution;
    owner.usage = {
      tokens_in: (owner.usage?.tokens_in ?? 0) + count(tokensIn, "tokensIn", 0),
      tokens_out: (owner.usage?.tokens_out ?? 0) + count(tokensOut, "tokensOut", 0),
      cost: (owner.usage?.cost ?? 0) + cost,
      model: model ? clipped(String(model), 128) : owner.usage?.model,
    };
  }

  /** A callback may carry the place of another run, as in a queue that runs share. */
  #scope(): Scope {
    const scope = place.getStore()?.scope;
    return scope?.execution === this.#execution ? scope : this.#execution.root;
  }

  #take<T>(
    what: string,
    signal: AbortSignal | undefined,
    work: (scope: Scope) => Promise<T>,
    kind: CallKind = "effect",
  ): Pending<T> {
    if (signal !== undefined && !(signal instanceof AbortSignal)) throw new TypeError(`${what} takes an AbortSignal`);
    const scope = this.#scope();
    scope.admit(what);
    const result = work(scope);
    if (!this.ephemeral)
      result.then(
        (value) => scope.changes.watch(value, `the result of ${what}`),
        () => {},
      );
    const pending = scope.unawaited.track(result, what, kind, signal);
    // An abort means to drop the work.
    if (scope.step?.isComplete && !signal?.aborted) this.#execution.lateCalls.note(scope, what, pending);
    return pending;
  }

  #message(call: Call, options: ActorCallOptions & { delayMs?: number }, waits: boolean): Promise<unknown> {
    const what = waits ? "the call of an actor" : "ctx.tell";
    checkCall(call, what);
    checkOptions(options, waits ? "timeoutMs signal" : "delayMs", what);
    const [fields, { signal }] = [actorFields(call, options, waits), options];
    // Steps are counted by name, so the order of calls with one name matters also if their actors differ.
    return this.#take(`the call of '${fields.name}'`, signal, async (scope) => {
      const answer = await this.#execution.wait(scope, "actor", scope.key(fields.name), fields, signal);
      if (!waits) return undefined;
      const reply = `the reply of ${call}`;
      return await this.#accept(answer, exact(answer.value ?? null, reply), call.method?.reply, reply, true);
    });
  }

  #recorded<T>(kind: string, body: () => T): Promise<T> {
    const plan = { fields: { kind }, body, options: {} };
    return this.#take(
      `ctx.${kind}`,
      undefined,
      (scope) => takeStep(scope, scope.key(kind), plan) as Promise<T>,
      "read",
    );
  }

  #patch(scope: Scope, name: string): Promise<Frame> {
    const key = `patch:${escaped(name)}`;
    return scope.lookUp(() => {
      const answer = this.#patches.get(key) ?? this.#execution.lookUp("patch", key);
      this.#patches.set(key, answer);
      return answer;
    });
  }

  #lookUp<T>(type: string, fields: Fields): Promise<T> {
    const ask = () => this.#execution.lookUp(type, `${type}:${this.#lookups++}`, fields);
    return this.#take(`ctx.${type}`, undefined, async (scope) => valueIn<T>(await scope.lookUp(ask)), "read");
  }

  async #accept(
    answer: Frame,
    value: unknown,
    schema: Schema | undefined,
    what: string,
    isStep = false,
  ): Promise<never> {
    const code = isStep ? "invalid_output" : "invalid_input";
    try {
      const given = isStep ? value : exact(value ?? null, what, code);
      const memo = memoOf(this.#execution, answer.key, schema, given);
      const mayDrop = answer.replayed && !memo ? "any" : "unlisted";
      return (await parse(schema, given, what, code, { memo, mayDrop })) as never;
    } catch (error) {
      // Other code has written the journal, and may have accepted the value.
      if (!(answer.replayed && this.#execution.frame.changed && error instanceof MeshError)) {
        throw isStep ? this.#execution.blame(error, answer.key) : error;
      }
      this.#execution.stall(this.#scope(), answer.key, error.message);
      return await this.#execution.halt();
    }
  }

  #emit(type: string, data: unknown, what: string): Scope {
    checkJson(data, what, "invalid_output");
    const scope = this.#scope();
    if (scope.step && type === "chunk") scope.step.hasChunks = true;
    if (!scope.isClosed) this.#execution.tell(type, scope.step?.key ?? "body", { data: data ?? null });
    return scope;
  }

  /** From now on, a retry may give copied steps other inputs. */
  #ids() {
    const { frame, link, isOver } = this.#execution;
    if (frame.earlier?.length && !this.#hasReadId && !isOver) link.send({ type: "read_id", id: frame.id });
    this.#hasReadId = true;
    return frame;
  }
}

function valueIn<T>(answer: Frame): T {
  if (answer.error) throw fromWire(answer.error);
  return answer.value as T;
}
