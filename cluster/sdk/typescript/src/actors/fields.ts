// The schema of an object whose fields have names: an actor's state, or the arguments of a method.

import { type ErrorCode, sdkError } from "../errors.ts";
import { exact } from "../values.ts";
import { isStandard, type JsonSchema, jsonSchemaOf, parse, type Schema } from "../worker/schema.ts";

type Values = Record<string, unknown>;

export class FieldSchema {
  readonly json: JsonSchema;
  /** Whether it takes fields that it does not list. */
  readonly isOpen: boolean;
  /** Whether parsing may change a value. A JSON Schema only adds the defaults of missing fields. */
  readonly converts: boolean;
  readonly #schema: Schema;
  readonly #properties: Record<string, JsonSchema>;

  constructor(schema: Schema, what: string) {
    this.#schema = schema;
    this.converts = isStandard(schema);
    this.json = jsonSchemaOf(schema, "input", what);
    if (this.json.type !== "object") throw new TypeError(`${what} must be the schema of an object`);
    const { properties, additionalProperties } = this.json;
    this.isOpen = Boolean(additionalProperties ?? !properties);
    this.#properties = (properties ?? {}) as Record<string, JsonSchema>;
  }

  has(name: string): boolean {
    return this.isOpen || Object.hasOwn(this.#properties, name);
  }

  /** A library would drop an unknown field, which hides a misspelled name. */
  checkNames(names: string[], what: string, code: ErrorCode): void {
    const unknown = names.find((name) => !this.has(name));
    if (unknown === undefined) return;
    const known = Object.keys(this.#properties).join(", ") || "none";
    throw sdkError(code, `${what} has the unknown field '${unknown.slice(0, 80)}'; the fields are: ${known}`);
  }

  async parse(values: Values, what: string, code: ErrorCode): Promise<Values> {
    this.checkNames(Object.keys(values), what, code);
    return (await parse(this.#schema, exact(values, what, code), what, code)) as Values;
  }

  /** Parses the stored keys that it knows, and may change their values. A JSON Schema's defaults apply too. */
  parseStored(stored: Values, what: string): Promise<Values> {
    const defaults = Object.entries(this.converts ? {} : this.#properties)
      .filter(([, field]) => field.default !== undefined)
      .map(([name, field]) => [name, Object.hasOwn(stored, name) ? undefined : structuredClone(field.default)]);
    const known = Object.entries(stored).filter(([name]) => this.has(name));
    return this.parse(Object.fromEntries([...defaults, ...known]), what, "invalid_state");
  }
}
