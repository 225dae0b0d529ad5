// An actor's stored keys, and the typed state that a turn makes of them.

import { MeshError, sdkError } from "../errors.ts";
import { checkJson, encode, exact, isPlainObject } from "../values.ts";
import { Encoded, type Link } from "../worker/frames.ts";
import type { ActorDefinition } from "./definition.ts";
import { checkSize } from "./limits.ts";

type Values = Record<string, unknown>;

/** The JSON of each field. Texts are small, quick to compare, and safe from a method that fails halfway. */
type Texts = ReadonlyMap<string, string>;
/** Other code may have stored a value that JavaScript cannot write, such as an integer beyond 2^53. */
type Entry = string | { readonly foreign: unknown };
type Entries = ReadonlyMap<string, Entry>;

/** The fields of an `answer` frame. */
interface StateChanges {
  set?: Encoded;
  delete?: string[];
}

/** A turn's own copy of the state. */
export interface Draft {
  state: Values;
  differsFrom(state: unknown): boolean;
  /** Stores the state that the method has left. Throws if it is not valid. */
  commit(state: unknown): Promise<StateChanges>;
  /** Stores only what `migrate` has returned, if it was called. */
  commitMigration(): StateChanges;
}

const VERSION = "$version";
const NONE: Texts = new Map();
/** The types of actors that have warned of a change after a rollback. */
const warned = new WeakSet<ActorDefinition>();

export class StoredState {
  readonly #definition: ActorDefinition;
  readonly #path: string;
  readonly #what: string;
  readonly #link: Pick<Link, "log">;
  readonly #newerVersions: readonly unknown[];
  /** Without the version. */
  #stored: Entries = NONE;
  #version: unknown;
  /** What the schema makes of the stored keys, if that is known. */
  #parsed: Texts | undefined;

