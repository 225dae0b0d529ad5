// What callers need of a type of actor, whether its code is here or in another language.

import { isPlainObject } from "../values.ts";
import { checkOptions } from "../worker/options.ts";
import { type JsonSchema, jsonSchemaOf, type Parsed, type Schema } from "../worker/schema.ts";
import { Call, type Callee } from "./call.ts";
import { FieldSchema } from "./fields.ts";
import { Pattern } from "./paths.ts";
import type { Actor, Address, ArgsOf, StateOf } from "./types.ts";

export interface Signature {
  /** It tells operators and models what the method does. */
  description?: string;
  /** The schema of an object. Without one, the method takes no arguments. */
  input?: Schema;
  output?: Schema;
}

interface Declared extends Callee {
  readonly description: string | undefined;
  readonly input: FieldSchema;
  readonly parameters: JsonSchema;
}

export class ActorInterface {
  readonly name: string;
  readonly path: string;
  readonly pattern: Pattern;
  readonly state: FieldSchema;
  readonly methods = new Map<string, Declared>();

  constructor(path: string, state: Schema | undefined, name?: string) {
    [this.path, this.pattern] = [path, new Pattern(path)];
    this.name = name ?? this.pattern.name;
    this.state = new FieldSchema(state ?? { type: "object" }, `the state of ${path}`);
  }

  declare(name: string, signature: Signature, facts: Omit<Callee, "name">): void {
    // An object with `then` would be taken for a promise.
    if (!/^[A-Za-z_]\w{0,63}$/.test(name) || name === "then") {
      throw new TypeError(
        `${this.path} cannot have a method '${name}'; use up to 64 letters, digits and '_', but not 'then'`,
      );
    }
    const schema = signature.input ?? { type: "object", properties: {} };
    const input = new FieldSchema(schema, `the input of ${name} of ${this.path}`);
    const parameters = input.isOpen ? input.json : { ...input.json, additionalProperties: false };
    this.methods.set(name, { name, description: signature.description, input, parameters, ...facts });
  }

  at(...ids: string[]): Address {
    const path = this.pattern.fill(ids);
    const parseState = (stored: Record<string, unknown>) => this.state.parseStored(stored, `the state of ${path}`);
    return { ...this.calls(path), "~actor": { path, parseState } };
  }

  /** For each method, a function that makes its call. The function is a tool too, whose model cannot change `path`. */
  calls(path: string): Record<string, (args?: unknown) => Call> {
    const entries = [...this.methods].map(([name, method]) => {
      const make = (args: unknown = {}) => new Call(path, method, args);
      const run = (args: unknown, ctx: { call(call: Call): unknown }) => ctx.call(make(args));
      const tool = { description: method.description ?? "", parameters: method.parameters, run };
      return [name, Object.assign(Object.defineProperty(make, "name", { value: name }), tool)];
    });
    return Object.fromEntries(entries);
  }
}

/** For each method, a function that passes its call to `ask`. */
export function clientOf<Options>(
  actor: object,
  ids: string[],
  ask: (call: Call, options?: Options) => unknown,
): never {
  if (!(actor instanceof ActorInterface)) throw new TypeError("an actor is what `actor` or `remoteActor` returns");
  const entries = Object.entries(actor.calls(actor.pattern.fill(ids)));
  const bound = entries.map(([name, make]) => [name, (args: unknown, options?: Options) => ask(make(args), options)]);
  return Object.fromEntries(bound) as never;
}

type Described<M> = {
  [Name in keyof M]: {
    args: ArgsOf<M[Name] extends { input: infer I } ? I : undefined>;
    reply: M[Name] extends { output: infer O } ? Parsed<O> : unknown;
    isPrivate: false;
  };
};

/**
 * Describes an actor whose code is in another language or project. It needs only the methods that this code calls.
 * A reply that does not match `output` fails with `invalid_output`.
 *
 * @example
 * const stock = remoteActor({
 *   path: "/stock/{item}",
 *   methods: { take_out: { input: z.object({ count: z.number() }), output: z.number() } },
 * });
 * const left = await client.actor(stock, "tea").take_out({ count: 2 });
 */
export function remoteActor<
  const Path extends string,
  const M extends Record<string, Signature>,
  const S extends Schema | undefined = undefined,
>(description: { path: Path; state?: S; methods: M }): Actor<Path, StateOf<S>, Described<M>> {
  checkOptions(description, "path state methods", "a remote actor");
  const { path, state, methods } = description;
  const remote = new ActorInterface(path, state);
  if (!isPlainObject(methods)) throw new TypeError(`${path} needs \`methods\`, such as { get: { output: ... } }`);
  for (const [name, signature] of Object.entries(methods)) {
    checkOptions(signature, "description input output", `the method ${name} of ${path}`);
    if (signature.output) jsonSchemaOf(signature.output, "input", `the output of ${name} of ${path}`);
    remote.declare(name, signature, { isPrivate: false, reply: signature.output });
  }
  return remote as never;
}
