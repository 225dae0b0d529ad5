// What a step returns or throws, as JSON for the journal. Only this SDK reads it back, so it keeps more types than JSON.

import { Buffer } from "node:buffer";
import { fromWire, MeshError, type WireError } from "../errors.ts";
import { attempt, DEPTH_MAX, isExactNumber, isPlainObject, type Path, refusal } from "../values.ts";
import type { ErrorClass } from "./definition.ts";
import { lostClassOf, noteLostClasses, recordedClassesOf } from "./error-classes.ts";
import { clipped } from "./frames.ts";

const TEXT_MAX = 16_000;
const BUILT_IN = [MeshError, TypeError, RangeError, SyntaxError, ReferenceError, URIError, AggregateError, Error];
// Errors of HTTP clients carry their request.
const SECRET = /token$|secret|password|authorization|cookie|api_?key|^(headers|config|request|options)$/i;

interface ErrorRecord {
  classes: string[];
  name: string;
  message: string;
  stack: string;
  fields: unknown;
}

/** Plain data stays as it is. Anything else becomes `{"$js": TYPE, "value": ...}`, or is refused. */
export function pack(value: unknown, what: string, path: Path = []): unknown {
  const tagged = (type: string, content?: unknown) => ({ $js: type, value: content });
  const inner = (item: unknown, key: string | number) => pack(item, what, [...path, key]);
  if (value === null || typeof value === "boolean") return value;
  if (value === undefined) return tagged("undefined");
  if (typeof value === "bigint") return tagged("BigInt", String(value));
  if (typeof value === "string") return value.isWellFormed() ? value : tagged("String", JSON.stringify(value));
  if (typeof value === "number") {
    return Object.is(value, -0) ? tagged("Number", "-0") : isExactNumber(value) ? value : tagged("Number", `${value}`);
  }
  if (path.length * 3 > DEPTH_MAX) throw refusal(value, Array(DEPTH_MAX + 1), what, "invalid_output");
  if (Array.isArray(value)) {
    // Such as the rows of a query with their `count`, or a match with its `groups`.
    const isPlain = value.constructor?.name === "Array" && /^\d*$/.test(Object.keys(value).at(-1) ?? "");
    if (isPlain) return Array.from(value, inner);
  }
  if (isPlainObject(value)) {
    const entries = Object.entries(value).map(([key, item]) => [key, inner(item, key)] as const);
    const isAmbiguous = entries.some(([key]) => key === "$js" || !key.isWellFormed());
    return isAmbiguous
      ? tagged(
          "Object",
          entries.map(([key, item]) => [inner(key, key), item]),
        )
      : Object.fromEntries(entries);
  }
  if (value instanceof Error) return tagged("Error", packError(value, path));
  switch (value.constructor) {
    case Date:
      return tagged("Date", (value as Date).toJSON());
    case URL:
      return tagged("URL", (value as URL).href);
    case Map:
    case Set:
      return tagged(value.constructor.name, Array.from(value as Iterable<unknown>, inner));
    case Uint8Array:
    case Buffer:
      return tagged(value.constructor.name, Buffer.from(value as Uint8Array).toString("base64"));
  }
  throw refusal(value, path, what, "invalid_output");
}

/** The fields of an error, or of a plain object in it, without secrets and without what is no data, such as a socket. */
function packFields(owner: object, names: string[], path: Path, seen: Set<unknown>): Record<string, unknown> {
  const fields: [string, unknown][] = [];
  // A chain of causes may be a cycle.
  for (const name of path.length > 8 ? [] : names) {
    if (SECRET.test(name) || name === "$js" || !name.isWellFormed()) continue;
    try {
      const [value, below] = [Reflect.get(owner, name), [...path, name]];
      if (seen.has(value)) continue;
      const field = isPlainObject(value)
        ? packFields(value, Object.keys(value), below, seen.add(value))
        : pack(value, "", below);
      seen.delete(value);
      if (JSON.stringify(field).length <= 4 * TEXT_MAX) fields.push([name, field]);
    } catch {
      // It is left out.
    }
  }
  return Object.fromEntries(fields);
}

function packError(error: Error, path: Path): ErrorRecord {
  const names = Object.getOwnPropertyNames(error).filter((name) => name !== "message" && name !== "stack");
  const fields = packFields(error, names, path, new Set([error]));
  const [message, stack] = [clipped(String(error.message), TEXT_MAX), clipped(String(error.stack), TEXT_MAX / 4)];
  return { classes: recordedClassesOf(error), name: clipped(String(error.name), 128), message, stack, fields };
}

