// Finds a renamed field whose value `migrate` has left under the former key.

import { changes } from "../round-trip/conversions.ts";
import { isPlainObject, type Path, type Values } from "../values.ts";
import { applicable, below, type Keywords } from "../worker/json-schema.ts";
import type { StateSchema } from "./state-schema.ts";

interface Suspect {
  holders: Values[];
  key: string;
  problem: string;
}

/** Describes a stored key that the schema does not read, beside a field that has no stored value. */
export async function missedRename(schema: StateSchema, stored: Values): Promise<string | undefined> {
  const read = () => schema.read(() => structuredClone(stored), "");
  for (const { holders, key, problem } of suspectsIn(stored, schema.json)) {
    if (!schema.converts) return problem;
    // A library may read a key that it does not list. Another value then changes more than the drawn defaults.
    const values = holders.map((each) => each[key]);
    const before = await read();
    for (const each of holders) each[key] = [[{ $invalid: null }]];
    const after = await read().catch(() => undefined);
    for (const [index, each] of holders.entries()) each[key] = values[index];
    const drawn = changes(before, await read());
    if (after && changes(before, after).length <= drawn.length) return problem;
  }
  return undefined;
}

/** All items of a list count as one place. */
function suspectsIn(stored: Values, root: Keywords): Iterable<Suspect> {
  const suspects = new Map<string, Suspect>();
  const visit = (value: unknown, outer: Keywords[], path: Path): void => {
    const schemas = Object(value) === value ? outer.flatMap((each) => applicable(each, value, root)) : [];
    if (schemas.length === 0) return;
    if (Array.isArray(value)) {
      for (const [index, item] of value.entries()) visit(item, below(schemas, index), [...path, index]);
    } else if (isPlainObject(value)) {
      const at = (key: string) => `/${[...path, key].join("/")}`;
      const fields = new Set(schemas.flatMap((each) => Object.keys(each.properties ?? {})));
      const missing = [...fields].filter((name) => !Object.hasOwn(value, name)).map(at);
      const isSuspect = missing.length > 0 && !schemas.some((each) => each.additionalProperties);
      for (const [key, field] of Object.entries(value)) {
        visit(field, below(schemas, key), [...path, key]);
        if (!isSuspect || fields.has(key)) continue;
        const place = JSON.stringify([...path.filter((each) => typeof each === "string"), key]);
        const problem = `the key ${at(key)}, which no field reads, and no value for ${missing.join(", ")}`;
        const suspect = suspects.get(place) ?? { holders: [], key, problem };
        suspect.holders.push(value);
        suspects.set(place, suspect);
      }
    }
  };
  visit(stored, [root], []);
  return suspects.values();
}
