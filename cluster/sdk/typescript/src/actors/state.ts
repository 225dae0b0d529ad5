// An actor's stored keys, and the typed state that a turn makes of them.

import { Buffer } from "node:buffer";
import { MeshError, sdkError } from "../errors.ts";
import { difference } from "../round-trip/difference.ts";
import { completed, type Form, mapValues } from "../round-trip/forms.ts";
import { type Written, write } from "../round-trip/write.ts";
import { checkJson, encode, exact, isJson, isPlainList, isPlainObject, type Values } from "../values.ts";
import { Encoded, type Link } from "../worker/frames.ts";
import { violations } from "../worker/json-schema.ts";
import type { ActorDefinition } from "./definition.ts";
import { checkSize } from "./limits.ts";
import { missedRename } from "./renames.ts";
import { RESERVED, type StateSchema } from "./state-schema.ts";
import { mark, type Origin, originOf, restore } from "./unknown-keys.ts";
import { guardUnlisted } from "./unlisted-keys.ts";

/** The JSON of each field. Texts are small, quick to compare, and safe from a method that fails halfway. */
type Texts = ReadonlyMap<string, string>;
/** Other code may have stored a value that JavaScript cannot write, such as an integer beyond 2^53. */
type Entry = string | { readonly foreign: unknown };
type Entries = ReadonlyMap<string, Entry>;

/** What the schema makes of a set of stored keys. */
interface View {
  /** The stored keys with their defaults. */
  readonly entries: Entries;
  /** The state that a method gets, as JSON. */
  readonly shown: Texts;
  /** Whether that state is JSON itself. Otherwise each turn reads it anew. */
  readonly isPlain: boolean;
  /** What the schema hides inside the fields. */
  readonly origin: Origin | undefined;
}

/** The fields of an `answer` frame. */
interface StateChanges {
  set?: Encoded;
  delete?: string[];
  /** The version is new, and `migrate` has changed no key. */
  converted?: false;
}

/** A turn's own copy of the state. */
export interface Draft {
  state: Values;
  differsFrom(state: unknown): Promise<boolean>;
  /** Stores the state that the method has left. Throws unless the next turn would read an equal one. */
  commit(state: unknown): Promise<StateChanges>;
  /** Stores only what `migrate` has returned, and the defaults that a later turn might draw differently. */
  commitRead(): Promise<StateChanges>;
}

const VERSION = "$version";
const CODE = "invalid_state";
const NONE: Texts = new Map();
const LARGE_FIELD_BYTES = 256 << 10;

/** The fields of each type of actor whose size has been reported. */
const largeFields = new WeakMap<ActorDefinition, Set<string>>();

function isEqual(one: Entries, other: Entries): boolean {
  return one.size === other.size && [...one].every(([key, entry]) => entry === other.get(key));
}

export class StoredState {
  readonly #definition: ActorDefinition;
  readonly #schema: StateSchema;
  readonly #path: string;
  readonly #what: string;
  readonly #newerVersions: readonly unknown[];
  readonly #link: Pick<Link, "log"> | undefined;
  /** Without the reserved keys. */
  #stored: Entries = NONE;
  #version: unknown;
  /** That of the stored keys, if it is known. */
  #view: View | undefined;
  /** Whether the state may still show keys that it was loaded with, and that its JSON Schema does not list. */
  #hasUnlisted = false;

