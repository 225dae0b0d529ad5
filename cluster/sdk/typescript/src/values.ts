// What passes between callers and agents is JSON. A value that JSON would change is refused.

import { currentRun } from "./client/keys.ts";
import { type ErrorCode, type MeshError, sdkError } from "./errors.ts";

export type Values = Record<string, unknown>;
/** The keys that lead to a part of a value. */
export type Path = (string | number)[];

export const DEPTH_MAX = 200;
const FIXES = new Map([
  ["Date", "send date.toISOString()"],
  ["Map", "send Object.fromEntries(map), or [...map]"],
  ["Set", "send [...set]"],
  ["URL", "send url.href"],
  ["Response", "send await response.json(), or its text"],
]);

export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  const prototype = Object.getPrototypeOf(value);
  if (prototype === Object.prototype || prototype === null) return true;
  // This admits the objects of another realm, as in a frame or a test runner.
  return Object.getPrototypeOf(prototype) === null && prototype.constructor?.name === "Object";
}

/** Whether it is a list without a class or fields of its own, unlike the rows of a query with their `count`. */
export const isPlainList = (value: unknown): value is unknown[] =>
  Array.isArray(value) &&
  (value.constructor === Array || value.constructor?.name === "Array") &&
  Object.values(value).length <= value.length;

/** Whether every language reads the number's JSON as the same number. From 1e21 on, it is written as a float. */
export function isExactNumber(value: number): boolean {
  const size = Math.abs(value);
  return size <= Number.MAX_SAFE_INTEGER || (size >= 1e21 && size < Infinity);
}

/** The error for a part of a value that cannot be sent. `path` leads to that part. */
export function refusal(part: unknown, path: readonly (string | number)[], what: string, code: ErrorCode): MeshError {
  const [problem, fix] = path.length > DEPTH_MAX ? ["a cycle, or too many levels", "send a tree"] : problemOf(part);
  const place = path.length === 0 || path.length > DEPTH_MAX ? "" : ` at /${path.join("/").slice(0, 200)}`;
  return sdkError(code, `${what} ${path.length === 0 ? "is" : "has"} ${problem}${place}; ${fix}`);
}

function problemOf(value: unknown): [problem: string, fix: string] {
  if (value === undefined) return ["undefined", "use null"];
  if (typeof value === "bigint") return ["a BigInt", "send it as a string"];
  if (typeof value === "string")
    return ["half of a surrogate pair", "cut text between characters, or use toWellFormed()"];
  if (typeof value === "number") {
    return Number.isFinite(value) ? ["an integer beyond 2^53", "send it as a string"] : [String(value), "use null"];
  }
  if (typeof value !== "object") return [`a ${typeof value}`, "send only data"];
  if (value instanceof Promise) return ["a promise", "await it"];
  if (value instanceof Error) return ["an error", "throw it, or send its message"];
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return ["bytes", "send them as base64, or as a file"];
  if (Array.isArray(value))
    return ["a list with a class or fields of its own", "send [...list], and its fields beside it"];
  const name = value?.constructor?.name || "unnamed class";
  return [`an instance of ${name}`, FIXES.get(name) ?? "send a plain object with its fields"];
}

/**
 * Throws unless JSON keeps the value. `what` names it in the error, as in "the input for 'refund'".
 * A property that is `undefined` counts as absent, and so does the whole value.
 */
export function checkJson(value: unknown, what: string, code: ErrorCode = "invalid_input"): void {
  const path: Path = [];
  const visit = (part: unknown): void => {
    if (part === null || typeof part === "boolean") return;
    if (typeof part === "string" ? part.isWellFormed() : typeof part === "number" && isExactNumber(part)) return;
    const isList = Array.isArray(part);
    if (path.length > DEPTH_MAX || !(isList || isPlainObject(part))) throw refusal(part, path, what, code);
    if (isList) {
      // A journal may have a call with the items of such a list, and its replay must send them again.
      if (!isPlainList(part) && !currentRun.find?.()?.isReplayable) throw refusal(part, path, what, code);
      for (let index = 0; index < part.length; index++) enter(index, part[index]);
      return;
    }
    for (const key of Object.keys(part)) {
      visit(key);
      const item = part[key];
      if (item !== undefined) enter(key, item);
    }
  };
  const enter = (key: string | number, item: unknown): void => {
    path.push(key);
    visit(item);
    path.pop();
  };
  if (value !== undefined) visit(value);
}

/** The JSON text of a value that passes `checkJson`. `undefined` is `null`. */
export function encode(value: unknown, what: string, code: ErrorCode = "invalid_input"): string {
  checkJson(value, what, code);
  return JSON.stringify(value ?? null);
}

const sorted = (_: string, part: unknown) =>
  isPlainObject(part) ? Object.fromEntries(Object.entries(part).sort(([a], [b]) => (a < b ? -1 : 1))) : part;
/** JSON text that is equal for equal values. */
export const canonical = (value: unknown): string => JSON.stringify(value, sorted);

/** Parses JSON without rounding: an integer beyond 2^53 becomes a BigInt, which `exact` refuses. */
export function decode(text: string): unknown {
  if (!/(?:^|[\s:,[-])\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_, value, context?: { source?: string }) => {
    if (typeof value !== "number" || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value;
    const source = context?.source ?? String(value);
    return /^-?\d+$/.test(source) ? BigInt(source) : value;
  });
}

/** Returns a part of what `decode` has read, unless it has an integer that a number cannot hold. */
export function exact<T>(value: T, what: string, code: ErrorCode = "invalid_output"): T {
  if (typeof value === "bigint") {
    throw sdkError(code, `${what} has the integer ${value}, which is beyond 2^53; send it as a string`);
  }
  if (typeof value === "object" && value !== null) for (const item of Object.values(value)) exact(item, what, code);
  return value;
}

/** A deep copy of JSON data. For small values, `structuredClone` takes several times as long. */
export function copyJson<T>(value: T): T {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return Array.from(value, copyJson) as T;
  const copy: Values = {};
  for (const key of Object.keys(value)) {
    // An assignment to this key would set the prototype.
    if (key === "__proto__") return structuredClone(value);
    copy[key] = copyJson((value as Values)[key]);
  }
  return copy as T;
}

/** The result of `action`, or `otherwise` if it throws. */
export function attempt<T>(action: () => T, otherwise: T): T {
  try {
    return action();
  } catch {
    return otherwise;
  }
}

export const isJson = (value: unknown): boolean => attempt(() => checkJson(value, "") === undefined, false);
