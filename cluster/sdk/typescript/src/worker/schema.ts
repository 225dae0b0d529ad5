// Contracts: a JSON Schema, or a schema of a library that implements Standard Schema and Standard JSON Schema.

import { type ErrorCode, type MeshError, sdkError } from "../errors.ts";
import { attempt, checkJson, isPlainObject } from "../values.ts";
import { droppedKey } from "./dropped-keys.ts";
import { checkKeywords, target, violations } from "./json-schema.ts";

export type JsonSchema = { readonly [keyword: string]: unknown };

export type Issue = {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
};
type Verdict<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

type Dialect = { target: "draft-2020-12"; libraryOptions?: Record<string, unknown> | undefined };

/** What this package needs of a library's schema, as https://standardschema.dev defines it. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
    readonly validate: (value: unknown) => Verdict<Output> | Promise<Verdict<Output>>;
    /** It is required, but some libraries have it without declaring it. */
    readonly jsonSchema?: Record<"input" | "output", (options: Dialect) => Record<string, unknown>>;
  };
}

export type Schema = StandardSchema | JsonSchema;

/** The type that a schema accepts. */
export type Accepted<S> = S extends StandardSchema ? NonNullable<S["~standard"]["types"]>["input"] : Described<S>;
/** The type that a schema produces. It differs from `Accepted` if the schema has defaults or transforms. */
export type Parsed<S> = S extends StandardSchema ? NonNullable<S["~standard"]["types"]>["output"] : Described<S>;

/** What a sender may give: what a schema accepts, or what it produces if that is no JSON, such as a codec's date. */
export type Given<S> = Accepted<S> | (S extends StandardSchema ? Exclude<Parsed<S>, Json> : never);
type Json = string | number | boolean | null | undefined | readonly Json[] | { readonly [key: string]: Json };

/** The type of a JSON Schema that is written in place, or `as const`. */
type Described<S> = S extends { const: infer Value }
  ? Value
  : S extends { enum: readonly (infer Value)[] }
    ? Value
    : S extends { type: infer Name }
      ? Named<Name extends readonly (infer Each)[] ? Each : Name, S>
      : S extends { anyOf: readonly (infer Each)[] } | { oneOf: readonly (infer Each)[] }
        ? Described<Each>
        : unknown;
type Scalars = { string: string; number: number; integer: number; boolean: boolean; null: null };
type Named<Name, S> = Name extends keyof Scalars
  ? Scalars[Name]
  : Name extends "array"
    ? (S extends { items: infer Item } ? Described<Item> : unknown)[]
    : Name extends "object"
      ? S extends { properties: infer All }
        ? Fields<All, S extends { required: readonly (infer Key)[] } ? Key : never>
        : Record<string, S extends { additionalProperties: infer Item } ? Described<Item> : unknown>
      : unknown;
type Fields<All, Needed> = Flat<
  { [Key in keyof All & Needed]: Described<All[Key]> } & { [Key in Exclude<keyof All, Needed>]?: Described<All[Key]> }
>;
type Flat<T> = { [Key in keyof T]: T[Key] } & {};

const standardOf = (schema: Schema) => (schema as Partial<StandardSchema> | null)?.["~standard"];
export const isStandard = (schema: Schema): boolean => standardOf(schema) !== undefined;

/** What an earlier execution has made of the same value. */
export interface Memo {
  /** It stands in for the schema. */
  final: { value: unknown } | undefined;
  /** It stands in if the schema refuses the value. */
  fallback: { value: unknown } | undefined;
  /** Records what the schema has produced, and returns the value to use. */
  keep(value: unknown): unknown;
}

/** Throws `TypeError` if there is none. `side` says whether it describes what is accepted or what is produced. */
export function jsonSchemaOf(
  schema: Schema,
  side: "input" | "output",
  what: string,
  libraryOptions?: Dialect["libraryOptions"],
): JsonSchema {
  const standard = standardOf(schema);
  try {
    if (standard && !(standard.jsonSchema && "validate" in standard)) {
      throw new Error(
        `it needs both Standard Schema and Standard JSON Schema; upgrade ${standard.vendor}, or use its converter`,
      );
    }
    const found = standard?.jsonSchema
      ? { ...standard.jsonSchema[side]({ target: "draft-2020-12", libraryOptions }) }
      : schema;
    if (!isPlainObject(found)) throw new Error('give a library\'s schema, or an object such as { type: "string" }');
    checkJson(found, "it");
    if (!standard) checkKeywords(found);
    // Zod gives a schema that has an id as a reference, and a model's tool needs its type at the top.
    const { $ref, ...others } = found;
    const named = standard && typeof $ref === "string" && target($ref, found);
    return named ? { ...named, ...others } : found;
  } catch (cause) {
    const problem = cause instanceof Error ? cause.message : String(cause);
    const place = unrepresentable(schema, side)
      .map((name) => `/${name}`)
      .join("");
    const fix = /cannot be represented/.test(problem)
      ? "; use a codec from JSON, such as z.codec(z.iso.datetime(), z.date(), ...)"
      : "";
    throw new TypeError(`${what} has no JSON Schema${place && ` at ${place}`}: ${problem}${fix}`, { cause });
  }
}

