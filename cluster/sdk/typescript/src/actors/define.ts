// The definition of an actor. It imports no code from Node, so a browser may load one to call it with types.

import { checkOptions } from "../worker/options.ts";
import type { Given, Parsed, Schema } from "../worker/schema.ts";
import { ActorDefinition, type ActorOptions } from "./definition.ts";
import type { TableType } from "./table.ts";
import type { ActorContext } from "./turn.ts";
import type { Actor, ArgsOf, MethodTypes, StateOf } from "./types.ts";

/**
 * What `method` returns. The compiler resolves a call that returns a function after the arguments beside it, and so
 * knows the actor's `state` when it gives `ctx` its type. That works only for a type literal, not for an interface.
 */
export type Method<Context = ActorContext, Types extends MethodTypes = MethodTypes> = {
  (args: never, ctx: Context): unknown;
  /** Only for the compiler. */
  readonly "~types": Types;
};

/** The context of a read-only method. The compiler refuses an assignment to a field of its state, and a write of a row. */
type Reading<Context> = Context extends { state: infer State; tables: infer Tables }
  ? ActorContext<
      Readonly<State>,
      Context extends ActorContext<State, infer Path, Tables> ? Path : string,
      { readonly [Name in keyof Tables]: Omit<Tables[Name], "put" | "delete"> }
    >
  : Context;

// While the compiler looks for the type of a method's `ctx`, it takes an option that is left out for `never`.
type StateIn<S> = [S] extends [never] ? Record<string, unknown> : StateOf<S>;
type TablesIn<T extends Record<string, TableType>> = [T] extends [never]
  ? Record<never, never>
  : { readonly [Name in keyof T]: T[Name]["~rows"] };

type Sent<T> = T extends void ? null : T;
/** With a schema the reply is not inferred, since that would widen the literals of an enum to `string`. */
type Body<Args, Context, O, R> = [O] extends [undefined]
  ? (args: Args, ctx: Context) => R
  : (args: Args, ctx: Context) => Given<O> | Promise<Given<O>>;

/**
 * Defines a method of an actor. Its state, messages, timers and runs commit together when `run` returns.
 * A `MeshError` that `run` makes is a refusal, which is final. Any other error is a fault, and the message is tried again.
 *
 * If the expression that `run` returns mentions its own actor, the compiler needs a return type on `run`.
 *
 * @example
 * const credit = method({ input: z.object({ amount: z.number() }), run: ({ amount }, ctx) => (ctx.state.balance += amount) });
 */
export function method<
  Context = ActorContext,
  const I extends Schema | undefined = undefined,
  const O extends Schema | undefined = undefined,
  const Private extends boolean = false,
  R = unknown,
  const IsReadonly extends boolean = false,
>(definition: {
  /** It tells operators and models what the method does. */
  description?: string;
  /** The schema of an object. Without one, the method takes no arguments. */
  input?: I;
  output?: O;
  /** Only the actor's own timers and callbacks can call it. */
  private?: Private;
  /** It changes and sends nothing, so a call needs no write to the log. A change is refused with `read_only`. */
  readonly?: IsReadonly;
  /** A browser's token may call it. All other methods are closed to tokens. */
  browser?: boolean;
  run: Body<
    I extends Schema ? Parsed<I> : Record<string, never>,
    [IsReadonly] extends [true] ? Reading<Context> : Context,
    O,
    R
  >;
}): Method<
  Context,
  {
    args: ArgsOf<I>;
    reply: Sent<O extends Schema ? Parsed<O> : Awaited<R>>;
    isPrivate: [Private] extends [true] ? true : false;
  }
> {
  checkOptions(definition, "description input output private readonly browser run", "a method");
  const { run, ...options } = definition;
  if (typeof run !== "function") throw new TypeError("a method needs a function: run(args, ctx) { ... }");
  for (const flag of ["private", "readonly", "browser"] as const) {
    if (typeof (options[flag] ?? false) !== "boolean") throw new TypeError(`a method's '${flag}' is true or false`);
  }
  if (options.private && options.browser) throw new TypeError("a private method cannot be for browsers");
  return Object.assign((args: never, ctx: Context) => run(args, ctx as never), { options }) as never;
}

/**
 * Defines a type of actor. Each path that matches `path` is one actor, which has its own durable state and handles one
 * message at a time. Each field of `state` is one stored key, and needs a default unless it is optional.
 *
 * @example
 * export const account = actor({
 *   path: "/accounts/{user}",
 *   state: z.object({ balance: z.number().default(0) }),
 *   methods: {
 *     credit: method({ input: z.object({ amount: z.number() }), run: ({ amount }, ctx) => (ctx.state.balance += amount) }),
 *   },
 * });
 */
export function actor<
  const Path extends string,
  M extends Record<string, Method<never>>,
  const S extends Schema | undefined = undefined,
  T extends Record<string, TableType> = Record<never, never>,
>(
  definition: ActorOptions & {
    path: Path;
    state?: S;
    tables?: T;
    methods: M & Record<string, Method<ActorContext<StateIn<NoInfer<S>>, NoInfer<Path>, TablesIn<NoInfer<T>>>>>;
  },
): Actor<Path, StateOf<S>, { [Name in keyof M]: M[Name]["~types"] }> {
  return new ActorDefinition(definition) as never;
}
