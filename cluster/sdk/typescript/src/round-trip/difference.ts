// Compares a value with what was read back from its JSON.

import { DEPTH_MAX, isPlainList, isPlainObject, type Path, type Values } from "../values.ts";

export interface Difference {
  path: Path;
  given: unknown;
  back: unknown;
}

/** Whether `back` may stand for `given`. */
export type Allowance = (given: unknown, back: unknown) => boolean;

/** The first part that differs in its class or its data. A field that is `undefined` counts as absent, and -0 as 0. */
export function difference(given: unknown, back: unknown, allows?: Allowance, depth = 0): Difference | undefined {
  if (given === back || Object.is(given, back) || allows?.(given, back)) return undefined;
  const parts = depth <= DEPTH_MAX && partsOf(given, back);
  if (!parts) return { path: [], given, back };
  const [one, other] = parts as [Values, Values];
  const keys = Array.isArray(one) ? one.keys() : new Set([...Object.keys(one), ...Object.keys(other)]);
  for (const key of keys) {
    const found = difference(own(one, key), own(other, key), allows, depth + 1);
    if (found) return { ...found, path: [key, ...found.path] };
  }
  return undefined;
}

/** A field such as `constructor` must not come from the prototype. */
export const own = (owner: object, key: string | number): unknown =>
  Object.hasOwn(owner, key) ? (owner as Values)[key] : undefined;

/** What is left to compare of two values, or false if they differ as wholes. */
export function partsOf(one: unknown, other: unknown): [object, object] | false {
  if (typeof one !== "object" || typeof other !== "object" || !one || !other) return false;
  if (isPlainObject(one) && isPlainObject(other)) return [one, other];
  if (Array.isArray(one) && Array.isArray(other) && one.length !== other.length) return false;
  if (isPlainList(one) && isPlainList(other)) return [one, other];
  if (one.constructor?.name !== other.constructor?.name) return false;
  if ("equals" in one && typeof one.equals === "function") return one.equals(other) ? [{}, {}] : false;
  if (one instanceof Uint8Array && other instanceof Uint8Array) {
    return one.length === other.length && one.every((byte, index) => byte === other[index]) && [{}, {}];
  }
  return !difference(hiddenData(one), hiddenData(other)) && [dataOf(one), dataOf(other)];
}

/** The fields of an instance. The order of a map or a set does not count. */
function dataOf(instance: object): Values {
  if (!(instance instanceof Map || instance instanceof Set)) return { ...instance };
  const name = (item: unknown) => {
    const key = instance instanceof Map ? (item as unknown[])[0] : item;
    return Object(key) === key ? "" : String(key);
  };
  const entries = [...instance].sort((one, other) => Number(name(one) > name(other)) - Number(name(one) < name(other)));
  return { ...instance, entries };
}

/** What an instance without fields tells of its private data: its text, its JSON and its simple getters. */
function hiddenData(instance: object): unknown[] {
  if (Object.keys(instance).length > 0 && !(instance instanceof Date)) return [];
  const members = Object.values(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(instance) ?? {}));
  const got = members.map(({ get }) => get?.call(instance)).filter((each) => Object(each) !== each);
  return [instance.toString?.(), (instance as Partial<Date>).toJSON?.(), ...got];
}
