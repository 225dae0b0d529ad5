// One activation of an actor: calls a method for each `turn` frame, and answers it.

import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate } from "node:timers";
import { currentTurn } from "../client/keys.ts";
import { isFromSdk, MeshError, type WireError } from "../errors.ts";
import { encode, isPlainObject } from "../values.ts";
import { DerivedKeys } from "../worker/derived-keys.ts";
import { within } from "../worker/execution.ts";
import { Encoded, type Fields, type Link } from "../worker/frames.ts";
import { describeError } from "../worker/records.ts";
import { noteMethod } from "./blocking.ts";
import type { ActorDefinition } from "./definition.ts";
import { Life } from "./life.ts";
import { InvalidPath } from "./paths.ts";
import type { RowsFrame } from "./reads.ts";
import { InvalidKey } from "./row-keys.ts";
import { isLateWrite, LATE_WRITE_FIX, LateWrite, seal, sealInstances } from "./seal.ts";
import { StoredState } from "./state.ts";
import { ActorContext, checkOpen, type Envelope, type Turn } from "./turn.ts";
import { Versions, withDeadLetterWarning } from "./versions.ts";

export interface ActivateFrame {
  id: number;
  actor: string;
  path: string;
  newer_versions?: string[];
  /** Those of the newer versions whose states this code may use. */
  compatible_versions?: string[];
  /** Every node knows rows, events and `destroy`. */
  lives?: boolean;
}

interface TurnFrame {
  type: string;
  message: Envelope;
  state?: Fields | null;
  try?: string;
  /** The node has sent it before it had the answer to the turn before. */
  ahead?: boolean;
  run_seed?: string;
}

/** How long an aborted method may take to end. JavaScript cannot interrupt one that ignores its signal. */
const CLEANUP_MS = 1000;
const DETAILS_BYTES_MAX = 16 << 10;
const QUEUED_MAX = 64;
/** For so long, queued turns follow each other at once, and their answers share a write to the socket. */
const BURST_MS = 2;

export const running = new AsyncLocalStorage<Turn>();
currentTurn.find = () => {
  const turn = running.getStore();
  return turn?.hasReturned ? undefined : turn;
};

/** Whether an uncaught error comes from a write to the state of a turn that has ended. */
export const isFromEndedTurn = (error: unknown): boolean =>
  error instanceof LateWrite || (isLateWrite(error) && running.getStore()?.hasReturned === true);

/** The types of actors that have logged that a state is too new for them. */
const outdated = new WeakSet<ActorDefinition>();

/** Carries an error that is final. */
class Refusal extends Error {}

export class Activation {
  readonly #link: Link;
  readonly #id: number;
  readonly #path: string;
  readonly #definition: ActorDefinition;
  readonly #state: StoredState;
  readonly #versions: Versions;
  readonly #hasLives: boolean;
  readonly #onEnd: () => void;
  /** The turns that have not begun. */
  readonly #queue: TurnFrame[] = [];
  /** Resolves when the queue is empty and its last turn has ended. */
  #working: Promise<void> | undefined;
  /** That of the turn in progress. */
  #controller: AbortController | undefined;
  /** That of the turn in progress, if it has one. */
  #life: Life | undefined;
  #lastRead = 0;
  /** After a fault or `destroy`, the turns that were sent ahead of that answer must not run. The node sends them again. */
  #dropsAhead = false;
  #isStopped = false;

