// Checks values against a plain JSON Schema. A library's schema does that itself.

import { canonical, isPlainObject } from "../values.ts";

// biome-ignore lint/suspicious/noExplicitAny: each keyword has a type of its own
export type Keywords = Record<string, any>;

const TYPES = ["null", "boolean", "integer", "number", "string", "array", "object"];
const CHECKED = `type enum const minimum maximum exclusiveMinimum exclusiveMaximum multipleOf minLength maxLength pattern
  minItems maxItems uniqueItems items prefixItems required properties additionalProperties allOf anyOf oneOf not $ref`;
const ANNOTATIONS = `$schema $id $comment $defs definitions title description default examples format deprecated readOnly
  writeOnly contentEncoding contentMediaType`;
const KNOWN = new Set(`${CHECKED} ${ANNOTATIONS}`.split(/\s+/));

/** Throws for a keyword that `violations` would ignore. */
export function checkKeywords(schema: Keywords | boolean, root = schema as Keywords): void {
  if (typeof schema === "boolean") return;
  if (!isPlainObject(schema as unknown)) throw new Error(`${JSON.stringify(schema)} stands where a schema belongs`);
  const unknown = Object.keys(schema).find((name) => !KNOWN.has(name) && !name.startsWith("x-"));
  if (unknown) throw new Error(`the keyword '${unknown}' is not supported; fix its name, or use a schema library`);
  if (![schema.type ?? []].flat().every((name) => TYPES.includes(name))) {
    throw new Error(`a type is one of ${TYPES.join(", ")}, not '${schema.type}'`);
  }
  if (schema.$ref && target(schema.$ref, root) === undefined) throw new Error(`'${schema.$ref}' is not in the schema`);
  if (schema.pattern) new RegExp(schema.pattern, "u");
  const { properties, $defs, definitions, prefixItems, allOf, anyOf, oneOf } = schema;
  const groups = [properties, $defs, definitions, prefixItems, allOf, anyOf, oneOf];
  const inner = [
    schema.items,
    schema.additionalProperties,
    schema.not,
    ...groups.flatMap((all) => Object.values(all ?? {})),
  ];
  for (const each of inner) checkKeywords(each ?? true, root);
}

export function target(reference: string, root: Keywords): Keywords | undefined {
  const [start, ...names] = reference.split("/");
  const step = (outer: Keywords, name: string) => outer?.[name.replaceAll("~1", "/").replaceAll("~0", "~")];
  return start === "#" ? names.reduce(step, root) : undefined;
}

/** Each begins with the path of the part that breaks the schema. */
export function violations(schema: Keywords | boolean, value: unknown, root = schema as Keywords): string[] {
  const check = new Check(root);
  check.value(schema, value);
  return check.found;
}

/** The schema, and those that it refers to or combines, as far as they apply to this value. */
export function applicable(schema: Keywords | boolean | undefined, value: unknown, root: Keywords): Keywords[] {
  if (typeof schema !== "object") return [];
  const alternatives: Keywords[] = [...(schema.anyOf ?? []), ...(schema.oneOf ?? [])];
  const matching = alternatives.filter((each) => violations(each, value, root).length === 0);
  const inner = [schema.$ref && target(schema.$ref, root), ...(schema.allOf ?? []), ...matching];
  return [schema, ...inner.flatMap((each) => applicable(each, value, root))];
}

export const lists = ({ properties = {} }: Keywords, name: string): boolean => Object.hasOwn(properties, name);

/** What these schemas say of one item or field. */
export const below = (schemas: Keywords[], key: string | number): Keywords[] =>
  schemas.map((each) => {
    if (typeof key === "number") return each.prefixItems?.[key] ?? each.items;
    return lists(each, key) ? each.properties[key] : each.additionalProperties;
  });

/** A copy of stored JSON without the keys that a closed object forbids. With `fills`, it gains the missing defaults. */
export function conformed(
  schema: Keywords | boolean | undefined,
  value: unknown,
  fills: boolean,
  root = schema,
): unknown {
  if (typeof schema !== "object" || typeof root !== "object" || typeof value !== "object" || !value) return value;
  const inner = (each: Keywords | undefined, part: unknown) => conformed(each, part, fills, root);
  const fits = (each: Keywords, part: unknown) => violations(each, part, root).length === 0;
  // An inner default that breaks its own schema, such as null for a string, would keep stored states from loading.
  const filled = (each: Keywords) => {
    const part = fills ? inner(each, structuredClone(defaultOf(each, root))) : undefined;
    return part !== undefined && (schema === root || fits(each, part)) ? part : undefined;
  };
  const { properties = {}, additionalProperties: others, prefixItems = [] } = schema;
  let result: unknown;
  if (Array.isArray(value)) {
    const items = value.map((item, index) => inner(prefixItems[index] ?? schema.items, item));
    for (const each of prefixItems.slice(items.length)) {
      const item = filled(each);
      if (item === undefined) break;
      items.push(item);
    }
    result = items;
  } else {
    const fields = Object.entries(value).map(([name, part]) => {
      if (Object.hasOwn(properties, name)) return [name, inner(properties[name], part)];
      return [name, others === false ? undefined : inner(others, part)];
    });
    const missing = Object.keys(properties).filter((name) => !Object.hasOwn(value, name));
    fields.push(...missing.map((name) => [name, filled(properties[name])]));
    result = Object.fromEntries(fields.filter(([, part]) => part !== undefined));
  }
  for (const each of [schema.$ref && target(schema.$ref, root), ...(schema.allOf ?? [])]) result = inner(each, result);
  for (const members of [schema.anyOf, schema.oneOf] as (Keywords[] | undefined)[]) {
    // If each member forbids some key, the one that hides the least is taken.
    const size = (each: Keywords) => JSON.stringify(conformed(each, result, false, root)).length;
    const member =
      members?.find((each) => fits(each, result)) ??
      members?.filter((each) => fits(each, inner(each, result))).sort((one, other) => size(other) - size(one))[0];
    result = inner(member, result);
  }
  return result;
}

