// What callers need of a type of actor, whether its code is here or in another language.

import { sdkError } from "../errors.ts";
import { exact, isPlainObject, type Values } from "../values.ts";
import { checkOptions } from "../worker/options.ts";
import { type JsonSchema, jsonSchemaOf, type Parsed, type Schema } from "../worker/schema.ts";
import { Call, type Callee } from "./call.ts";
import { FieldSchema } from "./fields.ts";
import { Pattern } from "./paths.ts";
import { RESERVED, StateSchema } from "./state-schema.ts";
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
    const parseState = (stored: Values, storedBy?: string | null) => this.#watched(path, stored, storedBy);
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

  /**
   * The state for a watcher. Only a turn migrates it, and until then its fields would show their defaults. `storedBy` is
   * the version that has stored it, which is null for code without one, and undefined if the node does not say.
   */
  async #watched(path: string, stored: Values, storedBy?: string | null): Promise<Values> {
    const { state, version } = this;
    const names = Object.keys(stored).filter((name) => !RESERVED.includes(name));
    const lacksField = Object.keys(state.json.properties ?? {}).some((name) => !names.includes(name));
    const hasOtherFields = lacksField && names.some((name) => !state.has(name));
    const mayBeOther = version !== undefined && storedBy !== version && names.length > 0;
    const hint = "call any of its methods, which migrates it, or watch its path for the stored keys";
    if (mayBeOther && (hasOtherFields || (this.migrate && storedBy !== undefined))) {
      const origin = storedBy ? `another version (${storedBy})` : "another version";
      throw sdkError("unmigrated_state", `${path} has the state of ${origin}, and this code has version ${version}`, {
        hint,
      });
    }
    const what = `the state of ${path}`;
    for (const name of names) if (state.has(name)) exact(stored[name], what, "invalid_state");
    const keys = () => structuredClone(Object.fromEntries(names.map((name) => [name, stored[name]])));
    const values = await state.read(keys, what);
    // A new actor is shown with its defaults, since watching often begins before its first message.
    const drawn = names.length > 0 && (await state.drawnIn(values, keys));
    if (drawn) throw sdkError("unmigrated_state", `${what} has yet to store its default at ${drawn}`, { hint });
    return values;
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
    remote.declare(name, signature, { isPrivate: false, isRemote: true, reply: signature.output });
  }
  return remote as never;
}