  constructor(definition: ActorDefinition, path: string, newerVersions: readonly string[], link: Pick<Link, "log">) {
    [this.#path, this.#link] = [path, link];
    [this.#definition, this.#what, this.#newerVersions] = [definition, `the state of ${path}`, newerVersions];
  }

  load({ [VERSION]: version, ...stored }: Values): void {
    this.#stored = new Map(Object.entries(stored).map(([key, value]) => [key, entryOf(value)]));
    [this.#version, this.#parsed] = [version, undefined];
  }

  async open(): Promise<Draft> {
    const [{ state: schema, version: own }, what] = [this.#definition, this.#what];
    const isEmpty = this.#stored.size === 0 && this.#version === undefined;
    const isOlder = own !== undefined && this.#version !== own && !this.#newerVersions.includes(this.#version);
    const version = isOlder ? own : this.#version;
    const base = isOlder && !isEmpty ? await this.#migrated() : this.#stored;
    const isMigrated = base !== this.#stored;
    const before = this.#parsed ?? (await (isEmpty ? this.#parse(base) : this.#parseStored(base, isMigrated)));
    if (!isEmpty && !isMigrated) this.#parsed = before;
    const differsFrom = (state: unknown) => {
      try {
        return !isSame(textsOf(state, what), before);
      } catch {
        return true;
      }
    };
    const commit = async (state: unknown) => {
      const after = textsOf(state, what);
      schema.checkNames([...after.keys()], what, "invalid_state");
      if (isEmpty && isSame(after, before)) return {};
      const next = new Map<string, Entry>(after);
      // Other code may have stored keys that this does not know. So an unchanged field is written only to add defaults.
      for (const [key, entry] of base) {
        const text = after.get(key);
        if (text === entry) continue;
        const isUnchanged = text === before.get(key);
        if (!schema.has(key) || (isUnchanged && !includes(text && JSON.parse(text), copyOf(entry))))
          next.set(key, entry);
      }
      // The check of the new state is also the next turn's parse of it.
      return this.#store(next, version, isSame(next, base) ? before : await this.#parse(next));
    };
    const commitMigration = () => (isMigrated ? this.#store(base, version, before) : {});
    return { state: valuesOf(before), differsFrom, commit, commitMigration };
  }

  /** The result is text, since a library may give every actor the same object as a default. */
  async #parse(entries: Entries): Promise<Texts> {
    const schema = this.#definition.state;
    const state = await schema.parseStored(valuesOf(entries), this.#what);
    const texts = textsOf(state, this.#what, schema.converts ? NONE : entries);
    // Equal texts share their memory.
    for (const [key, entry] of entries) if (texts.get(key) === entry) texts.set(key, entry);
    return texts;
  }

  async #parseStored(entries: Entries, isMigrated: boolean): Promise<Texts> {
    try {
      return await this.#parse(entries);
    } catch (cause) {
      if (!(cause instanceof MeshError)) throw cause;
      let [source, fix] = ["the stored data", "give the actor a new `version` with a `migrate` that converts it"];
      if (isMigrated) {
        [source, fix] = ["what `migrate` made of the stored data", "correct `migrate`"];
      } else if (this.#newerVersions.includes(this.#version)) {
        [source, fix] = [`the data that the newer version ${this.#version} has stored`, "deploy that version again"];
      }
      const repair = `repair the data with \`meshnode state set ${this.#path} KEY JSON\``;
      const message = `${source} does not fit the schema: ${cause.message}; ${fix}, or ${repair}`;
      throw sdkError("invalid_state", message, { details: cause.details });
    }
  }

  async #migrated(): Promise<Entries> {
    const { migrate } = this.#definition;
    if (!migrate) return this.#stored;
    const result = await migrate(exact(valuesOf(this.#stored), this.#what, "invalid_state"), this.#version?.toString());
    return textsOf(result, `${this.#what} after \`migrate\``);
  }

  #store(next: Entries, version: unknown, parsed: Texts): StateChanges {
    const members: string[] = [];
    for (const [key, entry] of next) {
      if (entry === this.#stored.get(key)) continue;
      checkSize(key, `a key of ${this.#what}`, 1024);
      members.push(`${JSON.stringify(key)}:${entry}`);
    }
    if (version !== this.#version) members.push(`"${VERSION}":${JSON.stringify(version)}`);
    const deleted = [...this.#stored.keys()].filter((key) => !next.has(key));
    const changes: StateChanges = {};
    if (members.length > 0) changes.set = new Encoded(`{${members.join(",")}}`);
    if (deleted.length > 0) changes.delete = deleted;
    if (changes.set || changes.delete) this.#warnOfRollback();
    // A state without keys is that of a new actor, whose defaults each turn draws again.
    const isEmpty = next.size === 0 && version === undefined;
    [this.#stored, this.#version, this.#parsed] = [next, version, isEmpty ? undefined : parsed];
    return changes;
  }

  #warnOfRollback(): void {
    if (!this.#newerVersions.includes(this.#version) || warned.has(this.#definition)) return;
    warned.add(this.#definition);
    this.#link.log(
      `${this.#definition.path} has changed a state that its newer version ${this.#version} has stored; \`migrate\` ` +
        "will not run again, so that version sees the change only if it reads the same fields",
    );
  }
}

function entryOf(value: unknown): Entry {
  try {
    return encode(value, "it");
  } catch {
    return { foreign: value };
  }
}

const copyOf = (entry: Entry): unknown =>
  typeof entry === "string" ? JSON.parse(entry) : structuredClone(entry.foreign);

const valuesOf = (entries: Entries): Values =>
  Object.fromEntries([...entries].map(([key, entry]) => [key, copyOf(entry)]));

function isSame(one: Entries, other: Entries): boolean {
  for (const [key, entry] of one) if (other.get(key) !== entry) return false;
  return one.size === other.size;
}

/** Whether this JSON data differs from the old only by further keys. */
function includes(value: unknown, old: unknown): boolean {
  if (Array.isArray(value) && Array.isArray(old)) {
    return value.length === old.length && old.every((each, index) => includes(value[index], each));
  }
  if (!isPlainObject(value) || !isPlainObject(old)) return value === old;
  return Object.entries(old).every(([key, each]) => Object.hasOwn(value, key) && includes(value[key], each));
}

/** Throws unless the state can be stored. A field that has a text in `known` is not checked and encoded again. */
function textsOf(state: unknown, what: string, known: Entries = NONE): Map<string, string> {
  if (!isPlainObject(state)) throw sdkError("invalid_state", `${what} must be a plain object`);
  if (VERSION in state) throw sdkError("invalid_state", `${what} has the key '${VERSION}', which is reserved`);
  const texts = new Map<string, string>();
  for (const [key, value] of Object.entries(state)) {
    const text = known.get(key);
    if (typeof text !== "string") checkJson({ [key]: value }, what, "invalid_state");
    if (value !== undefined) texts.set(key, typeof text === "string" ? text : JSON.stringify(value));
  }
  return texts;
}
