import type { Call } from "../actors/call.ts";
import { clientOf, untyped, untypedClientOf } from "../actors/interface.ts";
import type { Actor, ActorHandle, Address, AnyMethods, Ids, Methods, Params, Positioned } from "../actors/types.ts";
import type { Agent } from "../agent-type.ts";
import { MeshError, sdkError } from "../errors.ts";
import type { NodeOptions } from "../nodes.ts";
import { inputFor } from "../round-trip/agents.ts";
import { encode, type Values } from "../values.ts";
import { checkOptions } from "../worker/options.ts";
import { type ActorEvent, actors, type EventOptions, events, exists, type ListedActor, watch } from "./actor-reads.ts";
import { type AskOptions, ask, type MessageOptions, type TellOptions, tell } from "./actors.ts";
import { Base, pathOfBases } from "./base.ts";
import { type ActorTokenOptions, actorToken, sessionToken, type TokenOptions } from "./browser-tokens.ts";
import { base64Of } from "./bytes.ts";
import { Deadline, type WaitOptions } from "./deadline.ts";
import { currentRecorder, currentStep, derivedKey, idempotencyKey, recorded, refuseInTurn } from "./keys.ts";
import { KVStore } from "./kv.ts";
import { listed } from "./pages.ts";
import { KeyPrefixes } from "./prefixes.ts";
import {
  chunksOf,
  completed,
  lastTry,
  outcome,
  pathOf,
  Run,
  type Streamed,
  type StreamOptions,
  settleTries,
} from "./run.ts";
import { Session } from "./session.ts";
import { Store } from "./store.ts";
import { type PublishOptions, publish, type SubscribeOptions, subscribe } from "./subjects.ts";
import { RenewedToken, type TokenSource } from "./token.ts";
import { type Request, segment, Transport, withQuery } from "./transport.ts";
import type { AgentInfo, BaseInfo, BrowserToken, RunInfo, RunStatus, SessionEntry } from "./types.ts";

export interface ClientOptions extends Omit<NodeOptions, "token"> {
  /**
   * An API key, a JWT, a browser's token or the admin token. The default is `MESHNODE_API_KEY`, or else
   * `MESHNODE_ADMIN_TOKEN`. A function is called for the first request, and again when a node refuses its token.
   * In a browser it is also called before the token expires.
   */
  token?: string | TokenSource;
}

export interface CallOptions extends WaitOptions {
  /** Runs of one session execute one at a time, and share its history. */
  session?: string;
  /** What a run does if its session is busy. With "steer", the current run may take its message. */
  onBusy?: "queue" | "interrupt" | "reject" | "steer";
  /** The base that a new workspace begins with, instead of "default". */
  base?: string;
  context?: Record<string, unknown>;
  /** A limit for the run and all its children. */
  budget?: { tokens?: number; cost?: number; steps?: number; descendants?: number };
  /** Images and documents, with 20 MiB in all. */
  files?: Iterable<Blob>;
  labels?: Record<string, string>;
  priority?: number;
  /** The end user for whom the run works. */
  user?: string;
  /** Requests with the same key share one run. */
  idempotencyKey?: string;
}

export interface StartOptions extends CallOptions {
  /** The run begins after this time, of up to a year. */
  delayMs?: number;
  /** A URL that gets the run when it ends or needs input. */
  webhook?: string;
  webhookSecret?: string;
}

/** A run must match all that are given. */
export interface RunFilter {
  agent?: string | { readonly name: string };
  session?: string;
  status?: RunStatus;
  open?: boolean;
  stalled?: boolean;
  labels?: Record<string, string>;
  owner?: string;
  user?: string;
  version?: string;
  namespace?: string;
  /** The id of a run, or "none" for top-level runs. */
  parent?: string;
  since?: Date | string;
  until?: Date | string;
  /** Words of the input, the output or the error. */
  q?: string;
}

/** A session must match all that are given. */
export interface SessionFilter {
  agent?: string | { readonly name: string };
  owner?: string;
  user?: string;
  /** A part of the name or the title. */
  q?: string;
}

/** An agent's name, or its definition, whose types then reach the caller. */
export type Target<Input, Output, Chunk> = string | Agent<Input, Output, Chunk>;