export function unpack(record: unknown, classes: readonly ErrorClass[]): unknown {
  if (typeof record !== "object" || record === null) return record;
  const inner = (item: unknown) => unpack(item, classes);
  if (Array.isArray(record)) return record.map(inner);
  const { $js: type, value } = record as { $js?: string; value: string & [unknown, unknown][] & ErrorRecord };
  const pairs = () => inner(value) as [string, unknown][];
  switch (type) {
    case "undefined":
      return undefined;
    case "BigInt":
      return BigInt(value);
    case "String":
      return JSON.parse(value);
    case "Number":
      return Number(value);
    case "Date":
      return new Date(value ?? Number.NaN);
    case "URL":
      return new URL(value);
    case "Map":
      return new Map(pairs());
    case "Set":
      return new Set(pairs());
    case "Object":
      return Object.fromEntries(pairs());
    case "Buffer":
      return Buffer.from(value, "base64");
    case "Uint8Array":
      return new Uint8Array(Buffer.from(value, "base64"));
    case "Error":
      return unpackError(value, classes);
  }
  return Object.fromEntries(Object.entries(record).map(([key, item]) => [key, inner(item)]));
}

/** An instance of the nearest class that is known. Its constructor does not run. */
function unpackError(record: ErrorRecord, classes: readonly ErrorClass[]): Error {
  const known: ErrorClass[] = [...classes, ...BUILT_IN, DOMException];
  const kind = record.classes.flatMap((name) => known.filter((each) => each.name === name))[0] ?? Error;
  const error: Error =
    kind === DOMException
      ? new DOMException(record.message, record.name)
      : Reflect.construct(Error, [record.message], kind);
  const define = (name: string, value: unknown, enumerable: boolean) =>
    Object.defineProperty(error, name, { value, enumerable, writable: true, configurable: true });
  for (const [name, value] of Object.entries(record.fields as object)) {
    define(name, unpack(value, classes), name !== "cause" && name !== "errors");
  }
  if (error.name !== record.name) define("name", record.name, false);
  if (kind.name !== record.classes[0]) noteLostClasses(error, record.classes);
  return define("stack", record.stack, false);
}

/** The protocol's `error` for anything that was thrown. It can always be sent. */
export function describeError(error: unknown): WireError {
  if (!(error instanceof Error)) {
    const shown = Object(error) === error ? JSON.stringify(attempt(() => pack(error, ""), "an object")) : String(error);
    return { code: "handler_error", message: clipped(shown, TEXT_MAX) };
  }
  const type = lostClassOf(error) ?? error.constructor.name;
  const details = { type, traceback: clipped(String(error.stack), TEXT_MAX) };
  const message = clipped(String(error.message), TEXT_MAX);
  if (error instanceof MeshError) {
    // A child's failure keeps the type and the stack of its origin.
    const own = attempt(() => JSON.parse(JSON.stringify(error.details).replace(/\\ud[89a-f]../g, "?")), {});
    const hint = error.hint && clipped(String(error.hint), 1000);
    return { code: clipped(String(error.code), 128), message, hint, details: { ...details, ...own } };
  }
  // `fetch` says only "fetch failed", and has the reason in its cause.
  const inner: (Error & { code?: unknown }) | undefined = error.cause instanceof Error ? error.cause : undefined;
  const cause = clipped(String(inner?.message || inner?.code || ""), 1000);
  const whole = message.includes(cause) ? message : `${message} (${cause})`;
  return { code: "handler_error", message: `${error.name === "Error" ? type : error.name}: ${whole}`, details };
}

/** Like `describeError`, with what `rebuildError` needs. */
export function recordError(error: unknown): WireError {
  const described = describeError(error);
  const thrown = attempt(() => pack(error, ""), undefined) ?? pack(new Error(described.message), "");
  return { ...described, details: { ...described.details, thrown: JSON.stringify(thrown) } };
}

export function rebuildError(error: WireError, classes: readonly ErrorClass[]): unknown {
  const thrown = error.details?.thrown;
  return typeof thrown === "string" ? unpack(JSON.parse(thrown), classes) : fromWire(error);
}
