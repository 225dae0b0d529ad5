// The JSON that may stand for a value. Each form is a guess, and only reading it back shows whether it is right.

import { attempt, DEPTH_MAX, isPlainList, isPlainObject, type Values } from "../values.ts";
import { isStandard, type Schema } from "../worker/schema.ts";
import { own } from "./difference.ts";

export type Form = (value: unknown) => unknown;

/** What Zod offers beyond Standard Schema, which has no way from a value back to its input. */
interface Encoder {
  safeEncode(value: unknown): { success: boolean; data?: unknown };
  safeParse(value: unknown): { success: boolean };
  def: {
    shape?: Record<string, Encoder>;
    valueType?: Encoder;
    element?: Encoder;
    items?: Encoder[];
    options?: Encoder[];
  };
  unwrap?(): Encoder;
}

/** The forms to try for a schema, in order. A JSON Schema converts nothing, so its values must be JSON already. */
export function formsOf(schema: Schema | undefined): Form[] {
  if (!schema || !isStandard(schema)) return [(value) => value];
  const usual: Form = (value) => usualForm(value);
  return "safeEncode" in schema && "def" in schema
    ? [usual, (value) => usualForm(encoded(schema as unknown as Encoder, value))]
    : [usual];
}

/** What programs usually write for a date, a BigInt, a map, a set or an instance. It leaves alone what has no form. */
function usualForm(value: unknown, above: unknown[] = []): unknown {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null || above.length > DEPTH_MAX || above.includes(value)) return value;
  const inner = (part: unknown) => usualForm(part, [...above, value]);
  if (Array.isArray(value)) return isPlainList(value) ? Array.from(value, inner) : value;
  if (value instanceof Map || value instanceof Set) return Array.from(value, inner);
  if ("toJSON" in value && typeof value.toJSON === "function") return inner(value.toJSON());
  return Object.keys(value).length > 0 ? mapValues(value as Values, inner) : value;
}

/** Zod refuses a whole value for one missing default, or one transform without an inverse. Its parts are encoded then. */
function encoded(schema: Encoder | undefined, value: unknown): unknown {
  if (!schema) return value;
  const whole = attempt(() => schema.safeEncode(value), undefined);
  if (whole?.success) return whole.data;
  const { shape, valueType, element, items, options = [] } = schema.def;
  if ((shape || valueType) && isPlainObject(value))
    return mapValues(value, (part, key) => encoded(valueType ?? (own(shape ?? {}, key) as Encoder), part));
  if ((element || items) && isPlainList(value))
    return value.map((item, index) => encoded(element ?? items?.[index], item));
  for (const member of options) {
    const json = usualForm(encoded(member, value));
    if (attempt(() => member.safeParse(json).success, false)) return json;
  }
  return schema.unwrap ? encoded(schema.unwrap(), value) : value;
}

/** The JSON with the defaults of `read`, which is a form of what the schema has made of it. */
export function completed(json: unknown, read: unknown): unknown {
  if (Array.isArray(json) && Array.isArray(read) && json.length === read.length) {
    return json.map((item, index) => completed(item, read[index]));
  }
  if (!isPlainObject(json) || !isPlainObject(read)) return json === undefined ? read : json;
  return { ...json, ...mapValues(read, (part, key) => completed(own(json, key), part)) };
}

export const mapValues = (fields: Values, change: (value: unknown, key: string) => unknown): Values =>
  Object.fromEntries(Object.entries(fields).map(([key, value]) => [key, change(value, key)]));
