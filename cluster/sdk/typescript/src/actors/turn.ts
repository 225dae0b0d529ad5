// What a method of an actor can do in its turn.

import type { Agent } from "../agent-type.ts";
import { fromActor, type MeshError, type WireError } from "../errors.ts";
import { inputFor } from "../round-trip/agents.ts";
import { exact } from "../values.ts";
import { type DerivedKeys, digest } from "../worker/derived-keys.ts";
import { checkOptions, text } from "../worker/options.ts";
import { Call, checkCall } from "./call.ts";
import type { ActorDefinition } from "./definition.ts";
import type { Life } from "./life.ts";
import { checkName, checkRoom, checkSize, delay, scheduleOf, type TimerOptions } from "./limits.ts";
import { refuseLateWrite } from "./seal.ts";
import { type TimerChange, type TimerInfo, timersAfter } from "./timers.ts";
import type { Calls, Methods, Params } from "./types.ts";

/** Who has sent a message. Only the node sets it. A timer has no caller, and so none of these but empty `claims`. */
export interface Caller {
  /** The name of the API key, or the subject of the JWT. */
  readonly name?: string;
  /** The end user of a browser's token. */
  readonly user?: string;
  /** What the backend has put into that token. */
  readonly claims: Readonly<Record<string, unknown>>;
  /** The path of the actor that has sent it. */
  readonly actor?: string;
  /** The id of the run that has sent it. */
  readonly run?: string;
}

/** The `message` of a `turn` frame. */
export interface Envelope {
  id: string;
  kind: "ask" | "tell" | "timer" | "reply" | "failure";
  sender?: string;
  caller?: Partial<Caller>;
  body?: unknown;
  callback?: unknown;
  ref?: string;
}

/** One delivery of a message, and what its method has asked for. */
export interface Turn {
  readonly definition: ActorDefinition;
  readonly path: string;
  readonly message: Envelope;
  /** The ids of its runs derive from it. */
  readonly runSeed: string;
  /** Its signal is costly to make, and is made on first use. */
  readonly controller: AbortController;
  readonly send: object[];
  readonly start: object[];
  readonly timers: Map<string, TimerChange>;
  readonly keys: DerivedKeys | undefined;
  readonly unsent: Set<object>;
  /** Those of its messages, timers and callbacks. */
  readonly calls: Call[];
  hasReturned: boolean;
  isReadonly: boolean;
  /** It is made on first use, and only while the method runs. */
  life(): Life;
}

/** Throws if the method has returned. `what` names the function that was called. */
export function checkOpen({ hasReturned, path }: Turn, what: string): void {
  if (!hasReturned) return;
  throw new TypeError(`${what} comes after the method of ${path} has returned; await the code that calls it`);
}

/** Calls of the actor's own methods, from `ctx.me`. */
export interface Callbacks {
  /** Gets the reply or the run's output as `ctx.reply`. */
  onReply?: Call;
  /** Gets the refusal, or the fault after its last try, as `ctx.error`. */
  onError?: Call;
}

export interface SendOptions extends Callbacks {
  /** The message is delivered after this time, of up to 366 days. */
  delayMs?: number;
  /** The message fails if its turn has not begun within this time. By default it waits without a limit. */
  expiresMs?: number;
}

/** The second argument of a method's `run`. Everything that it does commits with the turn, or not at all. */
export class ActorContext<State = Record<string, unknown>, Path extends string = string, Tables = unknown> {
  readonly path: string;
  /** The same when the message is delivered again. */
  readonly messageId: string;
  /** The caller's name, or the path of the actor that has sent the message. */
  readonly sender: string | undefined;
  /** In an `onError` callback, why the message or the run has failed. */
  readonly error: MeshError | undefined;
  readonly #turn: Turn;
  #state: State;

