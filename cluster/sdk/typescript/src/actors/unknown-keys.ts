// The stored keys that this code's schema hides, at any depth. Other code has written them, so they must survive a turn.

import { sdkError } from "../errors.ts";
import { difference, own } from "../round-trip/difference.ts";
import { mapValues } from "../round-trip/forms.ts";
import { isPlainObject, type Path, type Values } from "../values.ts";

/** What one part of a state had when the turn began. */
export interface Origin {
  readonly stored: unknown;
  /** Its JSON as this code sees it. */
  readonly known: unknown;
  /** Its own unknown keys. */
  readonly unknown: Values;
  /** Those of its fields that have some, or all its items. */
  readonly parts: Map<string | number, Origin>;
}

/** It leads from an object of a turn to its origin. Unlike the object's identity, it survives `{ ...item }`. */
const ORIGIN = Symbol("origin");
/** For instances, which are not spread. */
const instanceOrigins = new WeakMap<object, Origin>();

const isObject = (value: unknown): value is Values => typeof value === "object" && value !== null;
const hasUnknown = ({ unknown, parts }: Origin) => parts.size > 0 || Object.keys(unknown).length > 0;

/** Compares stored JSON with the JSON of what the schema has made of it. Undefined if the schema hides nothing. */
export function originOf(stored: unknown, known: unknown): Origin | undefined {
  const parts: Origin["parts"] = new Map();
  let unknown: Values = {};
  if (Array.isArray(stored) && Array.isArray(known) && stored.length === known.length) {
    const items = stored.map((item, index) => originOf(item, known[index]));
    if (!items.some(Boolean)) return undefined;
    for (const [index, item] of items.entries()) {
      parts.set(index, item ?? { stored: stored[index], known: known[index], unknown, parts: new Map() });
    }
  } else if (isPlainObject(stored) && isPlainObject(known)) {
    unknown = Object.fromEntries(Object.entries(stored).filter(([key]) => own(known, key) === undefined));
    for (const key of Object.keys(known)) {
      const part = originOf(own(stored, key), known[key]);
      if (part) parts.set(key, part);
    }
  }
  const origin = { stored, known, unknown, parts };
  return hasUnknown(origin) ? origin : undefined;
}

/** Ties the objects of a turn's state to their origins, so that their unknown keys follow wherever they move. */
export function mark(value: unknown, origin: Origin, isItem = false): void {
  if (!isObject(value)) return;
  if (isItem || Object.keys(origin.unknown).length > 0) {
    if (isPlainObject(value)) Reflect.set(value, ORIGIN, origin);
    else instanceOrigins.set(value, origin);
  }
  const parts = partsOf(value, origin.known);
  for (const [key, part] of origin.parts) mark(own(parts, key), part, typeof key === "number");
}

const markOf = (value: unknown): Origin | undefined =>
  isObject(value) ? (Reflect.get(value, ORIGIN) ?? instanceOrigins.get(value)) : undefined;

/** The parts of a value, by the keys that they have in its JSON. */
function partsOf(value: unknown, json: unknown): object {
  if (value instanceof Map && !Array.isArray(json)) return Object.fromEntries(value);
  return value instanceof Map || value instanceof Set ? [...value] : Object(value);
}

/**
 * The JSON of a state with the unknown keys that `keeps` admits. A field that was replaced gets those of its place.
 * Throws if an item with unknown keys may have been rebuilt, and not removed.
 */
export function restore(json: unknown, state: unknown, root: Origin, keeps: (key: string) => boolean, what: string) {
  const found = new Set<Origin>();
  const doubts = new Map<Origin, Path>();
  const visit = (part: unknown, value: unknown, ofPlace: Origin | undefined, path: Path): unknown => {
    const origin = markOf(value) ?? ofPlace;
    if (origin) found.add(origin);
    const parts = isObject(part) ? partsOf(value, part) : {};
    if (isPlainObject(part)) {
      const fields = mapValues(part, (field, key) =>
        visit(field, own(parts, key), origin?.parts.get(key), [...path, key]),
      );
      const kept = Object.entries(origin?.unknown ?? {}).filter(([key]) => own(part, key) === undefined && keeps(key));
      return { ...fields, ...Object.fromEntries(kept) };
    }
    if (!Array.isArray(part)) return part;
    const former = [...(origin?.parts.values() ?? [])];
    const marks = part.map((_, index) => markOf(own(parts, index)));
    const left = new Set(former);
    for (const each of marks) left.delete(each as Origin);
    const origins = marks.map((marked, index) => marked ?? takeEqual(left, part[index]));
    const isRebuilt = !marks.some(Boolean) && part.length > 0 && !origins.every(Boolean);
    for (const [index, item] of former.entries()) {
      const isReplaced = isObject(part[index]) && !origins[index];
      if (hasUnknown(item) && (isRebuilt || isReplaced)) doubts.set(item, [...path, index]);
    }
    return part.map((item, index) => visit(item, own(parts, index), origins[index], [...path, index]));
  };
  const whole = visit(json, state, root, []);
  for (const [item, path] of doubts) {
    if (found.has(item)) continue;
    const problem = `would lose keys that other code has stored in the item at /${path.join("/")}`;
    throw sdkError("invalid_state", `${what} ${problem}; change the item in place, or copy it with { ...item }`);
  }
  return whole;
}

function takeEqual(origins: Set<Origin>, json: unknown): Origin | undefined {
  for (const origin of origins) {
    // A field that has not changed still has its stored JSON.
    if (difference(origin.known, json) && difference(origin.stored, json)) continue;
    origins.delete(origin);
    return origin;
  }
  return undefined;
}
