// The key-value store.

import { MeshError, sdkError } from "../errors.ts";
import { checkOptions } from "../worker/options.ts";
import { contentOf } from "./bytes.ts";
import { Deadline, type WaitOptions } from "./deadline.ts";
import { idempotencyKey, recorded } from "./keys.ts";
import { bytesOf, hasWildcard, type Row, type Store, textOf } from "./store.ts";
import { segment } from "./transport.ts";

export interface KVEntry {
  key: string;
  value: Uint8Array;
  revision: number;
  operation: "PUT" | "DELETE";
}

export interface WriteOptions extends WaitOptions {
  /** The write fails with `conflict` unless the key has this revision. */
  revision?: number;
}

/** It has no `size` if it was deleted. */
type EntryRow = Row & { key: string; revision: number; size?: number };

const WAITING = "signal timeoutMs";
/** A watch remembers so many deleted keys, in case an older change of one arrives late. */
const DELETIONS_MAX = 1000;

/**
 * Values of up to 1 MiB, shared by the whole mesh: `mesh.kv`. Reading a missing key fails with `not_found`.
 *
 * In a pattern, `*` matches one dotted token and a final `>` the rest. One without them that ends in `.` or `/` is a prefix.
 *
 * @example
 * await mesh.kv.put("plan.42.status", "open");
 * await mesh.kv.update("visits", (count) => String(Number(count) + 1));
 */
export class KVStore {
  readonly #store: Store;

  /** @internal */
  constructor(store: Store) {
    this.#store = store;
  }

  async get(key: string, options: WaitOptions = {}): Promise<string> {
    return textOf((await this.entry(key, options)).value);
  }

