// Contracts: a JSON Schema, or a schema of a library that implements Standard Schema and Standard JSON Schema.

import { type ErrorCode, sdkError } from "../errors.ts";
import { checkJson, isPlainObject } from "../values.ts";
import { checkKeywords, target, violations } from "./json-schema.ts";

export type JsonSchema = { readonly [keyword: string]: unknown };

type Issue = {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
};
type Verdict<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

/** What this package needs of a library's schema, as https://standardschema.dev defines it. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
    readonly validate: (value: unknown) => Verdict<Output> | Promise<Verdict<Output>>;
    /** It is required, but some libraries have it without declaring it. */
    readonly jsonSchema?: Record<"input" | "output", (options: { target: "draft-2020-12" }) => Record<string, unknown>>;
  };
}

export type Schema = StandardSchema | JsonSchema;

/** The type that a schema accepts. */
export type Accepted<S> = S extends StandardSchema ? NonNullable<S["~standard"]["types"]>["input"] : Described<S>;
/** The type that a schema produces. It differs from `Accepted` if the schema has defaults or transforms. */
export type Parsed<S> = S extends StandardSchema ? NonNullable<S["~standard"]["types"]>["output"] : Described<S>;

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
export function jsonSchemaOf(schema: Schema, side: "input" | "output", what: string): JsonSchema {
  const standard = standardOf(schema);
  try {
    if (standard && !(standard.jsonSchema && "validate" in standard)) {
      throw new Error(
        `it needs both Standard Schema and Standard JSON Schema; upgrade ${standard.vendor}, or use its converter`,
      );
    }
    const found = standard?.jsonSchema ? { ...standard.jsonSchema[side]({ target: "draft-2020-12" }) } : schema;
    if (!isPlainObject(found)) throw new Error('give a library\'s schema, or an object such as { type: "string" }');
    checkJson(found, "it");
    if (!standard) checkKeywords(found);
    // Zod gives a schema that has an id as a reference, and a model's tool needs its type at the top.
    const { $ref, ...others } = found;
    const named = standard && typeof $ref === "string" && target($ref, found);
    return named ? { ...named, ...others } : found;
  } catch (cause) {
    throw new TypeError(`${what} has no JSON Schema: ${cause instanceof Error ? cause.message : cause}`, { cause });
  }
}

/** The value as the schema produces it. JSON has no `undefined`, so `null` also stands for a value that is left out. */
export async function parse(
  schema: Schema | undefined,
  value: unknown,
  what: string,
  code: ErrorCode,
  memo?: Memo,
): Promise<unknown> {
  if (schema === undefined) return value;
  const standard = standardOf(schema);
  let problems: string[];
  if (standard) {
    // The `await` takes as many microtasks as that of `validate`.
    if (memo?.final) return (await memo.final).value;
    const verdict = await standard.validate(value);
    const absent = verdict.issues && value === null ? await standard.validate(undefined) : verdict;
    if (!absent.issues) return memo ? memo.keep(absent.value) : absent.value;
    if (memo?.fallback) return memo.fallback.value;
    problems = (verdict.issues ?? []).map(({ path = [], message }) => {
      return `/${path.map((part) => String(typeof part === "object" ? part.key : part)).join("/")}: ${message}`;
    });
  } else {
    problems = violations(schema, value ?? null);
    if (problems.length === 0) return value;
  }
  throw sdkError(code, `${what} does not match its schema: ${problems.slice(0, 10).join("; ")}`);
}
