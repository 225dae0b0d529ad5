// The stored keys that this code's schema hides, at any depth. Other code has written them, so they must survive a turn.

import { sdkError } from "../errors.ts";
import { difference, own } from "../round-trip/difference.ts";
import { mapValues } from "../round-trip/forms.ts";
import type { Written } from "../round-trip/write.ts";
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
/** For instances, which are not spread, and for frozen objects. */
const instanceOrigins = new WeakMap<object, Origin>();

const isObject = (value: unknown): value is Values => typeof value === "object" && value !== null;

/** Compares stored JSON with the JSON of what the schema has made of it. Undefined if the schema hides nothing. */
export function originOf(stored: unknown, known: unknown): Origin | undefined {
  if (!isObject(stored)) return undefined;
  const parts: Origin["parts"] = new Map();
  let unknown: Values = {};
  if (Array.isArray(stored) && Array.isArray(known) && stored.length === known.length) {
    const items = stored.map((item, index) => originOf(item, known[index]));
    if (!items.some(Boolean)) return undefined;
    for (const [index, item] of items.entries()) {
      parts.set(index, item ?? { stored: stored[index], known: known[index], unknown, parts: new Map() });
    }
  } else if (isPlainObject(stored) && isPlainObject(known)) {
    const hidden = Object.keys(stored).filter((key) => own(known, key) === undefined);
    if (hidden.length > 0) unknown = Object.fromEntries(hidden.map((key) => [key, stored[key]]));
    for (const key of Object.keys(known)) {
      const part = originOf(own(stored, key), known[key]);
      if (part) parts.set(key, part);
    }
  }
  return parts.size > 0 || Object.keys(unknown).length > 0 ? { stored, known, unknown, parts } : undefined;
}

/** Ties the objects of a turn's state to their origins, so that their unknown keys follow wherever they move. */
export function mark(value: unknown, origin: Origin, isItem = false): void {
  if (!isObject(value)) return;
  if (isItem || Object.keys(origin.unknown).length > 0) {
    if (!isPlainObject(value) || !Reflect.set(value, ORIGIN, origin)) instanceOrigins.set(value, origin);
  }
  const parts = partsOf(value, origin.known);
  for (const [key, part] of origin.parts) mark(own(parts, key), part, typeof key === "number");
}

export const markOf = (value: unknown): Origin | undefined =>
  isObject(value) ? (Reflect.get(value, ORIGIN) ?? instanceOrigins.get(value)) : undefined;

/** The parts of a value, by the keys that they have in its JSON. */
function partsOf(value: unknown, json: unknown): object {
  if (value instanceof Map && !Array.isArray(json)) return Object.fromEntries(value);
  return value instanceof Map || value instanceof Set ? [...value] : Object(value);
}

/**
 * The JSON of a state with the unknown keys that `keeps` admits. They belong to their object and to its copies. A new
 * object in its place may be the same thing rebuilt, or another thing, so that turn is refused.
 */
export function restore(written: Written, state: unknown, root: Origin, keeps: (key: string) => boolean, what: string) {
  const found = new Set<Origin>();
  const replaced = new Map<Origin, Path>();
  const visit = (part: unknown, value: unknown, ofPlace: Origin | undefined, path: Path): unknown => {
    if (!isObject(part)) return part;
    // A codec may keep a part where it cannot be marked.
    const isHidden =
      !isObject(value) && ofPlace && !(difference(ofPlace.known, part) && difference(ofPlace.stored, part));
    const origin = isHidden ? ofPlace : markOf(value);
    if (origin) found.add(origin);
    else if (ofPlace && Object.keys(ofPlace.unknown).length > 0) replaced.set(ofPlace, path);
    const [parts, former] = [written.orders?.get(value) ?? partsOf(value, part), (origin ?? ofPlace)?.parts];
    if (Array.isArray(part)) {
      const marks = part.map((_, index) => markOf(own(parts, index)));
      const isShown = (index: number) => isObject(own(parts, index));
      for (const [item, index] of replacedItems([...(former?.values() ?? [])], marks, isShown))
        replaced.set(item, [...path, index]);
      return part.map((item, index) =>
        visit(item, own(parts, index), isShown(index) ? undefined : former?.get(index), [...path, index]),
      );
    }
    const fields = mapValues(part, (field, key) => visit(field, own(parts, key), former?.get(key), [...path, key]));
    const kept = Object.entries(origin?.unknown ?? {}).filter(([key]) => own(part, key) === undefined && keeps(key));
    return { ...fields, ...Object.fromEntries(kept) };
  };
  const whole = visit(written.json, state, root, []);
  const lost = (origin: Origin): string[] =>
    found.has(origin) ? [] : [...Object.keys(origin.unknown), ...[...origin.parts.values()].flatMap(lost)];
  for (const [origin, path] of replaced) {
    if (lost(origin).length === 0) continue;
    const problem = `replaces the object at /${path.join("/")}, which has keys that this code does not know`;
    const fix = "change it in place or with { ...old }, or remove it in an earlier turn, or drop the keys in `migrate`";
    throw sdkError("invalid_state", `${what} ${problem}: ${[...new Set(lost(origin))].join(", ")}; ${fix}`);
  }
  return whole;
}

/** The former items of a list that have a new object in their place, which is after the nearest item that has stayed. */
function replacedItems(former: Origin[], marks: (Origin | undefined)[], isObjectAt: (index: number) => boolean) {
  const [stayed, added] = [new Set(marks), new Map<Origin | undefined, number>()];
  let place: Origin | undefined;
  for (const [index, origin] of marks.entries()) {
    if (origin) place = origin;
    else if (isObjectAt(index) && !added.has(place)) added.set(place, index);
  }
  place = undefined;
  return former.flatMap((item): [Origin, number][] => {
    if (stayed.has(item)) place = item;
    return stayed.has(item) || !added.has(place) ? [] : [[item, added.get(place) as number]];
  });
}
