// Checks the arguments of callers whose types nobody has checked, as under Node's type stripping.

import { isPlainObject } from "../values.ts";

const YEAR_MS = 365 * 86_400_000;

/** `names` are separated by spaces. */
export function checkOptions(options: object, names: string, what: string): void {
  if (!isPlainObject(options)) throw new TypeError(`the options of ${what} are an object, not ${shown(options)}`);
  for (const name in options) {
    if (!` ${names} `.includes(` ${name} `)) {
      throw new TypeError(`${what} has no option '${name}'; it has ${names.replaceAll(" ", ", ")}`);
    }
  }
}

export function text(value: string, what: string): string {
  if (typeof value === "string" && value !== "" && value.isWellFormed()) return value;
  throw new TypeError(`${what} is a text that is not empty, not ${shown(value)}`);
}

export function count<T extends number | undefined>(value: T, what: string, least = 1): T {
  if (value === undefined || (Number.isInteger(value) && value >= least && value < 2 ** 31)) return value;
  throw new RangeError(`${what} is a whole number of at least ${least}, not ${shown(value)}`);
}

/** Rounds up to whole milliseconds. */
export function duration<T extends number | undefined>(value: T, what: string, least = 1): T {
  if (value === undefined) return value;
  if (typeof value === "number" && value >= 0 && Math.ceil(value) >= least && value <= YEAR_MS)
    return Math.ceil(value) as T;
  throw new RangeError(`${what} is a number of milliseconds from ${least} up to 365 days, not ${shown(value)}`);
}

/** Like `duration`, for the time that is left until something. A replay may compute it after that has passed. */
export function timeLeft<T extends number | undefined>(value: T, what: string, least = 1): T {
  return duration((typeof value === "number" && value < least ? least : value) as T, what, least);
}

function shown(value: unknown): string {
  if (typeof value === "string") return JSON.stringify(value.slice(0, 80));
  return Object(value) === value ? `a value of the type ${typeof value}` : String(value);
}

/** The filter of a search. JSON would drop a key whose value is undefined, and the search would find too much. */
export function filterOf(filter: unknown): Record<string, unknown[]> | undefined {
  if (filter === undefined) return undefined;
  if (!isPlainObject(filter)) throw new TypeError('filter is an object, such as { customer: "acme" }');
  const isValue = (each: unknown) => typeof each === "string" || typeof each === "boolean" || Number.isInteger(each);
  const entries = Object.entries(filter).map(([key, given]) => {
    const values = [given].flat();
    if (values.every(isValue)) return [key, values] as const;
    throw new TypeError(`the filter's '${key}' is a string, an integer, a boolean or a list of them`);
  });
  return entries.length > 0 ? Object.fromEntries(entries) : undefined;
}