  constructor(definition: ActorDefinition, path: string, newerVersions: readonly string[], link?: Pick<Link, "log">) {
    this.#link = link;
    [this.#definition, this.#schema, this.#newerVersions] = [definition, definition.state, newerVersions];
    [this.#path, this.#what] = [path, `the state of ${path}`];
  }

  /** The version that has stored the state, if it is newer than this code. */
  get newerVersion(): string | undefined {
    return this.#newerVersions.includes(this.#version) ? String(this.#version) : undefined;
  }

  load(stored: Values): void {
    const fields = Object.entries(stored).filter(([key]) => !RESERVED.includes(key));
    this.#stored = new Map(fields.map(([key, value]) => [key, entryOf(value)]));
    [this.#version, this.#view] = [stored[VERSION], undefined];
    this.#hasUnlisted = !this.#schema.converts;
  }

  async open(): Promise<Draft> {
    const own = this.#definition.version;
    const isEmpty = this.#stored.size === 0 && this.#version === undefined;
    const isOlder = own !== undefined && this.#version !== own && this.newerVersion === undefined;
    const version = isOlder ? own : this.#version;
    const base = isOlder && !isEmpty ? await this.#migrated() : this.#stored;
    const isMigrated = base !== this.#stored;
    const isUnconverted = isOlder && !isEmpty && isEqual(base, this.#stored);
    const marking = (changes: StateChanges): StateChanges =>
      isUnconverted ? { ...changes, converted: false } : changes;
    const view = this.#view ?? (await this.#viewOfStored(base, isMigrated));
    if (isMigrated) await this.#checkRenames(base);
    else if (!isEmpty) this.#view = view;
    const copy = () => (view.isPlain ? valuesOf(view.shown) : this.#read(view.entries).then(unshared));
    const state = marked(view.isPlain ? valuesOf(view.shown) : await copy(), view);
    const checkUnlisted = this.#hasUnlisted ? guardUnlisted(this.#schema.json, state, this.#what) : undefined;
    this.#hasUnlisted = checkUnlisted !== undefined;
    const differsFrom = async (left: unknown) => {
      if (view.isPlain && isSame(this.#textsOf(left), view.shown)) return false;
      return difference(await copy(), left) !== undefined;
    };
    const isUnborn = async () => isEmpty && (await this.#schema.isConstant(await copy(), this.#what));
    const commit = async (left: unknown) => {
      if (isEmpty && !(await differsFrom(left)) && (await isUnborn())) return {};
      const next = await this.#write(left, view);
      checkUnlisted?.(left);
      return marking(this.#store(next, version));
    };
    const commitRead = async () => {
      const hasDrawn = this.#schema.converts && view.entries !== base && !(await isUnborn());
      if (hasDrawn) return marking(this.#store(await this.#write(marked(await copy(), view), view), version, true));
      return isMigrated ? this.#store(view, version, true, base) : {};
    };
    return { state, differsFrom, commit, commitRead };
  }

  async #migrated(): Promise<Entries> {
    const { migrate } = this.#definition;
    if (!migrate) return this.#stored;
    const result = await migrate(exact(valuesOf(this.#stored), this.#what, CODE), this.#version?.toString());
    const what = `${this.#what} after \`migrate\``;
    checkJson(checkFields(result, what), what, CODE);
    return textsOf(result);
  }

  async #checkRenames(migrated: Entries): Promise<void> {
    const problem = await missedRename(this.#schema, valuesOf(migrated));
    if (!problem) return;
    const source = `what \`migrate\` has returned for the version ${this.#version}`;
    throw sdkError(CODE, `${source} has ${problem}; move the value to its field, or remove the key in \`migrate\``);
  }

  #read(entries: Entries, former = entries): Promise<Values> {
    // A value that JavaScript cannot hold matters only in a field that this code has.
    const readable = (all: Entries) => () => {
      const values = valuesOf(all);
      for (const [key, entry] of all) {
        if (typeof entry === "string") continue;
        if (this.#schema.has(key)) exact(entry.foreign, this.#what, CODE);
        else delete values[key];
      }
      return values;
    };
    return this.#schema.read(readable(entries), this.#what, readable(former));
  }

  async #viewOfStored(entries: Entries, isMigrated: boolean): Promise<View> {
    try {
      const state = checkFields(await this.#read(entries), this.#what);
      const [isPlain, known] = [isJson(state), this.#formOf(state)];
      const shown = textsOf(isPlain ? state : known, entries);
      const stored = fieldsOf(entries, known);
      const filled = [...textsOf(completed(stored, known) as Values)].filter(
        ([key, text]) => text !== entries.get(key),
      );
      const whole = filled.length > 0 ? new Map([...entries, ...filled]) : entries;
      const view = { entries: whole, shown, isPlain, origin: originOf(stored, known) };
      // Each turn reads such a state from its JSON, which must then give these very defaults.
      return isPlain || whole === entries ? view : await this.#write(marked(unshared(state), view), view);
    } catch (cause) {
      if (!(cause instanceof MeshError)) throw cause;
      let [source, fix] = ["the stored data", "give the actor a new `version` with a `migrate` that converts it"];
      if (isMigrated) {
        [source, fix] = ["what `migrate` made of the stored data", "correct `migrate`"];
      } else if (this.newerVersion !== undefined) {
        [source, fix] = [`the data that the newer version ${this.#version} has stored`, "deploy that version again"];
      }
      const repair = `repair the data with \`meshnode state set ${this.#path} KEY JSON\``;
      const message = `${source} does not fit the schema: ${cause.message}; ${fix}, or ${repair}`;
      throw sdkError(CODE, message, { details: cause.details });
    }
  }

  /** The JSON that the schema's best form gives for a state that the schema has read. */
  #formOf(state: Values): Values {
    const json = (this.#schema.forms.at(-1) as Form)(state);
    checkJson(json, this.#what, CODE);
    return json as Values;
  }

  /** Undefined unless the state is JSON. */
  #textsOf(state: unknown): Texts | undefined {
    return isPlainObject(state) && isJson(state) ? textsOf(state) : undefined;
  }

  /** The view after a turn that has left this state. */
  async #write(left: unknown, view: View): Promise<View> {
    const state = checkFields(left, this.#what);
    this.#schema.checkNames(Object.keys(state), this.#what, CODE);
    const texts = view.isPlain && !view.origin ? this.#textsOf(state) : undefined;
    if (!texts) return await this.#writeSlowly(state, view);
    // Most states are JSON that the schema reads as it is, and equal texts prove that.
    const entries = new Map(view.entries);
    for (const key of view.shown.keys()) if (!texts.has(key)) entries.delete(key);
    for (const [key, text] of texts) if (text !== view.shown.get(key)) entries.set(key, text);
    if (isSame(entries, this.#stored) && isSame(texts, view.shown)) return view;
    const isReadBack = this.#schema.isSettled(state)
      ? violations(this.#schema.json, state).length === 0
      : isSame(this.#textsOf(await this.#read(entries, view.entries).catch(() => {})), texts);
    return isReadBack ? { ...view, entries, shown: texts } : await this.#writeSlowly(state, view);
  }

  async #writeSlowly(state: Values, view: View): Promise<View> {
    const read = (json: unknown) => this.#read(textsOf(json as Values), view.entries);
    // A field that has not changed keeps its JSON, since a transform may have no way back.
    const keepingStored = (form: Form) => (value: unknown) =>
      mapValues(form(value) as Values, (field, key) => {
        const [entry, seen] = [view.entries.get(key), view.isPlain ? (value as Values)[key] : field];
        const isUnchanged = entry !== undefined && isJson(seen) && JSON.stringify(seen) === view.shown.get(key);
        return isUnchanged ? copyOf(entry) : field;
      });
    const forms = this.#schema.forms.map(keepingStored);
    const written = await write(state, forms, read, this.#what, CODE);
    const entries = await this.#withUnknownKeys(written, state, view);
    const isPlain = isJson(written.back);
    const back = written.back as Values;
    const known = isPlain && !view.origin ? back : this.#formOf(back);
    const origin = view.origin && originOf(fieldsOf(entries, known), known);
    return { entries, shown: textsOf(isPlain ? back : known, entries), isPlain, origin };
  }

  /** Adds the keys that the schema has hidden. A key that changes what it reads is a field's former name, and goes. */
  async #withUnknownKeys(written: Written, state: Values, view: View): Promise<Entries> {
    const { json, back } = written;
    const outer = [...view.entries].filter(([key]) => !view.shown.has(key) && (json as Values)[key] === undefined);
    if (outer.length === 0 && !view.origin) return textsOf(json as Values);
    const entriesWith = (keeps: (key: string) => boolean): Entries => {
      const whole = view.origin ? restore(written, state, view.origin, keeps, this.#what) : json;
      return new Map([...textsOf(whole as Values), ...outer.filter(([key]) => keeps(key))]);
    };
    const isRead = async (entries: Entries) => !!difference(back, await this.#read(entries, view.entries));
    const names = new Set<string>();
    const all = entriesWith((key) => !!names.add(key));
    if (!(await isRead(all))) return all;
    const kept = new Set<string>();
    for (const name of names) if (!(await isRead(entriesWith((key) => key === name || kept.has(key))))) kept.add(name);
    return entriesWith((key) => kept.has(key));
  }

  /** The node takes changes from a read only if they name the version. */
  #store(view: View, version: unknown, isRead = false, next = view.entries): StateChanges {
    const members: string[] = [];
    for (const [key, entry] of next) {
      if (entry === this.#stored.get(key)) continue;
      checkSize(key, `a key of ${this.#what}`, 1024);
      if (typeof entry === "string" && entry.length * 3 > LARGE_FIELD_BYTES) this.#reportSize(key, entry);
      members.push(`${JSON.stringify(key)}:${entry}`);
    }
    const deleted = [...this.#stored.keys()].filter((key) => !next.has(key));
    if (version !== this.#version || (isRead && members.length + deleted.length > 0)) {
      if (version === undefined) deleted.push(VERSION);
      else members.push(`"${VERSION}":${JSON.stringify(version)}`);
    }
    const changes: StateChanges = {};
    if (members.length > 0) changes.set = new Encoded(`{${members.join(",")}}`);
    if (deleted.length > 0) changes.delete = deleted;
    // A state without keys is that of a new actor, whose defaults each turn draws again.
    const isEmpty = next.size === 0 && version === undefined;
    [this.#stored, this.#version, this.#view] = [next, version, isEmpty ? undefined : view];
    return changes;
  }

  #reportSize(field: string, text: string): void {
    const reported = largeFields.get(this.#definition) ?? new Set();
    if (reported.has(field) || Buffer.byteLength(text) <= LARGE_FIELD_BYTES) return;
    largeFields.set(this.#definition, reported.add(field));
    const cost = "each change writes all of it, and a turn has at most 1 MiB";
    const fix = "keep what grows in `tables`, one row for each item";
    this.#link?.log(`the field '${field}' of ${this.#what} has more than 256 KiB; ${cost}, so ${fix}`);
  }
}

function marked(state: Values, { origin }: View): Values {
  if (origin) mark(state, origin);
  return state;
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

/** A library may give every actor the same object, as with a fallback. */
function unshared<T>(value: T): T {
  if (isPlainList(value)) return value.map(unshared) as T;
  return isPlainObject(value) ? (mapValues(value, unshared) as T) : value;
}

function valuesOf(entries: Entries): Values {
  // An assignment is quicker, but would take this key for the prototype.
  if (entries.has("__proto__")) return Object.fromEntries([...entries].map(([key, entry]) => [key, copyOf(entry)]));
  const values: Values = {};
  for (const [key, entry] of entries) values[key] = copyOf(entry);
  return values;
}

/** The stored values of the fields that a state has. */
const fieldsOf = (entries: Entries, state: Values): Values =>
  valuesOf(new Map([...entries].filter(([key]) => Object.hasOwn(state, key))));

/** The texts of fields that are JSON. One that equals a text in `known` shares its memory. */
function textsOf(fields: Values, known: Entries = NONE): Texts {
  const texts = new Map<string, string>();
  for (const key of Object.keys(fields)) {
    const text = JSON.stringify(fields[key]);
    if (text !== undefined) texts.set(key, known.get(key) === text ? (known.get(key) as string) : text);
  }
  return texts;
}

function isSame(one: Entries | undefined, other: Entries): boolean {
  for (const [key, entry] of one ?? []) if (other.get(key) !== entry) return false;
  return one?.size === other.size;
}

function checkFields(state: unknown, what: string): Values {
  if (!isPlainObject(state)) throw sdkError(CODE, `${what} must be a plain object`);
  const reserved = RESERVED.find((key) => key in state);
  if (reserved) throw sdkError(CODE, `${what} has the key '${reserved}', which is reserved`);
  return state;
}