  /** @internal */
  constructor(turn: Turn, state: State) {
    const { message, path } = turn;
    [this.#turn, this.#state, this.path] = [turn, state, path];
    this.messageId = message.id;
    this.sender = message.sender || undefined;
    this.error = message.kind === "failure" ? fromActor(message.body as WireError) : undefined;
  }

  /** Change it in place, or assign another. It is read-only once the method has returned. */
  get state(): State {
    if (!this.#turn.hasReturned) return this.#state;
    return new Proxy(this.#state as object, { set: refuseLateWrite, deleteProperty: refuseLateWrite }) as State;
  }

  set state(state: State) {
    if (this.#turn.hasReturned) refuseLateWrite();
    this.#state = state;
  }

  /** The rows of this actor, by the names in its `tables`. */
  get tables(): Tables {
    return this.#open("ctx.tables").life().tables as Tables;
  }

  get caller(): Caller {
    const { caller } = this.#turn.message;
    return { ...caller, claims: exact(caller?.claims ?? {}, "the caller's claims", "invalid_input") };
  }

  /** The values of the placeholders in `path`. */
  get params(): Params<Path> {
    return this.#turn.definition.pattern.params(this.path) as Params<Path>;
  }

  /** Aborts when the turn times out or the actor leaves this worker. Pass it to `fetch`. */
  get signal(): AbortSignal {
    return this.#turn.controller.signal;
  }

  /** In an `onReply` callback, the reply or the run's output. */
  get reply(): unknown {
    const { kind, body = null } = this.#turn.message;
    if (this.replyRun) {
      throw new RangeError(`the output of run ${this.replyRun} is too large for ctx.reply; read it from ctx.replyRun`);
    }
    return kind === "reply" ? exact(body, `the reply for ${this.path}`) : undefined;
  }

  /** In an `onReply` callback, the id of the run if its output is too large for `reply`. Read it from that run. */
  get replyRun(): string | undefined {
    const { kind, ref } = this.#turn.message;
    return kind === "reply" ? ref : undefined;
  }

  /** Makes calls of this actor's own methods, also the private ones. It takes the actor's definition for its types. */
  me<M extends Methods>(actor: { readonly "~types"?: { methods: M } }): Calls<M> {
    const { definition } = this.#turn;
    if ((actor as object) !== definition)
      throw new TypeError(`ctx.me takes the definition of ${definition.path} itself`);
    return definition.calls(this.path) as never;
  }

  /**
   * Sends a message exactly once. A turn never waits for an actor, so the outcome comes back as a callback.
   *
   * @example
   * ctx.send(account.at(to).credit({ amount }), { onError: ctx.me(account).refund({ amount }) });
   */
  send(call: Call, options: SendOptions = {}): void {
    checkOptions(options, "onReply onError delayMs expiresMs", "ctx.send");
    const { send } = this.#open("ctx.send", call, options.onReply, options.onError);
    checkCall(call, "ctx.send");
    checkRoom(send.length, 1023, "messages");
    const times = { after_ms: delay(options.delayMs, "delayMs"), expires_ms: delay(options.expiresMs, "expiresMs", 1) };
    send.push({ to: call.path, body: call.body, ...times, ...this.#callbacks(options) });
  }

  /**
   * Starts a run if the turn commits, and returns its id. Its `user` is by default the actor's, or else the caller's.
   *
   * @example
   * ctx.state.review = ctx.start(review, order, { onReply: ctx.me(account).reviewed() });
   */
  start<Input = unknown>(
    agent: Agent<Input> | string,
    input: NoInfer<Input>,
    options: Callbacks & { session?: string; user?: string } = {},
  ): string {
    checkOptions(options, "onReply onError session user", "ctx.start");
    const { start } = this.#open("ctx.start", options.onReply, options.onError);
    checkRoom(start.length, 256, "runs to start");
    const name = text(typeof agent === "object" ? agent?.name : agent, "the agent or its name");
    const session = options.session === undefined ? undefined : text(options.session, "a session");
    const user = options.user === undefined ? undefined : text(options.user, "a user");
    if (user !== undefined) this.#turn.life().require("`user` of ctx.start");
    const copy = JSON.parse(inputFor(agent, name, input));
    start.push({ agent: name, input: copy, session, user, ...this.#callbacks(options) });
    return digest("actor-run", this.path, this.#turn.runSeed, `${start.length - 1}`);
  }

  /**
   * Sets or replaces a durable timer.
   *
   * @example
   * ctx.setTimer("statement", ctx.me(account).statement(), { afterMs: 3_600_000, replace: false });
   */
  setTimer(name: string, call: Call, options: TimerOptions): void {
    const timers = this.#timers(name, "ctx.setTimer", call);
    const what = `the timer '${name}'`;
    const timer = { name, ...scheduleOf(options, what), body: this.#own(call, what) };
    if (options.timezone !== undefined) this.#turn.life().require("the time zone of a timer");
    const earlier = timers.get(name);
    if (options.replace !== false || earlier?.cancel) timers.set(name, timer);
    else if (!earlier) timers.set(name, Object.assign(timer, { replace: false } as const));
  }

  cancelTimer(name: string): void {
    this.#timers(name, "ctx.cancelTimer").set(name, { name, cancel: true });
  }

  /** The named timers with this turn's changes, in the order of their names. */
  listTimers(): Promise<TimerInfo[]> {
    const turn = this.#open("ctx.listTimers");
    const [life, changes] = [turn.life(), [...turn.timers.values()]];
    life.require("ctx.listTimers");
    return life.reads.track(
      life.reads.request({ timers: true }).then(({ timers = [] }) => timersAfter(timers, changes)),
    );
  }

  /**
   * Sends an event to the actor's listeners if the turn commits. Each gets it once and in order, unless `keep` is false.
   * Such an event may be lost, and a read-only method may emit it.
   *
   * @example
   * ctx.emit("typing", ctx.caller.user, { keep: false });
   */
  emit(name: string, data?: unknown, options: { keep?: boolean } = {}): void {
    this.#open("ctx.emit").life().emit(name, data, options);
  }

  /**
   * Deletes the state, the rows, the events and the named timers when the turn commits. The turn's reply, messages and
   * runs still leave. A later message reaches a new actor, which gets no callback of this one.
   */
  destroy(): void {
    const life = this.#open("ctx.destroy").life();
    life.require("ctx.destroy");
    life.isDestroyed = true;
  }

  /** The time on the worker's clock. */
  now(): Date {
    return new Date();
  }

  #timers(name: string, what: string, call?: Call): Turn["timers"] {
    const { timers } = this.#open(what, call);
    checkName(name, "the name of a timer", 128);
    if (!timers.has(name)) checkRoom(timers.size, 256, "timers to set or cancel");
    return timers;
  }

  #callbacks({ onReply, onError }: Callbacks): object {
    const body = (call: Call | undefined, what: string) => (call === undefined ? call : this.#own(call, what));
    return { on_reply: body(onReply, "onReply"), on_error: body(onError, "onError") };
  }

  #own(call: Call, what: string): unknown {
    if (!(call instanceof Call && call.method && call.path === this.path)) {
      throw new TypeError(`${what} takes a call of this actor's own method, such as ctx.me(account).remind()`);
    }
    const { body } = call;
    checkSize(JSON.stringify(body), `the call for ${what}`, 64 << 10);
    return body;
  }

  /** The turn, which has now got these calls. */
  #open(what: string, ...calls: (Call | undefined)[]): Turn {
    for (const call of calls) if (call) this.#turn.unsent.delete(call);
    this.#turn.calls.push(...calls.filter((call) => call instanceof Call));
    checkOpen(this.#turn, what);
    return this.#turn;
  }
}
