// One activation of an actor: calls a method for each `turn` frame, and answers it.

import { AsyncLocalStorage } from "node:async_hooks";
import { currentTurn } from "../client/keys.ts";
import { isFromSdk, MeshError, type WireError } from "../errors.ts";
import { encode, isPlainObject } from "../values.ts";
import { DerivedKeys } from "../worker/derived-keys.ts";
import { within } from "../worker/execution.ts";
import type { Fields, Link } from "../worker/frames.ts";
import { describeError } from "../worker/records.ts";
import { parse } from "../worker/schema.ts";
import { noteMethod } from "./blocking.ts";
import type { ActorDefinition } from "./definition.ts";
import { InvalidPath } from "./paths.ts";
import { StoredState } from "./state.ts";
import { ActorContext, type Envelope, type Turn } from "./turn.ts";

export interface ActivateFrame {
  id: number;
  actor: string;
  path: string;
  newer_versions?: string[];
}

interface TurnFrame {
  type: string;
  message: Envelope;
  state?: Fields | null;
  try?: string;
}

/** How long an aborted method may take to end. JavaScript cannot interrupt one that ignores its signal. */
const CLEANUP_MS = 1000;
const DETAILS_BYTES_MAX = 16 << 10;

const running = new AsyncLocalStorage<Turn>();
currentTurn.find = () => {
  const turn = running.getStore();
  return turn?.hasReturned ? undefined : turn;
};

/** Carries an error that is final. */
class Refusal extends Error {}

export class Activation {
  readonly #link: Link;
  readonly #frame: ActivateFrame;
  readonly #definition: ActorDefinition;
  readonly #state: StoredState;
  readonly #onEnd: () => void;
  #turns = Promise.resolve();
  /** That of the turn in progress. */
  #controller: AbortController | undefined;
  #isStopped = false;

  constructor(link: Link, frame: ActivateFrame, definition: ActorDefinition, onEnd: () => void) {
    [this.#link, this.#frame, this.#definition, this.#onEnd] = [link, frame, definition, onEnd];
    this.#state = new StoredState(definition, frame.path, frame.newer_versions ?? [], (line) => link.log(line));
  }

  receive(frame: { type: string }): void {
    if (frame.type === "stop") void this.stop();
    else if (frame.type === "turn") this.#turns = this.#turns.then(() => this.#take(frame as TurnFrame));
  }

  async stop(): Promise<void> {
    if (this.#isStopped) return;
    this.#isStopped = true;
    if (this.#controller) {
      this.#controller.abort(
        new DOMException("the turn has timed out, or its actor has left this worker", "AbortError"),
      );
      await within(CLEANUP_MS, this.#turns);
    }
    this.#link.send({ type: "stopped", id: this.#frame.id });
    this.#onEnd();
  }

  async #take({ message, state, try: attempt }: TurnFrame): Promise<void> {
    if (this.#isStopped) return;
    const [{ id, path }, definition] = [this.#frame, this.#definition];
    if (state) this.#state.load(state);
    this.#controller = new AbortController();
    const { signal } = this.#controller;
    const keys = attempt === undefined ? undefined : new DerivedKeys(() => ["turn", path, message.id, attempt]);
    const effects = { send: [], start: [], timers: new Map(), unsent: new Set<object>() };
    const turn: Turn = { definition, path, message, signal, keys, ...effects, hasReturned: false };
    let fields: Fields;
    try {
      fields = await running.run(turn, () => this.#handle(turn));
    } catch (error) {
      if (!(error instanceof Refusal || this.#isStopped)) {
        this.#link.log(
          `a turn of ${path} failed: ${(error instanceof Error && error.stack) || describeError(error).message}`,
        );
      }
      fields = { answer: { id: message.id, error: described(error) } };
    }
    [turn.hasReturned, this.#controller] = [true, undefined];
    if (!this.#isStopped) this.#link.send({ type: "answer", id, ...fields });
  }

  /** Returns the fields of the `answer` frame. */
  async #handle(turn: Turn): Promise<Fields> {
    const { id, kind, callback } = turn.message;
    if ((kind === "reply" || kind === "failure") && !callback) return { answer: { id } };
    const { name, handler, args } = await this.#resolve(turn.message);
    const draft = await this.#state.open();
    const context = new ActorContext(turn, draft.state);
    const what = `${name} of ${turn.path}`;
    let result: unknown;
    turn.signal.throwIfAborted();
    const noteEnd = noteMethod(what);
    try {
      result = await handler(args, context);
    } catch (cause) {
      if (cause instanceof InvalidPath) throw new Refusal("", { cause: new MeshError("invalid_input", cause.message) });
      // Another try of a callback would get the same `ctx.error`.
      const isRefusal = cause instanceof MeshError && (!isFromSdk(cause) || cause === context.error);
      throw isRefusal ? new Refusal("", { cause }) : cause;
    } finally {
      turn.hasReturned = true;
      noteEnd();
    }
    const [unsent] = turn.unsent;
    if (unsent) throw new TypeError(`${what} has made the call ${unsent}, but never sent it; pass it to ctx.send`);
    const output = await parse(handler.options.output, result, `the reply of ${what}`, "invalid_output");
    const reply = JSON.parse(encode(output, `the reply of ${what}`, "invalid_output"));
    const changes = await draft.changes(context.state);
    this.#state.commit(changes);
    const lists = Object.entries({ send: turn.send, start: turn.start, timers: [...turn.timers.values()] });
    return { answer: { id, reply, ...Object.fromEntries(lists.filter(([, list]) => list.length > 0)) }, ...changes };
  }

  /** A raw body passes no check of the node, so only this keeps callers from private methods and wrong arguments. */
  async #resolve({ kind, body, callback }: Envelope) {
    const [{ methods, handlers }, { path }] = [this.#definition, this.#frame];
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
      return { name, handler, args: await method.input.parse(args, what, "invalid_input") };
    } catch (cause) {
      throw cause instanceof MeshError ? new Refusal("", { cause }) : cause;
    }
  }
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
  return { ...fields, details, ...(thrown instanceof Refusal && { final: true }) };
}
