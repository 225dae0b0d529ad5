import { fromWire, sdkError } from "../errors.ts";
import { outputOf, readerOf } from "../round-trip/agents.ts";
import { encode, exact } from "../values.ts";
import { checkOptions } from "../worker/options.ts";
import { ChunkFilter, sequenceError } from "./chunks.ts";
import { Deadline, type WaitOptions } from "./deadline.ts";
import { currentRecorder, currentStep, derivedKey, idempotencyKey, recorded } from "./keys.ts";
import { segment, type Transport, withQuery } from "./transport.ts";
import type { AgentInfo, Question, RetryPreview, RunEvent, RunInfo, StepDetail } from "./types.ts";
import { Workspace } from "./workspace.ts";

const STREAM_IN_STEP =
  "a retry of the caller reads this failed run again; to continue it instead, read the stream in a step";

export interface StreamOptions extends WaitOptions {
  /**
   * Called if the agent streams something else after a crash than before, as a model does. The run's chunks then come
   * again from the start. Without it, that is an error with the code `chunk_sequence_error`.
   */
  onReset?: () => unknown;
  /**
   * Returns the answer to a question. Without it, the stream waits until someone else answers. With a browser's token,
   * it gets only the questions for the end user.
   */
  onQuestion?: (question: Question) => unknown;
}

export interface ResumeOptions extends WaitOptions {
  /** Needed if several questions are open. It also keeps a late answer from going to the next question. */
  question?: Question | string;
  by?: string;
  comment?: string;
}

export interface RetryPreviewOptions extends WaitOptions {
  /** The key or the unique name of the first step to execute again. */
  from?: string;
  /** Keeps recorded results although their steps now have other arguments. */
  acceptChanges?: boolean;
}

/** Set if another run has started the run without a key of its own. Its further tries then continue the run. */
type OnFailure = ((isContinued: boolean) => void) | undefined;

/** A person's decision about a step: it shall execute, or it has happened with this result. */
export type Settlement = { execute: true } | { result: unknown };

export interface RetryOptions extends RetryPreviewOptions {
  /** Settles steps by their keys: `{ "pay#1": { execute: true }, "pay#2": { result: receipt } }`. */
  settle?: Record<string, Settlement>;
  /** A step with another visible input counts as another effect. */
  matchByInput?: boolean;
}

/**
 * A handle to a durable run. Any process can make one from the id, with `mesh.run(id)`.
 *
 * @example
 * const run = await mesh.start("refund", order);
 * if ((await run.wait()).questions.length > 0) await run.resume(true, { by: "ann" });
 * console.log(await run.result());
 */
export class Run<Output = unknown, Chunk = unknown> {
  readonly id: string;
  readonly #transport: Transport;
  readonly #path: string;
  /** Its definition or its name, if that is known. */
  readonly #agent: unknown;
  readonly #onFailure: OnFailure;

  /** @internal */
  constructor(transport: Transport, id: string, agent?: unknown, onFailure?: OnFailure) {
    this.#onFailure = onFailure;
    this.#agent = agent;
    this.id = id;
    this.#transport = transport;
    this.#path = pathOf(id);
  }

