// What callers need of a type of actor, whether its code is here or in another language.

import { isPlainObject, type Values } from "../values.ts";
import { checkOptions } from "../worker/options.ts";
import { type JsonSchema, jsonSchemaOf, type Parsed, type Schema } from "../worker/schema.ts";
import { Call, type Callee } from "./call.ts";
import { FieldSchema } from "./fields.ts";
import { observed } from "./observed.ts";
import { canonicalPath, Pattern } from "./paths.ts";
import { StateSchema } from "./state-schema.ts";
import type { Actor, Address, ArgsOf, Group, StateOf } from "./types.ts";

export interface Signature {
  /** It tells operators and models what the method does. */
  description?: string;
  /** The schema of an object. Without one, the method takes no arguments. */
  input?: Schema;
  output?: Schema;
}

interface Declared extends Callee {
  readonly description: string | undefined;
  readonly parameters: JsonSchema;
}

export class ActorInterface {
  readonly name: string;
  readonly path: string;
  readonly pattern: Pattern;
  readonly state: StateSchema;
  /** Only the definition with the code knows them. */
  version: string | undefined;
  migrate: ((stored: Values, fromVersion: string | undefined) => Values | Promise<Values>) | undefined;
  readonly methods = new Map<string, Declared>();

  constructor(path: string, state: Schema | undefined, name?: string) {
    [this.path, this.pattern] = [path, new Pattern(path)];
    this.name = name ?? this.pattern.name;
    this.state = new StateSchema(state ?? { type: "object" }, `the state of ${path}`);
  }

  declare(name: string, signature: Signature, facts: Omit<Callee, "name" | "input">): void {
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
    return { ...this.calls(path), "~actor": this.address(path) };
  }

  all(ids: Record<string, string> = {}): Group {
    return new ActorGroup(this.pattern.narrow(ids));
  }

  address(path: string): Address["~actor"] {
    return { path, parseState: (...entry) => observed(this, path, ...entry) };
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

export class ActorGroup implements Group {
  readonly "~pattern": string;

  constructor(pattern: string) {
    this["~pattern"] = pattern;
  }
}

/** An actor that is known only by its path. Its state is the stored keys. */
export const untyped = (path: string): ActorInterface => new ActorInterface(path, undefined);

/** `what` names the function that has got the actor. */
export function addressOf(actor: Address | string, what: string): Address["~actor"] {
  const address = typeof actor === "string" ? untyped("/any").address(canonicalPath(actor)) : actor?.["~actor"];
  if (!address) throw new TypeError(`${what} takes one actor, such as account.at("ann"), or its path`);
  return address;
}

type Ask<Options> = (call: Call, options?: Options) => unknown;

/** For each method, a function that passes its call to `ask`. */
export function clientOf<Options>(actor: object, ids: string[], ask: Ask<Options>): never {
  if (!(actor instanceof ActorInterface)) throw new TypeError("an actor is what `actor` or `remoteActor` returns");
  const path = actor.pattern.fill(ids);
  const entries = Object.entries(actor.calls(path));
  const bound = entries.map(([name, make]) => [name, (args: unknown, options?: Options) => ask(make(args), options)]);
  return Object.defineProperty(Object.fromEntries(bound), "~actor", { value: actor.address(path) }) as never;
}

/** Like `clientOf`, with a method for each name. Promises, JSON and frameworks look for the names that it leaves out. */
export function untypedClientOf<Options>(pattern: string, ids: string[], ask: Ask<Options>): never {
  const actor = untyped(pattern);
  const path = actor.pattern.fill(ids);
  const get = (target: object, name: string | symbol) => {
    if (typeof name === "symbol" || name in target || !/^(?!then$|toJSON$)[A-Za-z]\w{0,63}$/.test(name)) {
      return Reflect.get(target, name);
    }
    const method = { name, isPrivate: false, isRemote: true, input: actor.state };
    return (args: unknown = {}, options?: Options) => ask(new Call(path, method, args), options);
  };
  return new Proxy({ "~actor": actor.address(path) }, { get }) as never;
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
    remote.declare(name, signature, { isPrivate: false, isRemote: true, reply: signature.output });
  }
  return remote as never;
}
