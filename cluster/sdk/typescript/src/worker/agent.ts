// The definition of an agent. It imports nothing from Node, so a browser may load one to call it with types.

import type { Agent } from "../agent-type.ts";
import { OutputSchema } from "../round-trip/write.ts";
import type { Context } from "./context.ts";
import type { AgentOptions } from "./definition.ts";
import { checkOptions, count, duration, text } from "./options.ts";
import { type Accepted, enforced, type Given, jsonSchemaOf, type Parsed, type Schema } from "./schema.ts";

export type { Agent };

type Or<S, Typed, Otherwise> = S extends Schema ? Typed : Otherwise;
type Sent<T> = T extends void ? null : T;
type Result<O, C> =
  Or<O, Given<O>, unknown> extends infer T ? Or<C, AsyncIterable<Accepted<C>>, T | Promise<T>> : never;
/** With a schema the result is not inferred, since that would widen the literals of an enum to `string`. */
type Body<I, R, O, C> = [O, C] extends [undefined, undefined]
  ? (input: I, ctx: Context) => R
  : (input: I, ctx: Context) => Result<O, C>;
type ChunkOf<C> = Or<C, Parsed<C>, string>;
type OutputOf<R, O, C> =
  R extends AsyncIterable<unknown>
    ? [ChunkOf<C>] extends [string]
      ? string
      : ChunkOf<C>[]
    : Sent<Or<O, Parsed<O>, Awaited<R>>>;

const OPTIONS =
  "name input output chunk run description tags version onNewVersion namespace labels timeoutMs maxConcurrency " +
  "concurrencyKey rate holdSlot undoOnFailure schedule timezone channels mcp recordSteps errors unwind " +
  "runRetentionMs sessionRetentionMs";

/**
 * Defines an agent. Its `run` starts from the top after every interruption, and gets the recorded results of its steps.
 * So it must do its I/O, and read clocks and random numbers, inside steps.
 *
 * If `run` is an async generator, the agent streams what it yields: strings, or values of the schema `chunk`.
 *
 * @example
 * export const shout = agent({
 *   name: "shout",
 *   input: { type: "string" },
 *   async run(text, ctx) {
 *     return await ctx.step("upper", () => text.toUpperCase());
 *   },
 * });
 */
export function agent<
  const I extends Schema | undefined = undefined,
  const O extends Schema | undefined = undefined,
  const C extends Schema | undefined = undefined,
  Input = unknown,
  R extends Result<O, C> = Result<O, C>,
>(
  definition: AgentOptions & {
    input?: I;
    output?: O;
    chunk?: C;
    run: Body<I extends Schema ? Parsed<I> : Input, R, O, C>;
  },
): Agent<Or<I, Given<I>, Input>, OutputOf<R, O, C>, ChunkOf<C>> {
  checkOptions(definition, OPTIONS, "an agent");
  const { input, output, chunk, run, errors, unwind, ...options } = definition;
  const what = `the agent '${text(options.name, "an agent's name")}'`;
  if (!/^[\w-]+(\.[\w-]+)*$/.test(options.name)) {
    throw new TypeError(`${what} needs a name of letters, digits, '_' and '-', with single dots between its parts`);
  }
  if (typeof run !== "function") throw new TypeError(`${what} needs a function: async run(input, ctx) { ... }`);
  const streaming = Object.prototype.toString.call(run).endsWith("GeneratorFunction]");
  if (streaming ? output : chunk) {
    throw new TypeError(`${what} takes \`chunk\` if its \`run\` is a generator, and otherwise \`output\``);
  }
  if (options.timezone && !options.schedule) throw new TypeError(`${what} has a timezone without a schedule`);
  if (options.concurrencyKey && !options.maxConcurrency)
    throw new TypeError(`${what} needs maxConcurrency for its key`);
  const snakeCase = (name: string) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  const chunkSchema = chunk ? jsonSchemaOf(chunk, "output", `the chunk of ${what}`) : { type: "string" };
  const inputSchema = input && enforced(input, jsonSchemaOf(input, "input", `the input of ${what}`));
  const outputSchema = output && new OutputSchema(output, `the output of ${what}`);
  const contract = {
    ...Object.fromEntries(Object.entries(options).map(([name, value]) => [snakeCase(name), value])),
    timeout_ms: duration(options.timeoutMs, "timeoutMs"),
    run_retention_ms: duration(options.runRetentionMs, "runRetentionMs", 1000),
    session_retention_ms: duration(options.sessionRetentionMs, "sessionRetentionMs", 1000),
    max_concurrency: count(options.maxConcurrency, "maxConcurrency"),
    input_schema: inputSchema ?? (run.length > 0 ? {} : undefined),
    output_schema: outputSchema?.json,
    chunk_schema: chunkSchema,
    default_version: "0.1.0",
    streaming,
  };
  const defined = {
    ...definition,
    output: outputSchema,
    contract,
    hasTextChunks: chunkSchema.type === "string",
    stack: new Error().stack,
  };
  return defined;
}
