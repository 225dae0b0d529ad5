// What a caller sends to an agent and gets from it. With the agent's definition, its schemas apply.

import { exact } from "../values.ts";
import type { Definition } from "../worker/definition.ts";
import { parse, type Schema } from "../worker/schema.ts";
import { writeInput } from "./write.ts";

/** A name has no schemas. */
const definitionOf = (agent: unknown) => Object(agent) as Partial<Definition>;

/** The JSON text of an agent's input. */
export const inputFor = (agent: unknown, name: string, input: unknown): string =>
  writeInput(input, definitionOf(agent).input, `the input for '${name}'`);

/** The schema that reads an agent's output, if that is no JSON. */
export const readerOf = (agent: unknown): Schema | undefined => definitionOf(agent).output?.reader;

/** An agent's output as its function has returned it. It is a promise only if a schema has to read it. */
export function outputOf(agent: unknown, json: unknown, what: string): unknown {
  const [reader, output] = [readerOf(agent), exact(json ?? null, what)];
  return reader ? parse(reader, output, what, "invalid_output") : output;
}