/** The names that lead to a field of a Zod object that has no JSON Schema. */
function unrepresentable(schema: Schema, side: "input" | "output", above: Schema[] = []): string[] {
  const fields = Object.entries((standardOf(schema) && (schema as { shape?: Record<string, Schema> }).shape) || {});
  for (const [name, field] of above.includes(schema) ? [] : fields) {
    const json = attempt(() => standardOf(field)?.jsonSchema?.[side]({ target: "draft-2020-12" }), undefined);
    if (!json) return [name, ...unrepresentable(field, side, [...above, schema])];
  }
  return [];
}

interface ZodPart {
  zodSchema: { _zod: { def: { in?: ZodPart["zodSchema"]; type: string } } };
  jsonSchema: Record<string, unknown>;
}

/** Notes where `z.preprocess` sees an object first, and may read any key. */
function markPreprocessed({ zodSchema, jsonSchema }: ZodPart): void {
  if (zodSchema._zod.def.in?._zod.def.type === "transform") jsonSchema["x-reads"] ??= true;
}

const shapes = new WeakMap<Schema, JsonSchema>();

/** The JSON Schema of a library's input without its patterns, which lack their flags. It is empty if there is none. */
export function shapeOf(schema: Schema): JsonSchema {
  if (!shapes.has(schema)) {
    const options = standardOf(schema)?.vendor === "zod" ? { override: markPreprocessed } : undefined;
    const withoutPattern = (name: string, part: unknown) =>
      name === "pattern" && typeof part === "string" ? undefined : part;
    try {
      shapes.set(schema, JSON.parse(JSON.stringify(jsonSchemaOf(schema, "input", "", options), withoutPattern)));
    } catch {
      // A step's schema may describe what JSON lacks, such as a date.
      shapes.set(schema, {});
    }
  }
  return shapes.get(schema) as JsonSchema;
}

/**
 * The schema of an input as the node gets it. A library converts values in ways that its JSON Schema does not show, so
 * the node only displays that, and the worker enforces it. The names tell the node which fields the code expects.
 */
export function enforced(schema: Schema, declared: JsonSchema, rules: JsonSchema = {}): JsonSchema {
  if (!isStandard(schema)) return declared;
  const names = Object.keys(declared.properties ?? {}).map((name) => [name, {}]);
  return { ...rules, ...(names.length > 0 && { properties: Object.fromEntries(names) }), "x-declared": declared };
}

export interface ParseOptions {
  memo?: Memo | undefined;
  /** The fields that a library may drop unseen. The default is those that it does not list, as in a filter. */
  mayDrop?: "none" | "unlisted" | "any";
}

/** The value as the schema produces it. JSON has no `undefined`, so `null` also stands for a value that is left out. */
export async function parse(
  schema: Schema | undefined,
  value: unknown,
  what: string,
  code: ErrorCode,
  { memo, mayDrop = "unlisted" }: ParseOptions = {},
): Promise<unknown> {
  if (schema === undefined) return value;
  const standard = standardOf(schema);
  let problems: string[];
  if (standard) {
    // The `await` takes as many microtasks as that of `validate`.
    if (memo?.final) return (await memo.final).value;
    const verdict = await standard.validate(value);
    const absent = verdict.issues && value === null ? await standard.validate(undefined) : verdict;
    const isChecked = !absent.issues && mayDrop !== "any" && !memo?.fallback;
    const listedIn = mayDrop === "unlisted" ? shapeOf(schema) : undefined;
    const dropped = isChecked && droppedKey(value, absent.value, (copy) => standard.validate(copy), listedIn);
    if (!absent.issues && !dropped) return memo ? memo.keep(absent.value) : absent.value;
    if (memo?.fallback) return memo.fallback.value;
    const message = "the schema would drop this field; list it there, and in a union put the larger object first";
    problems = problemsOf(dropped ? [{ path: dropped, message }] : (verdict.issues ?? []));
  } else {
    problems = violations(schema, value ?? null);
    if (problems.length === 0) return value;
  }
  throw mismatch(problems, what, code);
}

export const keysOf = ({ path = [] }: Issue): string[] =>
  path.map((part) => String(typeof part === "object" ? part.key : part));

export const problemsOf = (issues: readonly Issue[]): string[] =>
  issues.map((issue) => `/${keysOf(issue).join("/")}: ${issue.message}`);

export const mismatch = (problems: string[], what: string, code: ErrorCode): MeshError =>
  sdkError(code, `${what} does not match its schema: ${problems.slice(0, 10).join("; ")}`);
