// The schema of an object whose fields have names: an actor's state, or the arguments of a method.

import { type ErrorCode, sdkError } from "../errors.ts";
import { exact, type Values } from "../values.ts";
import { droppedKey } from "../worker/dropped-keys.ts";
import {
  isStandard,
  type JsonSchema,
  jsonSchemaOf,
  parse,
  type Schema,
  type StandardSchema,
  shapeOf,
} from "../worker/schema.ts";

export class FieldSchema {
  readonly schema: Schema;
  readonly json: JsonSchema;
  /** For a library's schema, what the node may know of it without refusing a value that the library takes. */
  readonly shape: JsonSchema;
  /** Whether it takes fields that it does not list. */
  readonly isOpen: boolean;
  /** Whether parsing may change a value. A JSON Schema only adds the defaults of a state. */
  readonly converts: boolean;
  readonly #properties: Record<string, JsonSchema>;

  constructor(schema: Schema, what: string) {
    this.schema = schema;
    this.converts = isStandard(schema);
    this.json = jsonSchemaOf(schema, "input", what);
    if (this.json.type !== "object") throw new TypeError(`${what} must be the schema of an object`);
    this.shape = this.converts ? shapeOf(schema) : this.json;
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

  /** Parses the arguments of a method. A field that the schema would drop is refused, at any depth. */
  parse(values: Values, what: string, mayDrop: "none" | "unlisted" = "none"): Promise<unknown> {
    const code = "invalid_input";
    if (!this.shape["x-reads"]) this.checkNames(Object.keys(values), what, code);
    return parse(this.schema, exact(values, what, code), what, code, { mayDrop });
  }

  /** Throws if the method would refuse these arguments only because its schema drops a field. */
  async checkKept(json: string, what: string): Promise<void> {
    const [standard, values] = [(this.schema as StandardSchema)["~standard"], JSON.parse(json)];
    // A schema that throws fails the method's own turn.
    const verdict = await (async () => standard.validate(values))().catch(() => undefined);
    if (!verdict || verdict.issues) return;
    if (droppedKey(values, verdict.value, (copy) => standard.validate(copy))) await this.parse(values, what);
  }
}
