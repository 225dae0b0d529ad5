// A nested JSON Schema shows a method the keys that it does not list. Newer code may have stored them.

import { sdkError } from "../errors.ts";
import { isPlainObject, type Path } from "../values.ts";
import { applicable, below, type Keywords, lists } from "../worker/json-schema.ts";

interface Place {
  object: object;
  path: string;
  /** One of its keys, unless the schema lists them all, or has `additionalProperties`. */
  unlisted: string | undefined;
}

/**
 * Returns a check of the state that a method leaves, or undefined if there is no such key. It refuses a turn that has
 * replaced an object and so lost them. Keeping them would be wrong too, since they may describe only the old object.
 */
export function guardUnlisted(schema: Keywords, state: unknown, what: string): ((left: unknown) => void) | undefined {
  const before = placesIn(state, schema);
  const holders = before.filter(({ unlisted }) => unlisted !== undefined);
  if (holders.length === 0) return undefined;
  return (left) => {
    const after = placesIn(left, schema);
    const [old, kept] = [objectsOf(before), objectsOf(after)];
    const added = after.filter(({ object }) => !old.has(object));
    // This code copies such keys, or writes them itself.
    if (added.some(({ unlisted }) => unlisted !== undefined)) return;
    const replaced = new Set(added.map(({ path }) => path));
    const lost = holders.find(({ object, path }) => replaced.has(path) && !kept.has(object));
    if (!lost) return;
    const fix = "change its object in place, or give that object's schema `additionalProperties: true`";
    throw sdkError("invalid_state", `${what} would lose the unlisted key at ${lost.path}/${lost.unlisted}; ${fix}`);
  };
}

const objectsOf = (places: Place[]) => new Set(places.map(({ object }) => object));

function placesIn(state: unknown, root: Keywords): Place[] {
  const places: Place[] = [];
  const visit = (value: unknown, outer: Keywords[], path: Path): void => {
    const schemas = Object(value) === value ? outer.flatMap((each) => applicable(each, value, root)) : [];
    if (schemas.length === 0) return;
    if (Array.isArray(value)) {
      for (const [index, item] of value.entries()) visit(item, below(schemas, index), [...path, index]);
    } else if (isPlainObject(value)) {
      const isRecord = schemas.some((each) => each.properties) && !schemas.some((each) => each.additionalProperties);
      const unlisted = Object.keys(value).find((key) => isRecord && !schemas.some((each) => lists(each, key)));
      places.push({ object: value, path: `/${path.join("/")}`, unlisted });
      for (const [key, field] of Object.entries(value)) visit(field, below(schemas, key), [...path, key]);
    }
  };
  visit(state, [root], []);
  return places;
}