  /** The value as bytes, with its revision. */
  async entry(key: string, options: WaitOptions = {}): Promise<KVEntry> {
    checkOptions(options, WAITING, "a read");
    const deadline = new Deadline(`the read of '${key}'`, options);
    return await this.#store.transport.request({ path: pathOf(key) }, deadline, async (response) => {
      const revision = Number(response.headers.get("Meshnode-Revision"));
      return { key, value: new Uint8Array(await response.arrayBuffer()), revision, operation: "PUT" };
    });
  }

  /** Returns the new revision. Anything but text and bytes is stored as JSON. */
  async put(key: string, value: unknown, options: WriteOptions = {}): Promise<number> {
    return JSON.parse(await this.#write(key, bytesOf(value, `the value of '${key}'`), options)).revision;
  }

  /** Like `put`, but fails with `kv_key_exists` if the key exists. */
  async create(key: string, value: unknown, options: WaitOptions = {}): Promise<number> {
    return await this.put(key, value, { ...options, revision: 0 }).catch((error) => {
      if (error?.code !== "conflict") throw error;
      throw sdkError("kv_key_exists", `the key '${key}' already exists`, { details: { key } });
    });
  }

  async delete(key: string, options: WriteOptions = {}): Promise<void> {
    await this.#write(key, undefined, options);
  }

  /** Replaces a value by what `change` returns, and starts over if another writer came in between. */
  async update(key: string, change: (value: string) => unknown, options: WaitOptions = {}): Promise<number> {
    const deadline = new Deadline(`the update of '${key}'`, options);
    for (let conflicts = 0; ; conflicts++) {
      // With the same value, a replay asks for the same write.
      const { value, revision } = await recorded("kv.read", { path: key }, () => this.entry(key, options), false);
      const changed = await change(textOf(value));
      if (changed === undefined) throw new TypeError("the function of kv.update returns the new value");
      try {
        return await this.put(key, changed, { ...options, revision });
      } catch (error) {
        if (!(error instanceof MeshError && error.code === "conflict")) throw error;
        deadline.cause = error;
      }
      await deadline.sleep(Math.random() * Math.min(10 * 2 ** conflicts, 1000));
      deadline.check();
    }
  }

  /** The entries that match a pattern, ordered by key. `timeoutMs` applies to each page. */
  async list(pattern = ">", options: WaitOptions = {}): Promise<KVEntry[]> {
    checkOptions(options, WAITING, "kv.list");
    const entries: KVEntry[] = [];
    for (let from: string | null = ""; from !== null; ) {
      const path: string = `/v1/kv?${selectionOf(pattern)}&limit=1000&from=${encodeURIComponent(from)}`;
      const deadline = new Deadline("the list of keys", options);
      const page = await this.#store.transport.json<{ entries: EntryRow[]; next: string | null }>({ path }, deadline);
      for (const row of page.entries) {
        const entry = await this.#load(row, options);
        if (entry) entries.push(entry);
      }
      from = page.next;
    }
    return entries;
  }

  /** The current values of a key or pattern, and then each new one. */
  async *watch(pattern: string, options: { signal?: AbortSignal } = {}): AsyncGenerator<string> {
    for await (const entry of this.changes(pattern, options)) if (entry.operation === "PUT") yield textOf(entry.value);
  }

  /** Like `watch`, with keys, revisions and deletions. After a lost connection, it yields only the latest state of a key. */
  async *changes(pattern = ">", options: { signal?: AbortSignal } = {}): AsyncGenerator<KVEntry> {
    checkOptions(options, "signal", "a watch");
    const [present, deleted] = [new Map<string, number>(), new Map<string, number>()];
    let snapshot: Map<string, EntryRow> | undefined;
    for await (const event of this.#store.listen<EntryRow>(
      `/v1/kv?watch=true&${selectionOf(pattern)}`,
      options.signal,
    )) {
      let rows: EntryRow[] = [];
      if (event.name === "start") {
        snapshot = new Map();
      } else if (event.name === "ready" && snapshot) {
        for (const [key, revision] of present) if (!snapshot.has(key)) rows.push({ key, revision: revision + 1 });
        rows = rows.concat([...snapshot.values()].sort((one, other) => one.revision - other.revision));
        snapshot = undefined;
      } else if (snapshot) {
        snapshot.set(event.key, event);
      } else {
        rows = [event];
      }
      for (const row of rows) {
        const { key, revision } = row;
        if (revision <= (present.get(key) ?? deleted.get(key) ?? 0)) continue;
        if (row.size === undefined) {
          if (deleted.set(key, revision).size > DELETIONS_MAX) deleted.delete(deleted.keys().next().value ?? "");
          if (present.delete(key)) yield { key, value: new Uint8Array(), revision, operation: "DELETE" };
          continue;
        }
        const entry = await this.#load(row, options);
        present.set(key, entry?.revision ?? revision);
        if (entry) yield entry;
      }
    }
  }

  /** A large value is read now, and may be newer than its row, or gone. */
  async #load(row: EntryRow, options: WaitOptions): Promise<KVEntry | undefined> {
    const value = contentOf(row);
    if (value) return { key: row.key, value, revision: row.revision, operation: "PUT" };
    return await this.entry(row.key, options).catch((error) => {
      if (error?.code !== "not_found") throw error;
      return undefined;
    });
  }

  #write(key: string, body: Uint8Array | undefined, options: WriteOptions): Promise<string> {
    checkOptions(options, `${WAITING} revision`, "a write");
    const began = performance.now();
    const headers = {
      "Idempotency-Key": idempotencyKey(undefined),
      // Each try reads it anew.
      get "Meshnode-Age-Ms"() {
        return String(Math.floor(performance.now() - began) + 1);
      },
    };
    const path = pathOf(key) + (options.revision === undefined ? "" : `?revision=${options.revision}`);
    return this.#store.write(
      body ? "kv.put" : "kv.delete",
      `the write of '${key}'`,
      { method: body ? "PUT" : "DELETE", path, body, headers },
      options,
    );
  }
}

const pathOf = (key: string) => `/v1/kv/${segment(key, "a key")}`;

function selectionOf(pattern: string): string {
  const isPrefix = pattern === "" || (/[./]$/.test(pattern) && !hasWildcard(pattern));
  return `${isPrefix ? "prefix" : "match"}=${encodeURIComponent(pattern)}`;
}