  /** The run as it is now. With `follow`, the latest run that continues it. */
  async get(options: WaitOptions & { follow?: boolean } = {}): Promise<RunInfo<Output>> {
    const deadline = this.#deadline(options, ["follow"]);
    return this.#typed(
      await this.#transport.json({ path: this.#path + (options.follow ? "?follow=true" : "") }, deadline),
    );
  }

  /** One step with its input and output: `await run.step("chat#0/model#0")`. */
  async step(key: string, options: WaitOptions = {}): Promise<StepDetail> {
    return this.#transport.json(
      { path: `${this.#path}/steps/${segment(key, "a step's key")}` },
      this.#deadline(options),
    );
  }

  /** All steps with their inputs and outputs, but without the requests to models. `timeoutMs` applies to each page. */
  async *steps(options: WaitOptions = {}): AsyncGenerator<StepDetail> {
    let after: string | undefined;
    do {
      const request = { path: withQuery(`${this.#path}/steps`, { after }) };
      type Page = { steps: StepDetail[]; next: string | null };
      const page: Page = await this.#transport.json(request, this.#deadline(options));
      yield* page.steps;
      after = page.next ?? undefined;
    } while (after);
  }

  /** A file of the run's input or of a tool's result, by its position in the run's `files`. */
  async file(index: number, options: WaitOptions = {}): Promise<Blob> {
    const path = `${this.#path}/files/${segment(String(index), "a file's position")}`;
    return this.#transport.download(path, this.#deadline(options, [], 300_000), (file) => file.blob());
  }

  /** A handle to the run's workspace as it is now, or as it was after a step. It makes no request. */
  workspace(options: { step?: string } = {}): Workspace {
    checkOptions(options, "step", "workspace");
    return new Workspace(this.#transport, this.#path, { step: options.step });
  }

  /** The open questions of the run and its children. */
  async questions(options: WaitOptions = {}): Promise<Question[]> {
    return (await latest(this.#transport, this.id, this.#deadline(options))).questions;
  }

  /** Waits until the run has ended or needs input. */
  async wait(options: WaitOptions = {}): Promise<RunInfo<Output>> {
    return this.#typed(await this.#settle(this.#deadline(options, [], Infinity), true));
  }

  /** Waits until the run has ended, also while it needs input. Returns its output, or throws its error. */
  async result(options: WaitOptions = {}): Promise<Output> {
    const deadline = this.#deadline(options, [], Infinity);
    const read = async () => completed(await this.#settle(deadline, false));
    // The run may have expired when its caller is replayed.
    return outcome(await recorded("result", { path: this.#path }, read, false), this.#agent) as Output;
  }

  /** The events of the run and its children, until it ends. The stream survives the loss of a node. */
  async *events(options: WaitOptions & { after?: string } = {}): AsyncGenerator<RunEvent> {
    const deadline = this.#deadline(options, ["after"], Infinity);
    // `after` may be the run's last event.
    const isExhausted = async () =>
      !!options.after && !!(await this.#transport.json<RunInfo>({ path: this.#path }, deadline)).ended;
    const request = { path: `${this.#path}/events`, isExhausted };
    for await (const event of this.#transport.events(request, deadline, options.after)) {
      yield event;
      if (endOf(event, this.id)) return;
    }
  }

  /** The run's own chunks from its start, each of them once. */
  async *stream(options: StreamOptions = {}): AsyncGenerator<Chunk> {
    const deadline = this.#deadline(options, ["onReset", "onQuestion"], Infinity);
    const events = this.#transport.events({ path: `${this.#path}/events` }, deadline);
    const run = { id: this.id, onFailure: this.#onFailure };
    yield* chunksOf(this.#transport, events, run, deadline, options) as AsyncGenerator<Chunk>;
  }

  /** Answers a question. The error's code is `invalid_input` if the answer does not fit, and `conflict` if it is late. */
  async resume(answer: unknown, options: ResumeOptions = {}): Promise<RunInfo<Output>> {
    const deadline = this.#deadline(options, ["question", "by", "comment"]);
    return this.#typed(await resume(this.#transport, this.id, answer, options, deadline));
  }

  /** Sends a signal, which the run keeps until it receives it. The error's code is `conflict` if the run has ended. */
  async signal(name: string, input?: unknown, options: WaitOptions & { idempotencyKey?: string } = {}): Promise<void> {
    const deadline = this.#deadline(options, ["idempotencyKey"]);
    const path = `${this.#path}/signals/${segment(name, "a signal's name")}`;
    const body = `{"input":${encode(input, `the signal '${name}'`)}}`;
    await recorded("signal", { path, body }, async () => {
      const derived = options.idempotencyKey === undefined ? derivedKey(path, body) : undefined;
      const headers = { "Idempotency-Key": derived?.key ?? idempotencyKey(options.idempotencyKey) };
      await this.#transport.json({ method: "POST", path, body, headers, onRefusal: derived?.giveBack }, deadline);
    });
  }

  /** What `retry` with these options would repeat, and which steps a person must settle. It changes nothing. */
  async previewRetry(options: RetryPreviewOptions = {}): Promise<RetryPreview> {
    const deadline = this.#deadline(options, ["from", "acceptChanges"]);
    const query = { from: options.from, accept_changes: options.acceptChanges ? "true" : undefined };
    const request = { path: withQuery(`${this.#path}/retry`, query) };
    const preview = await this.#transport.json<Partial<RetryPreview>>(request, deadline);
    // The API may omit these lists if they are empty.
    const empty = { staying_writes: [], unsettled: [], interrupted: [], replayed_failures: [], failed_once: [] };
    return { ...empty, ...preview } as RetryPreview;
  }

  /** A new run that keeps the steps before the one that failed or stalled, or before `from`. */
  async retry(options: RetryOptions = {}): Promise<Run<Output, Chunk>> {
    const deadline = this.#deadline(options, ["from", "acceptChanges", "settle", "matchByInput"]);
    const { from, acceptChanges, settle, matchByInput } = options;
    for (const [key, each] of Object.entries(settle ?? {})) checkSettlement(key, each);
    const body = encode({ from, accept_changes: acceptChanges, settle, match_by_input: matchByInput }, "the retry");
    const request = { method: "POST", path: `${this.#path}/retry`, body, once: true } as const;
    return new Run(
      this.#transport,
      (await this.#transport.change<RunInfo>("retry", request, deadline)).id,
      this.#agent,
    );
  }

  /** Cancels the run and its children, and waits until it has ended. */
  async cancel(options: WaitOptions = {}): Promise<RunInfo<Output>> {
    return this.#typed(
      await this.#transport.change("cancel", { method: "POST", path: `${this.#path}/cancel` }, this.#deadline(options)),
    );
  }

  /** Deletes a run that has ended, with its children. */
  async delete(options: WaitOptions = {}): Promise<void> {
    await this.#transport.remove("delete", { method: "DELETE", path: this.#path }, this.#deadline(options));
  }

  async #settle(deadline: Deadline, orAsks: boolean): Promise<RunInfo> {
    const run = await settle(this.#transport, this.id, deadline, orAsks);
    // A replay of `wait` outside a step must see the same run again.
    return currentRecorder.find?.() ? run : settleTries(this.#transport, run, deadline, orAsks, this.#onFailure);
  }

  async #typed(run: RunInfo): Promise<RunInfo<Output>> {
    const isEncoded = run.status === "completed" && !run.continued_as && readerOf(this.#agent);
    return (isEncoded ? { ...run, output: await outcome(run, this.#agent) } : run) as RunInfo<Output>;
  }

  #deadline(options: WaitOptions, others: string[] = [], defaultMs?: number): Deadline {
    checkOptions(options, ["signal", "timeoutMs", ...others].join(" "), "this method of a run");
    return new Deadline(`the request for the run ${this.id}`, options, defaultMs);
  }
}

/** @internal */
export const pathOf = (id: string): string => `/v1/runs/${segment(id, "a run's id")}`;

/** JSON would drop a result that is undefined. */
function checkSettlement(key: string, settlement: Settlement): void {
  const { execute, result } = (settlement ?? {}) as { execute?: unknown; result?: unknown };
  if (execute === true ? result === undefined : execute === undefined && result !== undefined) return;
  throw new TypeError(`the step '${key}' is settled with { execute: true } or with { result }, which may be null`);
}

/** The node takes a prefix of eight characters for an id. */
const names = (given: string, id: string) => id === given || (given.length >= 8 && id.startsWith(given));

/** The run, if this event ends it. */
function endOf(event: RunEvent, id: string): RunInfo | undefined {
  const isEnd = event.name === "completed" || event.name === "failed" || event.name === "canceled";
  return isEnd && names(id, event.run) ? event.data : undefined;
}

function latest(transport: Transport, id: string, deadline: Deadline): Promise<RunInfo> {
  return transport.json({ path: `${pathOf(id)}?follow=true` }, deadline);
}

/** The last run that continues `id`, once it has ended or, with `orAsks`, has an open question. */
async function settle(transport: Transport, id: string, deadline: Deadline, orAsks: boolean): Promise<RunInfo> {
  const isSettled = (run: RunInfo) => (run.ended && !run.continued_as) || (orAsks && run.questions.length > 0);
  while (true) {
    const run = await latest(transport, id, deadline);
    if (isSettled(run)) return run;
    for await (const event of transport.events({ path: `${pathOf(run.id)}/events` }, deadline)) {
      const end = endOf(event, run.id);
      // The stream also has the questions that are already answered.
      const now = orAsks && event.name === "input_required" ? await latest(transport, id, deadline) : end;
      if (now && isSettled(now)) return now;
      if (end) break;
    }
  }
}

function resume(transport: Transport, id: string, answer: unknown, options: ResumeOptions, deadline: Deadline) {
  if (answer === undefined)
    throw new TypeError("an answer cannot be undefined; use null, or return one from onQuestion");
  const question = typeof options.question === "object" ? options.question.id : options.question;
  const fields = JSON.stringify({ question: question ?? null, by: options.by, comment: options.comment });
  const body = `{"input":${encode(answer, "the answer")},${fields.slice(1)}`;
  // Sent twice without a question's id, it could answer the next question too.
  return transport.change<RunInfo>(
    "resume",
    { method: "POST", path: `${pathOf(id)}/resume`, body, once: !question },
    deadline,
  );
}

/** @internal What `outcome` needs of a run that has completed. For any other run it throws the error. */
export function completed(run: RunInfo): RunInfo {
  const { id, agent, status, output } = run;
  if (status !== "completed") outcome(run);
  return { id, agent, status, output } as RunInfo;
}

/** @internal The run whose chunks are read. */
export interface Streamed {
  id?: string;
  onFailure?: OnFailure;
}

const hasStopped = (run: RunInfo) => run.status === "failed" || run.status === "canceled";

/** Tells the step that has started the run, and the one that waits for it, if it has failed or was canceled. */
function notingFailure(run: RunInfo, onFailure: OnFailure): RunInfo {
  if (!onFailure || !hasStopped(run)) return run;
  const isContinued = run.status === "failed" || !!run.retried_as;
  onFailure(isContinued);
  if (isContinued) currentStep.failedRuns?.()?.noteFailedRun(run.id);
  return run;
}

/**
 * @internal The id of the run's latest retry, or its own. Retries a run whose failure an earlier try of the step has met.
 * A run is retried only once and names its retry, so the step finds the same one after a crash.
 */
export async function lastTry(transport: Transport, id: string, deadline: Deadline): Promise<string> {
  while (true) {
    const run = await latest(transport, id, deadline);
    if (run.retried_as) id = run.retried_as;
    else if (run.status !== "failed" || !currentStep.failedRuns?.()?.hasFailedEarlier(run.id)) return id;
    else {
      const request = { method: "POST", path: `${pathOf(run.id)}/retry`, body: "{}", once: true } as const;
      try {
        id = (await transport.json<RunInfo>(request, deadline)).id;
      } catch (error) {
        if (!(await latest(transport, run.id, deadline)).retried_as) throw error;
      }
    }
  }
}

/** @internal If another run has started this one and it has failed, goes on with its retries. */
export async function settleTries(
  transport: Transport,
  run: RunInfo,
  deadline: Deadline,
  orAsks: boolean,
  onFailure: OnFailure,
): Promise<RunInfo> {
  while (onFailure && hasStopped(run)) {
    const id = await lastTry(transport, run.id, deadline);
    if (id === run.id) break;
    run = await settle(transport, id, deadline, orAsks);
  }
  return notingFailure(run, onFailure);
}

/** @internal The output of a run that has ended or needs input. Throws its error. */
export function outcome({ id: run, agent, status, output, error, questions }: RunInfo, definition?: unknown): unknown {
  if (status === "completed") return outputOf(definition, output, `the output of the run ${run}`);
  if (status === "canceled") throw sdkError("canceled", `the run ${run} of '${agent}' was canceled`, { agent, run });
  if (status === "failed")
    throw fromWire(error ?? { code: "mesh_error", message: `the run ${run} has failed` }, { agent, run });
  throw sdkError("input_required", `the run ${run} of '${agent}' waits for an answer to: ${questions[0]?.prompt}`, {
    agent,
    run,
    details: { questions },
    hint: "answer it with mesh.run(error.run).resume(...) or `meshnode runs resume`",
  });
}

/** @internal The chunks of a run and of the runs that continue it. `current` gets its id from the first event. */
export async function* chunksOf(
  transport: Transport,
  first: AsyncGenerator<RunEvent>,
  current: Streamed,
  deadline: Deadline,
  { onReset, onQuestion }: StreamOptions,
): AsyncGenerator<unknown> {
  let [events, hasYielded] = [first, false];
  let origin: string | undefined;
  while (true) {
    const filter = new ChunkFilter();
    let end: RunInfo | undefined;
    for await (const event of events) {
      current.id ??= event.run;
      origin ??= current.id;
      if (!names(current.id, event.run)) continue;
      let chunks: unknown[] | undefined = [];
      end = endOf(event, current.id);
      if (end) {
        if (end.error && current.onFailure && currentRecorder.find?.()) end.error.message += `; ${STREAM_IN_STEP}`;
        if (end.status !== "completed") outcome(notingFailure(end, current.onFailure));
        if (!filter.isComplete) chunks = undefined;
      } else if (event.name === "chunk")
        chunks = filter.accept(event.step, exact(event.data, `a chunk of ${event.run}`));
      else if (event.name === "reset") filter.reset(event.step);
      else if (event.name === "input_required" && onQuestion) await answerAll(transport, origin, onQuestion, deadline);
      if (!chunks) {
        if (!onReset) throw sequenceError(event.agent, event.run);
        await deadline.within(onReset());
        chunks = filter.startOver();
      }
      hasYielded ||= chunks.length > 0;
      yield* chunks;
      if (end) break;
    }
    if (!end?.continued_as) {
      if (!end || hasYielded || end.output === null) return;
      // A function that only returns has its output as its one chunk.
      if (await onlyReturns(transport, end.agent, deadline)) yield outcome(end);
      return;
    }
    const next = await transport.json<RunInfo>({ path: pathOf(end.continued_as) }, deadline).catch((error) => {
      // It has expired, and its chunks with it. The first run is kept, and knows the latest.
      if (error?.code === "not_found" && origin) return latest(transport, origin, deadline);
      throw error;
    });
    current.id = next.id;
    events = transport.events({ path: `${pathOf(next.id)}/events` }, deadline);
  }
}

/** A token for actors cannot read a contract, and must not lose the output. */
async function onlyReturns(transport: Transport, name: string, deadline: Deadline): Promise<boolean> {
  const request = { path: `/v1/agents/${segment(name, "an agent")}` };
  const agent = await transport.json<AgentInfo>(request, deadline).catch((error) => {
    if (!transport.isEndUser || !["connection_denied", "not_found"].includes(error?.code)) throw error;
  });
  return !agent || (agent.kind === "Function" && !agent.streaming);
}

/** The stream also has the questions that are already answered, so the run says which are open. */
async function answerAll(
  transport: Transport,
  id: string,
  answer: (question: Question) => unknown,
  deadline: Deadline,
) {
  for (const question of (await latest(transport, id, deadline)).questions) {
    if (transport.isEndUser && !question.end_user) continue;
    const value = await deadline.within(answer(question));
    await resume(transport, id, value, { question }, deadline).catch((error) => {
      if (error?.code !== "conflict") throw error; // Otherwise someone else was faster.
    });
  }
}
