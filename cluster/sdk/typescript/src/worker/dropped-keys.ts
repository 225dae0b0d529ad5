// Finds a field that a library's schema drops without having looked at it.

import { isPlainObject, type Path } from "../values.ts";
import { applicable, below, type Keywords, lists } from "./json-schema.ts";

/**
 * The first field of `given` that `parsed` lacks, and that `validate` does not read: a transform may rename or drop
 * what it has read. With `listedIn`, only a field counts that this JSON Schema lists for the value, as in a union whose
 * smaller member comes first.
 */
export function droppedKey(
  given: unknown,
  parsed: unknown,
  validate: (value: unknown) => unknown,
  listedIn?: Keywords,
): Path | undefined {
  const unread = new Set<Path>();
  // A copy in which each missing field notes that it is read.
  const watched = (part: unknown, result: unknown, outer: Keywords[], path: Path): unknown => {
    if (part === result || typeof part !== "object") return part;
    const schemas = listedIn ? outer.flatMap((each) => applicable(each, part, listedIn)) : [];
    if (Array.isArray(part) && Array.isArray(result) && part.length === result.length) {
      return part.map((item, index) => watched(item, result[index], below(schemas, index), [...path, index]));
    }
    if (!isPlainObject(part) || !isPlainObject(result)) return part;
    const copy = {};
    for (const [key, field] of Object.entries(part)) {
      const [place, isKept] = [[...path, key], Object.hasOwn(result, key)];
      const value = isKept ? watched(field, result[key], below(schemas, key), place) : field;
      if (!isKept && field !== undefined && (!listedIn || schemas.some((each) => lists(each, key)))) unread.add(place);
      const get = () => {
        unread.delete(place);
        return value;
      };
      Object.defineProperty(copy, key, { get, set() {}, enumerable: true, configurable: true });
    }
    return copy;
  };
  if (!lacksKey(given, parsed)) return undefined;
  const copy = watched(given, parsed, listedIn ? [listedIn] : [], []);
  if (unread.size > 0) Promise.resolve(validate(copy)).catch(() => {});
  return [...unread][0];
}

/** A quick test for the usual case, in which nothing is missing. */
function lacksKey(given: unknown, parsed: unknown): boolean {
  if (given === parsed || typeof given !== "object") return false;
  if (Array.isArray(given)) return Array.isArray(parsed) && given.some((item, index) => lacksKey(item, parsed[index]));
  if (!isPlainObject(given) || !isPlainObject(parsed)) return false;
  return Object.keys(given).some((key) => !Object.hasOwn(parsed, key) || lacksKey(given[key], parsed[key]));
}
