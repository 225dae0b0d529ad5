// One table during one turn: its pending writes, and its reads.

import { MeshError, sdkError } from "../errors.ts";
import { checkJson, exact, isJson } from "../values.ts";
import { checkOptions } from "../worker/options.ts";
import { checkRoom } from "./limits.ts";
import type { Reads, StoredRow } from "./reads.ts";
import { checkedKey, InvalidKey, keyProblem, type RowKey } from "./row-keys.ts";
import type { ListOptions, Table, TableDefinition } from "./table.ts";
import { markOf, type Origin } from "./unknown-keys.ts";

/** What a table needs of its turn. */
export interface RowsHost {
  readonly path: string;
  /** That of this code. */
  readonly version: string | undefined;
  readonly isReadonly: boolean;
  /** Throws if the method has returned. `what` names the function that was called. */
  checkOpen(what: string): void;
  reads(): Reads;
  /** Whether newer code has written a row. It throws if this code must not use such a row. */
  isNewer(version: string | undefined, what: string): boolean;
}

/** A value that the method has put or read, and that it could change. */
interface Held {
  readonly key: RowKey;
  /** The method's own object. */
  readonly given: unknown;
  /** Its JSON at that time. */
  readonly fingerprint: string;
  readonly isJson: boolean;
  /** Its place among the turn's reads and writes. */
  readonly step: number;
}

/** A row that a newer version has stored. A `put` keeps that version, and the keys that this code does not know. */
interface Newer {
  readonly version: string;
  readonly origin: Origin | undefined;
}

interface Put extends Held {
  readonly newer: Newer | undefined;
  /** The JSON to store, once it is needed. */
  json?: Promise<unknown>;
}

/** Without `put`, it deletes the row. */
type Write = { readonly key: RowKey; readonly step: number; readonly put?: Put };

const CODE = "invalid_state";
const CHANGES_MAX = 1024;
const TURN_BYTES_MAX = 1 << 20;
const LIST_BYTES_MAX = 16 << 20;

export class Rows implements Table {
  readonly #name: string;
  readonly #table: TableDefinition;
  readonly #host: RowsHost;
  /** By the JSON of their keys. */
  readonly #writes = new Map<string, Write>();
  /** By their objects. One that is put again takes the place of its earlier entry, whose row keeps its copy. */
  readonly #held = new Map<unknown, Held>();
  /** Those that the turn has read, by the JSON of their keys. */
  readonly #newerByKey = new Map<string, Newer>();
  /** The same by their objects, and by their origins, which copies share. */
  readonly #newerByValue = new Map<unknown, Newer>();
  #steps = 0;

