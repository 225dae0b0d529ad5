// The rule for every typed value: it is written as JSON from which its schema reads an equal value, or it is refused.

import { type ErrorCode, MeshError, sdkError } from "../errors.ts";
import { attempt, checkJson, encode, isJson, isPlainList, isPlainObject, type Path, type Values } from "../values.ts";
import { isStandard, jsonSchemaOf, parse, type Schema, type StandardSchema } from "../worker/schema.ts";
import { changes, lossIn, type Orders } from "./conversions.ts";
import { type Difference, difference } from "./difference.ts";
import { type Form, formsOf } from "./forms.ts";

/** A value as JSON, and as its reader gets it. */
export interface Written {
  json: unknown;
  back: unknown;
  orders?: Orders;
}

/**
 * Finds the JSON for a value that a schema has produced. If the schema converts the value, and leaves its own result
 * unchanged, the JSON is that of the result. `read` gets JSON that passes `checkJson`, and must not change it.
 */
export async function write(
  value: unknown,
  forms: Form[],
  read: (json: unknown) => Promise<unknown>,
  what: string,
  code: ErrorCode,
): Promise<Written> {
  const readBack = async (json: unknown): Promise<Written> => {
    checkJson(json, what, code);
    return { json, back: await read(json) };
  };
  const inexact: [Form, Written][] = [];
  let refusal: unknown;
  const refuse = (error: unknown) => {
    if (!(error instanceof MeshError)) throw error;
    refusal = error;
  };
  for (const form of forms) {
    const first = await readBack(form(value)).catch(refuse);
    if (first && !difference(value, first.back)) return first;
    if (first) inexact.unshift([form, first]);
  }
  for (const [form, first] of inexact) {
    try {
      const orders: Orders = new Map();
      checkSame(lossIn(changes(value, first.back, orders)), what, code);
      const second = await readBack(form(first.back));
      checkSame(difference(first.back, second.back) ?? (await fallbackIn(first, second.json, read)), what, code);
      return { ...second, orders };
    } catch (error) {
      refuse(error);
    }
  }
  throw refusal;
}

/** A converted part for which the schema gives the same whatever is written there, as with a fallback for errors. */
async function fallbackIn(first: Written, converted: unknown, read: (json: unknown) => Promise<unknown>) {
  /** The places that refuse an invalid value. All items of a list count as one. */
  const strict = new Set<string>();
  for (const change of changes(first.json, converted)) {
    const place = change.path.filter((key) => typeof key === "string").join("/");
    if (strict.has(place)) continue;
    try {
      const back = await read(spoiled(first.json, change.path));
      // Only what differs in two reads of the same JSON, such as a drawn default, may differ.
      const [found, drawn] = [changes(first.back, back), changes(first.back, await read(first.json))];
      if (found.length <= drawn.length) return change;
    } catch {
      strict.add(place);
    }
  }
  return undefined;
}

function spoiled(json: unknown, [key, ...rest]: Path): unknown {
  if (key === undefined) return [[{ $invalid: null }]];
  const part = spoiled((json as Values)[key], rest);
  return Array.isArray(json) ? json.with(key as number, part) : { ...(json as Values), [key]: part };
}

/** Throws the refusal for a difference. It quotes no value, since a caller may not be allowed to see the state. */
export function checkSame(found: Difference | undefined, what: string, code: ErrorCode): void {
  if (!found) return;
  const [given, back] = [kindOf(found.given), kindOf(found.back)];
  let problem = `has ${given} that would come back as ${back === given ? "another one" : back}`;
  let fix = "give plain data that its schema leaves as it is, or use a codec";
  if (found.back === undefined) {
    [problem, fix] = ["would lose the field", "list it in the schema, and in a union put the larger object first"];
  }
  throw sdkError(code, `${what} ${problem} at /${found.path.join("/").slice(0, 200)}; ${fix}`);
}

function kindOf(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (typeof value !== "object") return `a ${typeof value}`;
  if (isPlainList(value)) return "a list";
  return isPlainObject(value) ? "an object" : `an instance of ${value.constructor?.name}`;
}

/**
 * The JSON text of an input. JSON is sent as it is, and the receiver parses it. Another value, such as a date, is taken
 * for what the schema should produce.
 */
export function writeInput(value: unknown, schema: Schema | undefined, what: string): string {
  try {
    return encode(value, what);
  } catch (refusal) {
    const isReadBack = (json: unknown) => {
      const verdict = (schema as StandardSchema)["~standard"].validate(JSON.parse(encode(json, what)));
      // A call is made at once, so it cannot wait for a schema.
      if (verdict instanceof Promise) return void verdict.catch(() => {});
      return !verdict.issues && !lossIn(changes(value, verdict.value));
    };
    for (const form of schema && isStandard(schema) ? formsOf(schema) : []) {
      const json = attempt(() => form(value), undefined);
      if (attempt(() => isReadBack(json), false)) return JSON.stringify(json);
    }
    // It names the part and the fix.
    throw refusal;
  }
}

/** The schema of a reply or of a run's output. */
export class OutputSchema {
  /** It describes what is sent. */
  readonly json: ReturnType<typeof jsonSchemaOf>;
  /** Present if the schema produces what JSON lacks. Its input is sent then, and a caller parses that. */
  readonly reader: Schema | undefined;
  readonly #schema: Schema;

  constructor(schema: Schema, what: string) {
    this.#schema = schema;
    try {
      this.json = jsonSchemaOf(schema, "output", what);
    } catch {
      [this.json, this.reader] = [jsonSchemaOf(schema, "input", what), schema];
    }
  }

  /** What to send for the result of a function. It may still be no JSON. */
  async write(result: unknown, what: string): Promise<unknown> {
    const read = (value: unknown) => parse(this.#schema, value, what, "invalid_output");
    if (!this.reader) return await read(result);
    const value = isJson(result) ? await read(result) : result;
    const readCopy = (json: unknown) => read(structuredClone(json));
    return (await write(value, formsOf(this.reader), readCopy, what, "invalid_output")).json;
  }
}
