// An actor's stored keys, and the typed state that a turn makes of them.

import { MeshError, sdkError } from "../errors.ts";
import { checkJson, exact, isPlainObject } from "../values.ts";
import type { ActorDefinition } from "./definition.ts";
import { checkSize } from "./limits.ts";

type Values = Record<string, unknown>;

/** The fields of an `answer` frame. */
export interface StateChanges {
  set: Values;
  delete: string[];
}

/** A turn's own copy of the state. */
export interface Draft {
  state: Values;
  /** Throws if the state that the method has left is not valid. */
  changes(state: unknown): Promise<StateChanges>;
}

const VERSION = "$version";
/** The types of actors that have warned of a change after a rollback. */
const warned = new WeakSet<ActorDefinition>();

export class StoredState {
  readonly #definition: ActorDefinition;
  readonly #path: string;
  readonly #what: string;
  readonly #log: (line: string) => void;
  readonly #newerVersions: readonly unknown[];
  #stored = new Map<string, unknown>();

  constructor(
    definition: ActorDefinition,
    path: string,
    newerVersions: readonly string[],
    log: (line: string) => void,
  ) {
    [this.#path, this.#log] = [path, log];
    [this.#definition, this.#what, this.#newerVersions] = [definition, `the state of ${path}`, newerVersions];
  }

  load(stored: Values): void {
    this.#stored = new Map(Object.entries(stored));
  }

  commit(changes: StateChanges): void {
    const from = this.#stored.get(VERSION);
    const hasChanged = Object.keys(changes.set).length + changes.delete.length > 0;
    if (hasChanged && this.#newerVersions.includes(from) && !warned.has(this.#definition)) {
      warned.add(this.#definition);
      this.#log(
        `${this.#definition.path} has changed a state that its newer version ${from} has stored; \`migrate\` will not ` +
          "run again, so that version sees the change only if it reads the same fields",
      );
    }
    for (const [key, value] of Object.entries(changes.set)) this.#stored.set(key, value);
    for (const key of changes.delete) this.#stored.delete(key);
  }

  async open(): Promise<Draft> {
    const [{ state: schema, version }, what] = [this.#definition, this.#what];
    const from = this.#stored.get(VERSION);
    const isOlder = version !== undefined && from !== version && !this.#newerVersions.includes(from);
    const stored = Object.fromEntries([...this.#stored].filter(([key]) => key !== VERSION));
    const base = isOlder && this.#stored.size > 0 ? await this.#migrated(stored, from) : stored;
    // A library may give every actor the same object as a default.
    const state = copyOf(await this.#parse(base, base !== stored), what);
    const before = new Map(Object.entries(state).map(([key, value]) => [key, JSON.stringify(value)]));
    const initial = this.#stored.size === 0 ? JSON.stringify(state) : undefined;
    const changes = async (left: unknown) => {
      const fields = copyOf(left, what);
      await schema.parse(structuredClone(fields), what, "invalid_state");
      if (JSON.stringify(fields) === initial) return { set: {}, delete: [] };
      const next = new Map(Object.entries(fields));
      // Other code may have stored keys that this does not know. So an unchanged field is written only to add defaults.
      for (const [key, value] of Object.entries(base)) {
        const isUnchanged = JSON.stringify(next.get(key)) === before.get(key);
        if (!schema.has(key) || (isUnchanged && !includes(next.get(key), value))) next.set(key, value);
      }
      if (isOlder || from !== undefined) next.set(VERSION, isOlder ? version : from);
      return this.#changesTo(next);
    };
    return { state, changes };
  }

  async #parse(values: Values, isMigrated: boolean): Promise<Values> {
    try {
      return await this.#definition.state.parseStored(values, this.#what);
    } catch (cause) {
      if (!(cause instanceof MeshError) || this.#stored.size === 0) throw cause;
      const [source, fix] = isMigrated
        ? ["what `migrate` made of the stored data", "correct `migrate`"]
        : ["the stored data", "give the actor a new `version` with a `migrate` that converts it"];
      const repair = `repair the data with \`meshnode state set ${this.#path} KEY JSON\``;
      const message = `${source} does not fit the schema: ${cause.message}; ${fix}, or ${repair}`;
      throw sdkError("invalid_state", message, { details: cause.details });
    }
  }

  async #migrated(stored: Values, from: unknown): Promise<Values> {
    const { migrate } = this.#definition;
    if (!migrate) return stored;
    const result = await migrate(structuredClone(exact(stored, this.#what, "invalid_state")), from?.toString());
    return copyOf(result, `${this.#what} after \`migrate\``);
  }

  #changesTo(next: Map<string, unknown>): StateChanges {
    const differs = (one: unknown, other: unknown) => one !== other && JSON.stringify(one) !== JSON.stringify(other);
    const set = [...next].filter(([key, value]) => differs(value, this.#stored.get(key)));
    for (const [key] of set) checkSize(key, `a key of ${this.#what}`, 1024);
    return { set: Object.fromEntries(set), delete: [...this.#stored.keys()].filter((key) => !next.has(key)) };
  }
}

/** Whether this JSON data differs from the old only by further keys. */
function includes(value: unknown, old: unknown): boolean {
  if (Array.isArray(value) && Array.isArray(old)) {
    return value.length === old.length && old.every((each, index) => includes(value[index], each));
  }
  if (!isPlainObject(value) || !isPlainObject(old)) return value === old;
  return Object.entries(old).every(([key, each]) => Object.hasOwn(value, key) && includes(value[key], each));
}

/** Throws unless the state can be stored. */
function copyOf(state: unknown, what: string): Values {
  if (!isPlainObject(state)) throw sdkError("invalid_state", `${what} must be a plain object`);
  if (VERSION in state) throw sdkError("invalid_state", `${what} has the key '${VERSION}', which is reserved`);
  checkJson(state, what, "invalid_state");
  return JSON.parse(JSON.stringify(state));
}