  constructor(name: string, table: TableDefinition, host: RowsHost) {
    [this.#name, this.#table, this.#host] = [name, table, host];
  }

  get(given: unknown): Promise<unknown> {
    const key = this.#key(given, "get");
    return this.#host.reads().track(this.#get(key));
  }

  list(options: ListOptions<unknown> = {}): Promise<[unknown, unknown][]> {
    const what = `the list of the table '${this.#name}'`;
    this.#host.checkOpen(what);
    checkOptions(options, "after before prefix reverse limit", what);
    const { reverse, limit } = options;
    if (typeof (reverse ?? false) !== "boolean") throw new TypeError(`\`reverse\` of ${what} is true or false`);
    if (limit !== undefined && !(Number.isSafeInteger(limit) && limit >= 0)) {
      throw new InvalidKey(`\`limit\` of ${what} is a whole number that is not negative`);
    }
    const [after, before, prefix] = (["after", "before", "prefix"] as const).map((name) =>
      options[name] === undefined
        ? undefined
        : checkedKey(this.#table.key, options[name], `\`${name}\` of ${what}`, true),
    );
    return this.#host.reads().track(this.#list({ after, before, prefix, reverse: reverse || undefined, limit }, what));
  }

  put(givenKey: unknown, given: unknown): void {
    const key = this.#key(givenKey, "put");
    if (given === undefined) throw new TypeError(`${this.#what(key)} cannot be undefined; use null, or delete the row`);
    const newer = this.#newerByValue.get(markOf(given) ?? given) ?? this.#newerByKey.get(JSON.stringify(key));
    const put = { ...this.#hold(key, given), newer };
    this.#write({ key, step: put.step, put });
  }

  delete(given: unknown): void {
    const key = this.#key(given, "delete");
    this.#write({ key, step: ++this.#steps });
    this.#newerByKey.delete(JSON.stringify(key));
  }

  /** @internal */
  get hasWrites(): boolean {
    return this.#writes.size > 0;
  }

  /** @internal The writes so far, as the node gets them. */
  async pending(): Promise<object[]> {
    const [table, rows] = [this.#name, [] as object[]];
    for (const { key, put } of [...this.#writes.values()]) {
      const version = put?.newer?.version ?? this.#host.version;
      rows.push(put ? { table, key, value: await this.#json(put), version } : { table, key, delete: true });
    }
    return rows;
  }

  /** @internal Throws if the method has changed a value without writing its row afterwards, since that would be lost. */
  checkUnchanged(): void {
    for (const held of this.#held.values()) {
      if ((this.#writes.get(JSON.stringify(held.key))?.step ?? 0) <= held.step) this.#checkSame(held);
    }
  }

  async #get(key: RowKey): Promise<unknown> {
    const write = this.#writes.get(JSON.stringify(key));
    if (write) {
      const { put } = write;
      return put && this.#handOut(key, await this.#read(key, await this.#json(put), put.newer?.version));
    }
    const { rows: [row] = [] } = await this.#host.reads().request({ table: this.#name, key });
    return row && this.#handOut(key, await this.#value(row));
  }

  async #list(range: ListOptions<unknown>, what: string): Promise<[unknown, unknown][]> {
    let units = 0;
    for (const { put } of this.#writes.values()) units += put?.fingerprint.length ?? 0;
    if (units > TURN_BYTES_MAX) {
      const hint = "leave the rest to a timer's turn";
      throw sdkError("too_large", `this turn has put more than 1 MiB into the table '${this.#name}'`, { hint });
    }
    const pending = await this.pending();
    const found: [unknown, unknown][] = [];
    for (let bytes = 0; range.limit !== 0; ) {
      const { rows = [], more } = await this.#host.reads().request({ table: this.#name, list: range, pending });
      if (more || bytes > 0) bytes += new TextEncoder().encode(JSON.stringify(exact(rows, what, CODE))).length;
      if (bytes > LIST_BYTES_MAX) {
        const hint = "pass a smaller `limit`, and go on from the last key with `after` or `before`";
        throw sdkError("too_large", `${what} has more than ${LIST_BYTES_MAX >> 20} MiB`, { hint });
      }
      for (const row of rows) {
        found.push([row.key, this.#isBare(row) ? row.value : this.#handOut(row.key, await this.#value(row))]);
      }
      if (!more) break;
      const limit = range.limit === undefined ? undefined : range.limit - rows.length;
      range = { ...range, [range.reverse ? "before" : "after"]: rows.at(-1)?.key, limit };
    }
    return found;
  }

  /** Whether `#value` would return the row's value as it is. */
  #isBare({ key, value, version }: StoredRow): boolean {
    const table = this.#table;
    return (version ?? undefined) === this.#host.version && table.isBare(value) && !keyProblem(table.key, key);
  }

  async #value({ key, value, version: storedBy }: StoredRow): Promise<unknown> {
    const [what, from, { migrate }] = [this.#what(key), storedBy ?? undefined, this.#table];
    const isNewer = from !== this.#host.version && this.#host.isNewer(from, what);
    const isOlder = from !== this.#host.version && !isNewer;
    const problem = keyProblem(this.#table.key, key);
    if (problem) throw sdkError(CODE, `the key of ${what} ${problem}; for other keys, add a table with another name`);
    if (isOlder && migrate) {
      const stored = exact(value, what, CODE);
      let migrated: unknown;
      try {
        migrated = await migrate(stored, from);
      } catch (cause) {
        // The message is not to blame, so a MeshError must not count as a refusal.
        throw sdkError(CODE, `\`migrate\` has failed for ${what}: ${cause}`, { cause });
      }
      const result = `${what} after \`migrate\``;
      if (migrated === undefined) throw sdkError(CODE, `${result} is undefined; return the converted value`);
      checkJson(migrated, result, CODE);
      return (await this.#parse(migrated, result)).value;
    }
    try {
      return await this.#read(key, value, isNewer ? from : undefined);
    } catch (cause) {
      if (!(cause instanceof MeshError)) throw cause;
      const hint = "give the actor a new `version`, and the table a `migrate` that converts the row";
      throw sdkError(CODE, cause.message, { hint });
    }
  }

  async #read(key: RowKey, stored: unknown, newerVersion: string | undefined): Promise<unknown> {
    const { value, origin } = await this.#parse(stored, this.#what(key));
    if (newerVersion === undefined) return value;
    const newer = { version: newerVersion, origin };
    this.#newerByKey.set(JSON.stringify(key), newer);
    if (typeof value === "object" && value !== null) this.#newerByValue.set(markOf(value) ?? value, newer);
    return value;
  }

  /** A state stores a drawn default with its next turn, but a read does not write a row. */
  async #parse(stored: unknown, what: string): ReturnType<TableDefinition["read"]> {
    const read = await this.#table.read(stored, what);
    if (!read.drawn) return read;
    const fix = "give it a constant default, or set it in the table's `migrate`";
    throw sdkError(CODE, `${what} has no ${read.drawn}, and each read would draw another one; ${fix}`);
  }

  #json(put: Put): Promise<unknown> {
    // Only JSON has a copy.
    if (!put.isJson) this.#checkSame(put);
    const value = put.isJson ? JSON.parse(put.fingerprint) : put.given;
    put.json ??= this.#table.write(value, put.given, this.#what(put.key), put.newer?.origin);
    return put.json;
  }

  /** A read-only method cannot mean to store a change, so it may make one. */
  #handOut(key: RowKey, value: unknown): unknown {
    if (!this.#host.isReadonly && typeof value === "object") this.#hold(key, value);
    return value;
  }

  #hold(key: RowKey, given: unknown): Held {
    const held = { key, given, ...this.#snapshot(key, given), step: ++this.#steps };
    if (typeof given === "object") this.#held.set(given, held);
    return held;
  }

  #snapshot(key: RowKey, value: unknown): Pick<Held, "fingerprint" | "isJson"> {
    if (isJson(value)) return { fingerprint: JSON.stringify(value), isJson: true };
    return { fingerprint: this.#table.fingerprint(value, this.#what(key)), isJson: false };
  }

  #checkSame({ key, given, fingerprint }: Held): void {
    if (this.#snapshot(key, given).fingerprint === fingerprint) return;
    const fix = "put it after the change, or change a copy";
    throw sdkError(CODE, `the value of ${this.#what(key)} was changed in place, which stores nothing; ${fix}`);
  }

  #write(write: Write): void {
    const id = JSON.stringify(write.key);
    if (!this.#writes.has(id)) checkRoom(this.#writes.size, CHANGES_MAX, "changes");
    this.#writes.set(id, write);
  }

  #key(key: unknown, verb: string): RowKey {
    this.#host.checkOpen(`ctx.tables.${this.#name}.${verb}`);
    return checkedKey(this.#table.key, key, `a key of the table '${this.#name}'`);
  }

  #what(key: RowKey): string {
    return `the row ${JSON.stringify(key).slice(0, 80).toWellFormed()} of the table '${this.#name}' of ${this.#host.path}`;
  }
}
