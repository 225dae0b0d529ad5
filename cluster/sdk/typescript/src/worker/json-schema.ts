// Checks values against a plain JSON Schema. A library's schema does that itself.

import { canonical, isPlainObject } from "../values.ts";

// biome-ignore lint/suspicious/noExplicitAny: each keyword has a type of its own
type Keywords = Record<string, any>;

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
export function violations(schema: Keywords | boolean, value: unknown, root = schema as Keywords, path = ""): string[] {
  if (typeof schema === "boolean") return schema ? [] : [`${path || "/"}: is not allowed`];
  const found: string[][] = [];
  const need = (holds: boolean, rule: string) => holds || found.push([`${path || "/"}: must ${rule}`]);
  const within = (size: number, low: number | undefined, high: number | undefined, verb: string, unit = "") => {
    need(size >= (low ?? size), `${verb} at least ${low}${unit}`);
    need(size <= (high ?? size), `${verb} at most ${high}${unit}`);
  };
  const check = (inner: Keywords | undefined, part: unknown, below = "") =>
    found.push(violations(inner ?? true, part, root, path + below));
  const matches = (all: Keywords[]) => all.filter((each) => violations(each, value, root).length === 0).length;
  const type = value === null ? "null" : Array.isArray(value) ? "array" : typeof value;
  const types: string[] = [schema.type ?? type].flat();
  need(
    types.includes(type) || (types.includes("integer") && Number.isInteger(value)),
    `be of the type ${types.join(" or ")}`,
  );
  const choices: string[] | undefined = ("const" in schema ? [schema.const] : schema.enum)?.map(canonical);
  if (choices) need(choices.includes(canonical(value)), `be one of ${choices.join(", ")}`);
  if (typeof value === "number") {
    within(value, schema.minimum, schema.maximum, "be");
    need(value > (schema.exclusiveMinimum ?? -Infinity), `be more than ${schema.exclusiveMinimum}`);
    need(value < (schema.exclusiveMaximum ?? Infinity), `be less than ${schema.exclusiveMaximum}`);
    const times = schema.multipleOf ? value / schema.multipleOf : 0;
    need(Math.abs(times - Math.round(times)) < 1e-9, `be a multiple of ${schema.multipleOf}`);
  } else if (typeof value === "string") {
    if ("minLength" in schema || "maxLength" in schema) {
      within([...value].length, schema.minLength, schema.maxLength, "have", " characters");
    }
    if (schema.pattern) need(new RegExp(schema.pattern, "u").test(value), `match ${schema.pattern}`);
  } else if (Array.isArray(value)) {
    within(value.length, schema.minItems, schema.maxItems, "have", " items");
    if (schema.uniqueItems) need(new Set(value.map(canonical)).size === value.length, "have no item twice");
    for (const [index, item] of value.entries()) check(schema.prefixItems?.[index] ?? schema.items, item, `/${index}`);
  } else if (isPlainObject(value)) {
    const fields = new Map(Object.entries(value).filter(([, item]) => item !== undefined));
    for (const name of schema.required ?? []) need(fields.has(name), `have '${name}'`);
    for (const [name, item] of fields) {
      const isListed = Object.hasOwn(schema.properties ?? {}, name);
      check(isListed ? schema.properties[name] : schema.additionalProperties, item, `/${name}`);
    }
  }
  if (schema.$ref) check(target(schema.$ref, root), value);
  for (const each of schema.allOf ?? []) check(each, value);
  if (schema.anyOf) need(matches(schema.anyOf) > 0, "match one of its alternatives");
  if (schema.oneOf) need(matches(schema.oneOf) === 1, "match exactly one of its alternatives");
  if (schema.not !== undefined) need(matches([schema.not]) === 0, "not match the schema under 'not'");
  return found.flat();
}
