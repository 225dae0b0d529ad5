// The types of an actor as its callers see it. They are apart from the worker, so that a browser may use them.

import type { Given, JsonSchema, Parsed, Schema, StandardSchema } from "../worker/schema.ts";
import type { Call } from "./call.ts";

/** What the compiler knows of a method. */
export interface MethodTypes {
  args: unknown;
  reply: unknown;
  isPrivate: boolean;
}

export type Methods = Record<string, MethodTypes>;

/** One text for each placeholder of a path such as `/carts/{user}`. */
export type Ids<Path extends string> = string extends Path
  ? string[]
  : Path extends `${string}{${string}}${infer Rest}`
    ? [id: string, ...Ids<Rest>]
    : [];

type Placeholder<Path> = Path extends `${string}{${infer Name}}${infer Rest}` ? Name | Placeholder<Rest> : never;
export type Params<Path extends string> = Readonly<Record<string extends Path ? string : Placeholder<Path>, string>>;

type Defaulted<S> = S extends { properties: infer All }
  ? { [Key in keyof All]: All[Key] extends { default: unknown } ? Key : never }[keyof All]
  : never;
/** A field with a default is always there. */
export type StateOf<S> = S extends StandardSchema
  ? Parsed<S>
  : S extends Schema
    ? Parsed<S & { required: (Defaulted<S> | (S extends { required: readonly (infer Key)[] } ? Key : never))[] }>
    : Record<string, unknown>;

type NoArgs = Record<string, never>;
export type ArgsOf<I> = I extends Schema ? Given<I> : NoArgs;

/** The arguments may be left out if none is required. */
type Arguments<Args, Rest extends unknown[]> = NoArgs extends Args ? Optional<Args, Rest> : [args: Args, ...Rest];
type Optional<Args, Rest extends unknown[]> = [args?: Args, ...Rest];
type Public<M extends Methods> = { [Name in keyof M]: M[Name]["isPrivate"] extends true ? never : Name }[keyof M];

/** What `ctx.chat` needs of a tool. */
interface MethodTool {
  readonly name: string;
  readonly description: string;
  readonly input: undefined;
  readonly parameters: JsonSchema;
  readonly run: (args: never, ctx: { call(call: Call): Promise<unknown> }) => unknown;
}

/** Functions that make calls, and send nothing. Each is also a tool for `ctx.chat`. */
export type Calls<M extends Methods, Names extends keyof M = keyof M> = {
  readonly [Name in Names]: ((...args: Arguments<M[Name]["args"], []>) => Call<M[Name]["reply"]>) & MethodTool;
};

/** Functions that call the methods, and wait for their replies. */
export type ActorClient<M extends Methods, Options> = {
  readonly [Name in Public<M>]: (...args: Arguments<M[Name]["args"], [options?: Options]>) => Promise<M[Name]["reply"]>;
};

/** A reply, and the place in its actor's events at which its turn has ended. */
export interface Positioned<Reply> {
  value: Reply;
  /** It is undefined until every node has meshnode 0.8.0, and for an actor without methods. */
  position: string | undefined;
}

/** Like `ActorClient`, for a client, which can also ask for a reply's position. */
export type ActorHandle<State, M extends Methods, Options> = Address<State> & {
  readonly [Name in Public<M>]: {
    (args: M[Name]["args"], options: Options & { withPosition: true }): Promise<Positioned<M[Name]["reply"]>>;
    (...args: Arguments<M[Name]["args"], [options?: Options]>): Promise<M[Name]["reply"]>;
  };
};

/** The methods of an actor that is known only by its path. */
export type AnyMethods = Record<string, { args: Record<string, unknown>; reply: unknown; isPrivate: false }>;

/** Several actors of one type. */
export interface Group {
  readonly "~pattern": string;
}

/** The address of one actor. */
export interface Address<State = unknown> {
  readonly "~actor": {
    readonly path: string;
    parseState(
      stored: Record<string, unknown>,
      storedBy?: string | null,
      versions?: readonly string[],
      isUnmigrated?: boolean,
    ): Promise<State>;
  };
}

/** A type of actor. Pass it to `serve`, or to `client.actor` and `ctx.actor` for its types. */
export interface Actor<Path extends string = string, State = unknown, M extends Methods = Methods> {
  readonly name: string;
  readonly path: Path;
  /**
   * One actor of this type. Its methods make calls, which `send`, `tell` and `ask` take.
   *
   * @example
   * await client.tell(account.at("ann").credit({ amount: 5 }), { delayMs: 60_000 });
   */
  at(...ids: Ids<Path>): Address<State> & Calls<M, Public<M>>;
  /** The actors with these ids and any others, for a token: `conversation.all({ tenant })`. */
  all(ids?: Partial<Params<Path>>): Group;
  /** Only for the compiler. */
  readonly "~types"?: { methods: M };
}

/** Any type of actor. */
export type AnyActor = Pick<Actor, "name" | "path" | "~types">;
