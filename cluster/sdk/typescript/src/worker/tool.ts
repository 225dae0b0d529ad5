// The definition of a tool.

import type { ChatOptions as OptionsFor, Tool as ToolFor } from "./chat.ts";
import type { Context } from "./context.ts";
import { checkOptions, text } from "./options.ts";
import { jsonSchemaOf, type Parsed, type Schema } from "./schema.ts";
import type { Step } from "./steps.ts";

export type Tool = ToolFor<Context>;
export type ChatOptions<S extends Schema | undefined = undefined> = OptionsFor<S, Context>;

/**
 * Defines a tool for `ctx.chat`. Each call is a step, and may take steps of its own or ask a person.
 * The model gets the result as text or JSON, or else the error.
 *
 * @example
 * const lookUp = tool({
 *   name: "look_up",
 *   description: "Finds an order.",
 *   input: { type: "object", properties: { id: { type: "integer" } }, required: ["id"] },
 *   run: ({ id }) => orders.find(id),
 * });
 */
export function tool<const S extends Schema | undefined = undefined>(definition: {
  name: string;
  description?: string;
  /** The schema of an object. Without one, the tool takes no arguments. */
  input?: S;
  /** The provider keeps the model's arguments to the schema. */
  strict?: boolean;
  run: (input: Parsed<S>, ctx: Context, step: Step) => unknown;
}): Tool {
  checkOptions(definition, "name description input strict run", "a tool");
  const { name, description = "", input, strict, run } = definition;
  if (!/^[\w-]{1,64}$/.test(text(name, "a tool's name")) || typeof run !== "function") {
    throw new TypeError(
      `the tool '${name}' needs a name of up to 64 letters, digits, '_' and '-', and a function \`run\``,
    );
  }
  const what = `the input of the tool '${name}'`;
  const parameters = input ? jsonSchemaOf(input, "input", what) : { type: "object", properties: {} };
  if (parameters.type !== "object") throw new TypeError(`${what} must be an object, since models call tools with one`);
  return { name, description, input, parameters, strict, run };
}