  constructor(link: Link, frame: ActivateFrame, definition: ActorDefinition, onEnd: () => void) {
    [this.#link, this.#id, this.#path, this.#definition, this.#onEnd] = [link, frame.id, frame.path, definition, onEnd];
    this.#state = new StoredState(definition, frame.path, frame.newer_versions ?? [], link);
    this.#versions = new Versions(definition.version, frame.newer_versions ?? [], frame.compatible_versions ?? []);
    this.#hasLives = frame.lives === true;
  }

  receive(frame: { type: string }): void {
    if (frame.type === "stop") void this.stop();
    if (frame.type === "rows") this.#life?.reads.receive(frame as typeof frame & RowsFrame);
    if (frame.type !== "turn" || this.#isStopped) return;
    // The node delivers the unanswered messages to a new activation.
    if (this.#queue.push(frame as TurnFrame) > QUEUED_MAX) return void this.stop();
    this.#working ??= Promise.resolve().then(() => this.#work());
  }

  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#queue.length = 0;
    if (this.#controller && this.#working) {
      this.#controller.abort(
        new DOMException("the turn has timed out, or its actor has left this worker", "AbortError"),
      );
      await within(CLEANUP_MS, this.#working);
    }
    this.#link.send({ type: "stopped", id: this.#id });
    this.#onEnd();
  }

  async #work(): Promise<void> {
    let began = performance.now();
    for (let frame = this.#queue.shift(); frame; frame = this.#queue.shift()) {
      if (frame.ahead && this.#dropsAhead) continue;
      if (frame.ahead && this.#link.isDraining) await this.stop();
      else await this.#take(frame);
      if (this.#queue.length === 0 || performance.now() - began < BURST_MS) continue;
      // Otherwise the answers, a `stop` and all other actors would wait for the whole queue.
      await new Promise<void>((resolve) => setImmediate(resolve));
      began = performance.now();
    }
    this.#working = undefined;
  }

  async #take({ message, state, try: attempt, run_seed: runSeed = message.id }: TurnFrame): Promise<void> {
    const path = this.#path;
    if (state) this.#state.load(state);
    this.#controller = new AbortController();
    this.#dropsAhead = false;
    const turn: Turn = {
      definition: this.#definition,
      path,
      message,
      runSeed,
      controller: this.#controller,
      keys: attempt === undefined ? undefined : new DerivedKeys(() => ["turn", path, message.id, attempt]),
      send: [],
      start: [],
      timers: new Map(),
      unsent: new Set(),
      calls: [],
      hasReturned: false,
      isReadonly: false,
      life: () => (this.#life ??= this.#newLife(turn)),
    };
    let fields: Fields;
    try {
      fields = await running.run(turn, () => this.#handle(turn));
    } catch (thrown) {
      const error = this.#hasLives ? thrown : withDeadLetterWarning(thrown);
      const isFault = !(error instanceof Refusal);
      this.#dropsAhead = isFault;
      if (isFault && !this.#isStopped) running.run(turn, () => this.#log(error));
      fields = { answer: { id: message.id, error: described(error) } };
    }
    [turn.hasReturned, this.#controller] = [true, undefined];
    if (!this.#isStopped) this.#link.send({ type: "answer", id: this.#id, ...fields });
    const isHeld = this.#life?.obstacle !== undefined && !this.#hasLives;
    this.#life = undefined;
    // The next activation may find the mesh upgraded.
    if (isHeld) await this.stop();
  }

  #newLife(turn: Turn): Life {
    const { definition, path, message, controller, isReadonly } = turn;
    return new Life({
      definition,
      path,
      versions: this.#versions,
      isReadonly,
      hasLives: this.#hasLives,
      get signal() {
        return controller.signal;
      },
      checkOpen: (what) => checkOpen(turn, what),
      sendRead: (fields) => {
        this.#link.send({ type: "read", id: this.#id, message: message.id, read: ++this.#lastRead, ...fields });
        return this.#lastRead;
      },
    });
  }

  #log(fault: unknown): void {
    const isNewer = fault instanceof MeshError && fault.code === "newer_state";
    if (isNewer && outdated.has(this.#definition)) return;
    if (isNewer) outdated.add(this.#definition);
    const text = (!isNewer && fault instanceof Error && fault.stack) || describeError(fault).message;
    this.#link.log(`a turn of ${this.#path} failed: ${text}${isLateWrite(fault) ? `\n${LATE_WRITE_FIX}` : ""}`);
  }

  /** Returns the fields of the `answer` frame. */
  async #handle(turn: Turn): Promise<Fields> {
    const { id, kind, callback } = turn.message;
    if ((kind === "reply" || kind === "failure") && !callback) return { answer: { id } };
    const newer = this.#state.newerVersion;
    const refusal = newer === undefined ? undefined : this.#versions.refusal(newer, `the state of ${turn.path}`);
    if (refusal) throw refusal;
    const { name, handler, args } = await this.#resolve(turn.message);
    turn.isReadonly = handler.options.readonly === true;
    const draft = await this.#state.open();
    const context = new ActorContext(turn, draft.state);
    const what = `${name} of ${turn.path}`;
    let result: unknown;
    let state: unknown;
    let instances: object[];
    if (this.#isStopped) throw turn.controller.signal.reason;
    const noteEnd = noteMethod(what);
    try {
      result = await handler(args, context);
    } catch (cause) {
      if (this.#life?.obstacle) throw this.#life.obstacle;
      if (cause instanceof InvalidPath || cause instanceof InvalidKey) {
        throw new Refusal("", { cause: new MeshError("invalid_input", cause.message) });
      }
      // Another try of a callback would get the same `ctx.error`.
      const isRefusal = cause instanceof MeshError && (!isFromSdk(cause) || cause === context.error);
      throw isRefusal ? new Refusal("", { cause }) : cause;
    } finally {
      state = context.state;
      turn.hasReturned = true;
      noteEnd();
      this.#life?.end();
      instances = seal(state);
    }
    const life = this.#life;
    if (life?.obstacle) throw life.obstacle;
    life?.checkResult(what);
    if (handler.options.readonly) checkUnchanged(turn, life, await draft.differsFrom(state), what);
    const [unsent] = turn.unsent;
    if (unsent) throw new TypeError(`${what} has made the call ${unsent}, but never sent it; pass it to ctx.send`);
    for (const call of turn.calls) {
      const { method, json } = call;
      if (method?.input.converts && !method.isRemote) await method.input.checkKept(json, `the input of ${call}`);
    }
    const schema = this.#definition.outputs.get(name);
    const output = schema ? await schema.write(result, `the reply of ${what}`) : result;
    const reply = new Encoded(encode(output, `the reply of ${what}`, "invalid_output"));
    const answer: Fields = life ? { id, reply, ...(await life.answer()) } : { id, reply };
    if (turn.send.length > 0) answer.send = turn.send;
    if (turn.start.length > 0) answer.start = turn.start;
    if (life?.isDestroyed) {
      this.#state.load({});
      this.#dropsAhead = true;
      return { answer };
    }
    const changes = await (handler.options.readonly ? draft.commitRead() : draft.commit(state));
    sealInstances(instances);
    if (turn.timers.size > 0) answer.timers = [...turn.timers.values()];
    return { answer, ...changes };
  }

  /** A raw body passes no check of the node, so only this keeps callers from private methods and wrong arguments. */
  async #resolve({ kind, body, callback }: Envelope) {
    const [{ methods, handlers }, path] = [this.#definition, this.#path];
    const isOwn = kind !== "ask" && kind !== "tell";
    const { $method, args = {} } = Object(kind === "reply" || kind === "failure" ? callback : body);
    const name = typeof $method === "string" ? $method.slice(0, 80) : "";
    const [method, handler] = [methods.get(name), handlers.get(name)];
    if (!method || !handler || (method.isPrivate && !isOwn)) {
      if (isOwn) throw new Error(`this version of ${path} has no method '${name}' for its ${kind}`);
      const offered = [...methods.values()].flatMap((each) => (each.isPrivate ? [] : each.name)).join(", ");
      const problem = name ? `has no method '${name}'` : "takes only calls of its methods";
      throw new Refusal("", { cause: new MeshError("unknown_method", `${path} ${problem}; it has ${offered}`) });
    }
    const what = `the input of ${name} of ${path}`;
    try {
      if (!isPlainObject(args)) throw new MeshError("invalid_input", `${what} must be an object`);
      // Other code may have stored a timer or a callback, and nobody could send it again.
      return { name, handler, args: await method.input.parse(args, what, isOwn ? "unlisted" : "none") };
    } catch (cause) {
      throw cause instanceof MeshError ? new Refusal("", { cause }) : cause;
    }
  }
}

/** Refuses the turn of a read-only method that has done more than read. */
function checkUnchanged(
  { send, start, timers }: Turn,
  life: Life | undefined,
  hasChangedState: boolean,
  what: string,
): void {
  let deed = life?.deed;
  if (send.length > 0) deed = "sent a message";
  else if (start.length > 0) deed = "started a run";
  else if (timers.size > 0) deed = "set or canceled a timer";
  else if (hasChangedState) deed = "changed the state";
  else if (!deed) return;
  const hint = "remove `readonly: true`, or move the change to another method";
  throw new Refusal("", { cause: new MeshError("read_only", `${what} is read-only, but has ${deed}`, { hint }) });
}

/** The `error` of an answer. The stack goes only to the worker's log, since the details reach the caller. */
function described(thrown: unknown): WireError & { final?: true } {
  const error = thrown instanceof Refusal ? thrown.cause : thrown;
  const { details: traced, ...fields } = describeError(error);
  let details = error instanceof MeshError ? error.details : { type: traced?.type ?? typeof error };
  try {
    const size = new TextEncoder().encode(encode(details, "`details`")).length;
    if (size > DETAILS_BYTES_MAX)
      throw new Error(`\`details\` has ${size} bytes, and the limit is ${DETAILS_BYTES_MAX}`);
  } catch (problem) {
    details = { dropped: describeError(problem).message };
  }
  if (isLateWrite(error)) fields.hint = LATE_WRITE_FIX;
  return { ...fields, details, ...(thrown instanceof Refusal && { final: true }) };
}