const WAITING = "signal timeoutMs";
const FIELDS = "session onBusy base context budget labels priority user";
const START_FIELDS = "delayMs webhook webhookSecret";
const CALLING = `${WAITING} ${FIELDS} files idempotencyKey`;
const IN_BODY = new Set(`${FIELDS} ${START_FIELDS}`.split(" "));
const FILTERS = "agent session status open stalled labels owner user version namespace parent since until q";
const FILE_BYTES_MAX = 20 << 20;
const CALL_MS = 300_000;

/**
 * Calls agents and actors, from a server or a browser. It moves on to the next node when one fails, and repeats a request
 * only in ways that cannot start a second run or send a second message.
 *
 * @example
 * const mesh = new Client({ url: ["https://a.example:7950", "https://b.example:7950"], token });
 * const summary = await mesh.call("summarizer", { text });
 */
export class Client {
  readonly kv: KVStore;
  readonly #transport: Transport;
  readonly #store: Store;
  readonly #prefixes = new KeyPrefixes();

  constructor(options: ClientOptions = {}) {
    checkOptions(options, "url token data caFile namespace", "a client");
    const { token } = options;
    if (typeof (token ?? "") !== "string" && typeof token !== "function") {
      throw new TypeError(
        "`token` must be a string, or a function that returns one; pass the function, not its promise",
      );
    }
    this.#transport =
      typeof token === "function"
        ? new Transport({ ...options, token: "" }, new RenewedToken(token))
        : new Transport({ ...options, token });
    this.#store = new Store(this.#transport);
    this.kv = new KVStore(this.#store);
  }

  /**
   * Runs an agent, and returns its output. It waits for five minutes unless `timeoutMs` is given. If the run asks a
   * person, the error's code is `input_required`.
   */
  async call<Output = unknown, Input = unknown>(
    agent: Target<Input, Output, unknown>,
    input: NoInfer<Input>,
    options: CallOptions = {},
  ): Promise<Output> {
    checkOptions(options, CALLING, "call");
    const deadline = new Deadline(`the call of '${nameOf(agent)}'`, options, CALL_MS);
    const plain = await this.#runRequest(agent, input, options);
    const run = await recorded("call", plain, async () => {
      const request = this.#withKey(plain, options);
      const answer = await this.#transport.json<RunInfo>({ ...request, waits: true }, deadline).catch((error) => {
        throw attributed(error, agent, request);
      });
      return completed(await settleTries(this.#transport, answer, deadline, true, request.onFailure));
    });
    return (await outcome(run, agent)) as Output;
  }

  /**
   * Runs an agent, and yields each of its chunks once, also across crashes. It waits for five minutes unless
   * `timeoutMs` is given.
   *
   * @example
   * for await (const text of mesh.stream("writer", "a poem")) console.log(text);
   */
  async *stream<Chunk = unknown, Input = unknown>(
    agent: Target<Input, unknown, Chunk>,
    input: NoInfer<Input>,
    options: CallOptions & StreamOptions = {},
  ): AsyncGenerator<Chunk> {
    checkOptions(options, `${CALLING} onReset onQuestion`, "stream");
    const deadline = new Deadline(`the stream of '${nameOf(agent)}'`, options, CALL_MS);
    const plain = await this.#runRequest(agent, input, options);
    // A replay reads the same run again, and a step's further try may read a retry.
    const run: Streamed =
      currentRecorder.find?.() || hasFailedEarlier() ? await this.#start(agent, plain, options, deadline) : {};
    const resumed = () => `${pathOf(run.id ?? "")}/events`;
    const request: Request = run.id ? { path: resumed() } : this.#withKey(plain, options);
    run.onFailure ??= request.onFailure;
    const events = this.#transport.events(request, deadline, undefined, resumed);
    try {
      yield* chunksOf(this.#transport, events, run, deadline, options) as AsyncGenerator<Chunk>;
    } catch (error) {
      throw attributed(error, agent, request, run.id);
    }
  }

  /** Starts a run, and returns as soon as it is durable. */
  async start<Output = unknown, Chunk = unknown, Input = unknown>(
    agent: Target<Input, Output, Chunk>,
    input: NoInfer<Input>,
    options: StartOptions = {},
  ): Promise<Run<Output, Chunk>> {
    checkOptions(options, `${CALLING} ${START_FIELDS}`, "start");
    const deadline = new Deadline(`the start of '${nameOf(agent)}'`, options);
    const request = await this.#runRequest(agent, input, options);
    const { id, onFailure } = await this.#start(agent, request, options, deadline);
    return new Run(this.#transport, id, agent, onFailure);
  }

  /**
   * One actor, whose methods wait for their replies for 30 s unless `timeoutMs` is given. It makes no request.
   * A refusal has the method's own code, and a fault that outlasts its tries has `handler_error`.
   *
   * @example
   * const balance = await mesh.actor(account, "ann").credit({ amount: 5 });
   * const untyped = await mesh.actor("/accounts/{user}", "ann").credit({ amount: 5 });
   */
  actor<Path extends string, State = Values, M extends Methods = AnyMethods>(
    actor: Actor<Path, State, M> | Path,
    ...ids: Ids<NoInfer<Path>>
  ): ActorHandle<State, M, MessageOptions> {
    const send = (call: Call, options?: MessageOptions) => this.ask(call, options);
    return typeof actor === "string" ? untypedClientOf(actor, ids, send) : clientOf(actor, ids, send);
  }

  /** Sends a call to its actor, and returns the reply. */
  ask<Reply>(call: Call<Reply>, options: MessageOptions & { withPosition: true }): Promise<Positioned<Reply>>;
  ask<Reply>(call: Call<Reply>, options?: MessageOptions): Promise<Reply>;
  ask(call: Call, options: AskOptions = {}): Promise<unknown> {
    return ask(this.#transport, call, options);
  }

  /**
   * Sends a call to its actor, and returns the message's id as soon as it is durable.
   *
   * @example
   * await mesh.tell(account.at("ann").credit({ amount: 5 }), { delayMs: 60_000 });
   */
  tell(call: Call, options: TellOptions = {}): Promise<string> {
    return tell(this.#transport, call, options);
  }

  /**
   * Yields an actor's state now and after each change, and may skip states. It has no limit unless `timeoutMs` is given.
   *
   * @example
   * for await (const { balance } of mesh.watch(account.at("ann"))) console.log(balance);
   */
  watch<State = Values>(actor: Address<State> | string, options: WaitOptions = {}): AsyncGenerator<State> {
    return watch(this.#transport, actor, options) as AsyncGenerator<State>;
  }

  /**
   * Yields an actor's events, each kept one once and in order. It resumes at any node, after any time offline.
   *
   * @example
   * const { value, position } = await chat.page({}, { withPosition: true });
   * for await (const { name, data } of mesh.events(chat, { after: position, onGap: reload })) console.log(name, data);
   */
  events<Data = unknown>(actor: Address | string, options: EventOptions = {}): AsyncGenerator<ActorEvent<Data>> {
    return events(this.#transport, actor, options) as AsyncGenerator<ActorEvent<Data>>;
  }

  /**
   * The actors of a type that have a state, rows or timers, and these ids. `timeoutMs` applies to each page.
   *
   * @example
   * for await (const { params, state } of mesh.actors(conversation, { tenant: "acme" })) console.log(params, state);
   */
  actors<Path extends string, State = Values, M extends Methods = Methods>(
    type: Actor<Path, State, M> | Path,
    ids: Partial<Params<NoInfer<Path>>> = {},
    options: WaitOptions = {},
  ): AsyncGenerator<ListedActor<State, Params<Path>>> {
    const described = typeof type === "string" ? untyped(type) : type;
    return actors(this.#transport, described, ids as Record<string, string>, options) as never;
  }

  /** Whether an actor has a state, rows or timers. It starts no turn. */
  exists(actor: Address | string, options: WaitOptions = {}): Promise<boolean> {
    return exists(this.#transport, actor, options);
  }

  /** A handle to an existing run. It makes no request. */
  run<Output = unknown, Chunk = unknown>(id: string): Run<Output, Chunk> {
    return new Run(this.#transport, id);
  }

  /**
   * The runs that match, the newest first. `timeoutMs` applies to each page. With `brief` the node need not read their
   * journals: the runs have no steps, and their input, output and error message are cut to 200 characters.
   */
  async *runs(filter: RunFilter & WaitOptions & { brief?: boolean } = {}): AsyncGenerator<RunInfo> {
    checkOptions(filter, `${FILTERS} brief ${WAITING}`, "runs");
    const { signal, timeoutMs, labels = {}, agent, ...others } = filter;
    const query = Object.entries(labels).map(([name, value]) => `label=${encodeURIComponent(`${name}=${value}`)}`);
    for (const [name, value] of Object.entries({ ...others, agent: agent === undefined ? agent : nameOf(agent) })) {
      if (value === undefined) continue;
      query.push(`${name}=${encodeURIComponent(value instanceof Date ? value.toISOString() : value)}`);
    }
    yield* listed("runs", 500, (place) => {
      const page = Object.entries(place).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
      const path = `/v1/runs?${[...query, ...page].join("&")}`;
      const deadline = new Deadline("the list of runs", { signal, timeoutMs });
      return this.#transport.json<{ runs: RunInfo[]; next: string | null }>({ path }, deadline);
    });
  }

  /** A handle to a conversation. It makes no request. With `owner`, an admin reaches that of another caller. */
  session(agent: Named, name: string, options: { owner?: string } = {}): Session {
    checkOptions(options, "owner", "session");
    return new Session(this.#transport, nameOf(agent), name, options.owner);
  }

  /** A handle to files that the agent's new workspaces begin with. It makes no request. */
  base(agent: Named, name = "default"): Base {
    return new Base(this.#transport, nameOf(agent), name);
  }

  /** An agent's bases, in the order of their names. */
  async bases(agent: Named, options: WaitOptions = {}): Promise<BaseInfo[]> {
    checkOptions(options, WAITING, "bases");
    const deadline = new Deadline("the list of bases", options);
    return (await this.#transport.json<{ bases: BaseInfo[] }>({ path: pathOfBases(nameOf(agent)) }, deadline)).bases;
  }

  /**
   * A token for a browser. It reaches only this session, or only the methods of these actors that have `browser: true`.
   * It ends with this client's key.
   *
   * @example
   * const chat = await mesh.createToken("support", "s1", { user: "ann" });
   * const desk = await mesh.createToken({ actors: [conversation.at("acme", name)], user: name, claims: { role } });
   */
  createToken(options: ActorTokenOptions): Promise<BrowserToken>;
  createToken(agent: Named, session: string, options?: TokenOptions): Promise<BrowserToken>;
  async createToken(first: Named | ActorTokenOptions, session?: string, options: TokenOptions = {}) {
    if (session === undefined) return await actorToken(this.#transport, first as ActorTokenOptions);
    return await sessionToken(this.#transport, nameOf(first as Named), session, options);
  }

  /** The sessions that match, the latest first. `timeoutMs` applies to each page. */
  async *sessions(filter: SessionFilter & WaitOptions = {}): AsyncGenerator<SessionEntry> {
    checkOptions(filter, `agent owner user q ${WAITING}`, "sessions");
    const { signal, timeoutMs, agent, ...others } = filter;
    yield* listed("sessions", 1000, (place) => {
      const path = withQuery("/v1/sessions", { ...others, agent: agent && nameOf(agent), ...place });
      const deadline = new Deadline("the list of sessions", { signal, timeoutMs });
      return this.#transport.json<{ sessions: SessionEntry[]; next: string | null }>({ path }, deadline);
    });
  }

  /** The agents that this client may call, with their schemas. */
  async agents(options: WaitOptions = {}): Promise<AgentInfo[]> {
    checkOptions(options, WAITING, "agents");
    const deadline = new Deadline("the list of agents", options);
    return (await this.#transport.json<{ agents: AgentInfo[] }>({ path: "/v1/agents" }, deadline)).agents;
  }

  /** One agent's contract, with its schemas. */
  async contract(agent: string | { readonly name: string }, options: WaitOptions = {}): Promise<AgentInfo> {
    checkOptions(options, WAITING, "contract");
    const path = `/v1/agents/${segment(nameOf(agent), "an agent's name")}`;
    return await this.#transport.json({ path }, new Deadline(`the contract of '${nameOf(agent)}'`, options));
  }

  /** Sends a message to the current subscribers, at most once. Anything but text and bytes is sent as JSON. */
  publish(subject: string, payload: unknown, options: PublishOptions = {}): Promise<void> {
    return publish(this.#store, subject, payload, options);
  }

  /**
   * Yields the events of a subject or of publishers, as JSON data, or else as text or bytes. The loop ends with the
   * publisher, and throws an error that a message reports.
   *
   * @example
   * for await (const order of mesh.subscribe({ subject: "orders.*.created" })) console.log(order);
   */
  subscribe<Event = unknown>(options: SubscribeOptions): AsyncGenerator<Event> {
    return subscribe(this.#store, options) as AsyncGenerator<Event>;
  }

  async #runRequest(agent: Named, input: unknown, options: StartOptions): Promise<RunRequest> {
    refuseInTurn(`a client cannot run '${nameOf(agent)}'`);
    const path = `/v1/agents/${segment(nameOf(agent), "an agent's name")}/run`;
    const fields = [`"input":${inputFor(agent, nameOf(agent), input)}`];
    for (const [name, value] of Object.entries(options)) {
      if (value === undefined || !IN_BODY.has(name)) continue;
      fields.push(`"${name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)}":${encode(value, name)}`);
    }
    if (options.files !== undefined) fields.push(`"files":${JSON.stringify(await encodeFiles(options.files))}`);
    return { path, body: `{${fields.join(",")}}` };
  }

  async #start(
    agent: Named,
    plain: RunRequest,
    options: CallOptions,
    deadline: Deadline,
  ): Promise<Streamed & { id: string }> {
    // A replay does not send the request.
    let onFailure: Streamed["onFailure"] =
      currentRecorder.find?.() && options.idempotencyKey === undefined ? () => {} : undefined;
    const id = await recorded("start", plain, async () => {
      const request = this.#withKey(plain, options);
      onFailure = request.onFailure;
      const headers = { ...request.headers, Prefer: "respond-async" };
      const run = await this.#transport.json<RunInfo>({ ...request, headers }, deadline).catch((error) => {
        throw attributed(error, agent, request);
      });
      return onFailure && hasFailedEarlier() ? await lastTry(this.#transport, run.id, deadline) : run.id;
    });
    return { id, onFailure };
  }

  #withKey({ path, body }: RunRequest, options: CallOptions): Request {
    const prefix = this.#prefixes.of(path, options.session);
    const derived = options.idempotencyKey === undefined ? derivedKey(path, body) : undefined;
    const headers = { "Idempotency-Key": derived?.key ?? idempotencyKey(options.idempotencyKey, prefix) };
    const onHeaders = (answer: Pick<Headers, "get">) => this.#prefixes.note(path, answer);
    return {
      method: "POST",
      path,
      body,
      headers,
      onHeaders,
      onRefusal: derived?.giveBack,
      onFailure: derived?.noteFailure,
    };
  }
}

type RunRequest = { path: string; body: string };
type Named = string | { readonly name: string };

const hasFailedEarlier = () => currentStep.failedRuns?.()?.hasFailedEarlier();
const nameOf = (agent: Named) => (typeof agent === "string" ? agent : agent?.name);

async function encodeFiles(given: Iterable<Blob>): Promise<object[]> {
  const files = Symbol.iterator in Object(given) ? [...given] : undefined;
  if (!files?.every((file) => file instanceof Blob)) {
    throw new TypeError('files is a list of File or Blob, such as [new File([bytes], "photo.jpg")]');
  }
  if (files.reduce((sum, { size }) => sum + size, 0) > FILE_BYTES_MAX) {
    throw sdkError("too_large", `the files of a run have at most ${FILE_BYTES_MAX >> 20} MiB in all`);
  }
  return Promise.all(
    files.map(async (file) => {
      const data = base64Of(new Uint8Array(await file.arrayBuffer()));
      return { name: (file as File).name, media_type: file.type || undefined, data };
    }),
  );
}

/** Adds the agent and the run to an error. If the client gave up, it also says how to find the run again. */
function attributed(error: unknown, agent: Named, request: Request, run?: string): unknown {
  if (!(error instanceof MeshError) || error.run) return error;
  const key = request.headers?.["Idempotency-Key"];
  let { hint, details } = error;
  if (error.code === "connection_failed") {
    details = { ...details, idempotency_key: key };
  } else if (error.code === "timeout" && details.accepted === "no") {
    hint = "no run was started; try again later, or with a longer timeoutMs";
  } else if (error.code === "timeout") {
    details = { ...details, idempotency_key: key };
    hint = `the run may go on, and waits if no worker serves it; repeat the request with the idempotencyKey '${key}' to attach to it`;
  }
  return sdkError(error.code, error.message, { agent: nameOf(agent), run, hint, details });
}