function defaultOf(schema: Keywords | undefined, root: Keywords): unknown {
  if (typeof schema !== "object" || schema.default !== undefined) return schema?.default;
  const { $ref, allOf = [], anyOf = [], oneOf = [] } = schema;
  const inner: Keywords[] = [$ref && target($ref, root), ...allOf, ...anyOf, ...oneOf];
  return inner.map((each) => defaultOf(each, root)).find((each) => each !== undefined);
}

/** Whether the schema of an object may have a default elsewhere than directly on one of its fields. */
export function hasInnerDefault({ properties = {}, ...others }: Keywords): boolean {
  const fields = Object.values<Keywords>(properties).map((field) => ({ ...field, default: undefined }));
  return JSON.stringify([fields, others]).includes('"default":');
}

/** One walk through a value. An actor's whole state passes it in each turn, so it makes texts only for violations. */
class Check {
  readonly found: string[] = [];
  readonly #root: Keywords;
  readonly #path: (string | number)[] = [];

  constructor(root: Keywords) {
    this.#root = root;
  }

  value(schema: Keywords | boolean, value: unknown): void {
    if (schema === false) this.#fail("is not allowed");
    if (typeof schema === "boolean") return;
    const types: string | string[] | undefined = schema.type;
    if (types && !(typeof types === "string" ? hasType(value, types) : types.some((each) => hasType(value, each)))) {
      this.#fail(`must be of the type ${[types].flat().join(" or ")}`);
    }
    const choices: string[] | undefined = ("const" in schema ? [schema.const] : schema.enum)?.map(canonical);
    if (choices && !choices.includes(canonical(value))) this.#fail(`must be one of ${choices.join(", ")}`);
    if (typeof value === "number") this.#number(schema, value);
    else if (typeof value === "string") this.#string(schema, value);
    else if (Array.isArray(value)) this.#list(schema, value);
    else if (isPlainObject(value)) this.#object(schema, value);
    if (schema.$ref) this.value(target(schema.$ref, this.#root) ?? true, value);
    if (schema.allOf) for (const each of schema.allOf) this.value(each ?? true, value);
    if (schema.anyOf && this.#matches(schema.anyOf, value) === 0) this.#fail("must match one of its alternatives");
    if (schema.oneOf && this.#matches(schema.oneOf, value) !== 1)
      this.#fail("must match exactly one of its alternatives");
    if (schema.not !== undefined && this.#matches([schema.not], value) > 0)
      this.#fail("must not match the schema under 'not'");
  }

  #number(schema: Keywords, value: number): void {
    this.#within(value, schema.minimum, schema.maximum, "be");
    if (!(value > (schema.exclusiveMinimum ?? -Infinity))) this.#fail(`must be more than ${schema.exclusiveMinimum}`);
    if (!(value < (schema.exclusiveMaximum ?? Infinity))) this.#fail(`must be less than ${schema.exclusiveMaximum}`);
    const times = schema.multipleOf ? value / schema.multipleOf : 0;
    if (!(Math.abs(times - Math.round(times)) < 1e-9)) this.#fail(`must be a multiple of ${schema.multipleOf}`);
  }

  #string(schema: Keywords, value: string): void {
    if ("minLength" in schema || "maxLength" in schema) {
      this.#within([...value].length, schema.minLength, schema.maxLength, "have", " characters");
    }
    if (schema.pattern && !new RegExp(schema.pattern, "u").test(value)) this.#fail(`must match ${schema.pattern}`);
  }

  #list(schema: Keywords, items: unknown[]): void {
    this.#within(items.length, schema.minItems, schema.maxItems, "have", " items");
    if (schema.uniqueItems && new Set(items.map(canonical)).size < items.length) this.#fail("must have no item twice");
    for (let index = 0; index < items.length; index++) {
      this.#part(schema.prefixItems?.[index] ?? schema.items, items[index], index);
    }
  }

  #object({ required, properties, additionalProperties }: Keywords, fields: Record<string, unknown>): void {
    for (const name of required ?? []) {
      if (!Object.hasOwn(fields, name) || fields[name] === undefined) this.#fail(`must have '${name}'`);
    }
    for (const name of Object.keys(fields)) {
      const inner = properties && Object.hasOwn(properties, name) ? properties[name] : additionalProperties;
      if (fields[name] !== undefined) this.#part(inner, fields[name], name);
    }
  }

  #part(schema: Keywords | boolean | undefined, value: unknown, key: string | number): void {
    this.#path.push(key);
    this.value(schema ?? true, value);
    this.#path.pop();
  }

  #within(size: number, low: number | undefined, high: number | undefined, verb: string, unit = ""): void {
    if (!(size >= (low ?? size))) this.#fail(`must ${verb} at least ${low}${unit}`);
    if (!(size <= (high ?? size))) this.#fail(`must ${verb} at most ${high}${unit}`);
  }

  #matches(schemas: Keywords[], value: unknown): number {
    return schemas.filter((each) => violations(each, value, this.#root).length === 0).length;
  }

  #fail(problem: string): void {
    this.found.push(`/${this.#path.join("/")}: ${problem}`);
  }
}

function hasType(value: unknown, type: string): boolean {
  if (type === "integer") return Number.isInteger(value);
  return type === (value === null ? "null" : Array.isArray(value) ? "array" : typeof value);
}
