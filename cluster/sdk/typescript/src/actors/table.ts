// The definition of a table, and the rules for its values. A browser may load it with its actor.

import { difference } from "../round-trip/difference.ts";
import { type Form, formsOf } from "../round-trip/forms.ts";
import { write } from "../round-trip/write.ts";
import { attempt, checkJson, copyJson, exact, isJson, isPlainObject, type Values } from "../values.ts";
import { conformed, violations } from "../worker/json-schema.ts";
import { checkOptions } from "../worker/options.ts";
import { type Given, isStandard, jsonSchemaOf, type Parsed, parse, type Schema, shapeOf } from "../worker/schema.ts";
import { checkKeyType, type KeyType } from "./row-keys.ts";
import { drawnDefault, StateSchema } from "./state-schema.ts";
import type { StateOf } from "./types.ts";
import { mark, type Origin, originOf, restore } from "./unknown-keys.ts";

type Parts = { integer: number; string: string };
type KeyOf<K> = K extends keyof Parts ? Parts[K] : { -readonly [Index in keyof K]: Parts[K[Index] & keyof Parts] };
type ValueOf<S> = S extends { type: "object"; properties: object } ? StateOf<S> : Parsed<S>;
type Beginnings<Key> = Key extends [...infer Head, unknown] ? Readonly<Key> | Beginnings<Head> : never;
/** A key, or the leading parts of a tuple. */
type Bound<Key> = Key extends [infer First, ...unknown[]] ? First | Beginnings<Key> : Key;

export interface ListOptions<Key> {
  /** Only larger keys, also with `reverse`. The leading parts of a tuple exclude all keys that begin with them. */
  after?: Bound<Key> | undefined;
  /** Only smaller keys. */
  before?: Bound<Key> | undefined;
  /** A string is the beginning of the key or of its first part. A list or an integer is whole leading parts. */
  prefix?: Bound<Key> | undefined;
  /** The largest key comes first. */
  reverse?: boolean | undefined;
  /** By default it returns all rows, and fails with `too_large` beyond 16 MiB. */
  limit?: number | undefined;
}

/** The rows of one actor, in the order of their keys. A read sees all earlier turns, and this turn's own writes. */
export interface Table<Key = unknown, Value = unknown, Input = Value> {
  /** The row's value, or undefined if there is none. */
  get(key: Readonly<Key>): Promise<Value | undefined>;
  list(options?: ListOptions<Key>): Promise<[key: Key, value: Value][]>;
  /** Adds or replaces a row when the turn commits. Changing a value that was put or read, without a `put` after that, is a fault. */
  put(key: Readonly<Key>, value: Input): void;
  delete(key: Readonly<Key>): void;
}

/** What `table` returns. */
export interface TableType<Rows = unknown> {
  /** Only for the compiler. */
  readonly "~rows": Rows;
}

interface TableOptions<K, S> {
  key: K;
  value: S;
  /** Converts the value of a row that another `version` of the actor has written, whenever that row is read. */
  migrate?: (stored: unknown, fromVersion: string | undefined) => unknown;
}

/**
 * Defines a table for an actor's `tables`. Its rows commit with the turn, and only the disk limits their number.
 *
 * @example
 * const messages = table({ key: "integer", value: z.object({ text: z.string() }) });
 * const page = await ctx.tables.messages.list({ reverse: true, limit: 50 });
 */
export function table<const K extends KeyType, const S extends Schema>(
  options: TableOptions<K, S>,
): TableType<Table<KeyOf<K>, ValueOf<S>, Given<S>>> {
  return new TableDefinition(options) as never;
}

interface ReadValue {
  value: unknown;
  origin?: Origin | undefined;
  /** The path of a default that the stored JSON lacks, and that each read draws anew. */
  drawn?: string | undefined;
}

const CODE = "invalid_state";
const NOTHING_HIDDEN: Origin = { stored: undefined, known: undefined, unknown: {}, parts: new Map() };

export class TableDefinition {
  readonly key: KeyType;
  readonly migrate: TableOptions<KeyType, Schema>["migrate"];
  /** What the node shows of the values. */
  readonly shape: object;
  readonly #schema: Schema;
  /** An object is read by the rules of a state. */
  readonly #fields: StateSchema | undefined;
  readonly #forms: Form[];
  /** Whether a read has met a key that the schema hides. */
  #hasHiddenKeys = false;

  constructor(options: TableOptions<KeyType, Schema>) {
    checkOptions(options, "key value migrate", "a table");
    const { key, value, migrate } = options;
    checkKeyType(key);
    if (migrate !== undefined && typeof migrate !== "function")
      throw new TypeError("a table's `migrate` is a function");
    const what = "the `value` of a table";
    const json = jsonSchemaOf(value, "input", what);
    [this.key, this.migrate, this.#schema, this.#forms] = [key, migrate, value, formsOf(value)];
    this.shape = isStandard(value) ? shapeOf(value) : json;
    this.#fields = json.type === "object" ? new StateSchema(value, what) : undefined;
  }

  /** Whether it is a valid text, number or boolean that the schema cannot convert. It is then its own stored form. */
  isBare(value: unknown): boolean {
    const type = typeof value;
    if (type !== "string" && type !== "number" && type !== "boolean") return false;
    return !isStandard(this.#schema) && violations(this.#schema, value).length === 0;
  }

  /** The value for stored JSON. Keys that the schema hides stay with its objects, so that a `put` keeps them. */
  async read(stored: unknown, what: string): Promise<ReadValue> {
    const value = await this.#parse(exact(stored, what, CODE), what, true);
    if (!difference(stored, value)) return { value };
    const origin = originOf(stored, isJson(value) ? value : this.#formOf(value));
    if (origin) {
      this.#hasHiddenKeys = true;
      mark(value, origin);
    }
    if (!isStandard(this.#schema)) return { value, origin };
    return { value, origin, drawn: await drawnDefault(value, stored, () => this.#parse(stored, "", true)) };
  }

  /**
   * The JSON from which `read` gives an equal value. `original` is the object of which `value` is a copy.
   * It throws if the value would drop the hidden keys of `kept`.
   */
  async write(value: unknown, original: unknown, what: string, kept = NOTHING_HIDDEN): Promise<unknown> {
    if (this.isBare(value) && isJson(value)) return value;
    const written = await write(value, this.#forms, (json) => this.#parse(json, what, false), what, CODE);
    if (!this.#hasHiddenKeys) return written.json;
    const whole = restore(written, original, kept, () => true, what);
    // A hidden key that changes what the schema reads is a field's former name.
    return difference(written.back, await this.#parse(whole, what, true)) ? written.json : whole;
  }

  /** A text that changes with the value. It throws for a value that no schema could store. */
  fingerprint(value: unknown, what: string): string {
    const form = this.#formOf(value);
    checkJson(form, what, CODE);
    return JSON.stringify(form);
  }

  #formOf(value: unknown): unknown {
    return attempt(() => (this.#forms.at(-1) as Form)(value), value);
  }

  #parse(json: unknown, what: string, isStored: boolean): Promise<unknown> {
    const copy = () => copyJson(json) as Values;
    if (this.#fields && isPlainObject(json)) return this.#fields.read(copy, what, isStored ? copy : () => ({}));
    const given = isStandard(this.#schema) ? copy() : conformed(this.#schema, copy(), true);
    return parse(this.#schema, given, what, CODE, { mayDrop: "any" });
  }
}
