// A call of an actor's method, as a value.

import { currentRun, currentTurn } from "../client/keys.ts";
import { writeInput } from "../round-trip/write.ts";
import { isPlainObject } from "../values.ts";
import type { Schema } from "../worker/schema.ts";
import type { FieldSchema } from "./fields.ts";
import { canonicalPath } from "./paths.ts";

/** What a call needs to know of its method. */
export interface Callee {
  readonly name: string;
  readonly isPrivate: boolean;
  readonly isReadonly?: boolean;
  /** Whether its code is elsewhere, so that its schemas may describe only a part. */
  readonly isRemote?: boolean;
  readonly input: FieldSchema;
  /** The caller parses the reply with it, if the actor's code is elsewhere or the reply is no JSON. */
  readonly reply?: Schema | undefined;
}

/** A message for one actor, whose reply has the type `Reply`. Making it sends nothing. */
export class Call<Reply = unknown> {
  readonly path: string;
  /** Undefined for an actor without methods. */
  readonly method: Callee | undefined;
  /** The arguments as JSON, or the whole body if there is no method. */
  readonly json: string;
  /** Only for the compiler. */
  declare readonly "~reply"?: Reply;

  /** @internal */
  constructor(path: string, method: Callee | undefined, args: unknown) {
    [this.path, this.method] = [path, method];
    if (method && !isPlainObject(args)) throw new TypeError(`${this} takes its arguments by name, in one object`);
    this.json = writeInput(args, method?.input.schema, `the input of ${this}`);
    currentTurn.find?.()?.unsent.add(this);
    currentRun.find?.()?.unsent.add(this);
  }

  /** The message's body. */
  get body(): unknown {
    const args = JSON.parse(this.json);
    return this.method ? { $method: this.method.name, args } : args;
  }

  toString(): string {
    return this.method ? `${this.method.name} of ${this.path}` : `the message to ${this.path}`;
  }
}

// An `await` of the value would otherwise look like a call that has succeeded.
// biome-ignore lint/suspicious/noThenProperty: see above
Object.defineProperty(Call.prototype, "then", {
  value(this: Call) {
    currentRun.find?.()?.unsent.delete(this);
    throw new TypeError(`awaiting ${this} sends nothing; use client.actor, ctx.actor, or in a method ctx.send`);
  },
});

/**
 * A message with any body, for an actor that has no methods, such as an `exec` handler.
 *
 * @example
 * const count = await client.ask(rawCall<number>("/carts/ann", { add: "tea" }));
 */
export function rawCall<Reply = unknown>(path: string, body?: unknown): Call<Reply> {
  return new Call(canonicalPath(path), undefined, body);
}

/** Throws unless the value is a call that may be sent. `what` names the function that has got it. */
export function checkCall(call: Call, what: string): void {
  if (!(call instanceof Call)) throw new TypeError(`${what} takes a call, such as account.at("ann").credit({ ... })`);
  currentRun.find?.()?.unsent.delete(call);
  if (call.method?.isPrivate) throw new TypeError(`${call} is private, so only a timer or a callback can call it`);
}
