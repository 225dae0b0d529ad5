// Parses each value of a run once. A library's schema may draw a default or read the clock, which a replay cannot repeat.

import { isPlainObject } from "../values.ts";
import { fingerprintOf } from "./changes.ts";
import { digest } from "./frames.ts";
import type { ParseNote } from "./notes.ts";
import { pack, unpack } from "./records.ts";
import { isStandard, jsonSchemaOf, type Memo, type Schema } from "./schema.ts";
import type { Execution } from "./scope.ts";

const TEXT_MAX = 4 << 20;
const schemaDigests = new WeakMap<Schema, string | undefined>();

/** For `parse`. `key` is that of the outcome with the value, and empty for the run's input. */
export function memoOf(
  execution: Execution,
  key: string,
  schema: Schema | undefined,
  given: unknown,
): Memo | undefined {
  const { notes, frame, definition } = execution;
  const text = schema && isStandard(schema) && notes.isKept ? textOf(given) : undefined;
  if (!schema || text === undefined) return undefined;
  const note: ParseNote = { kind: "parsed", key, given: digest(text), schema: digestOf(schema) };
  // A retry may have another value under the key.
  const known = notes.parsed.get(key)?.given === note.given ? notes.parsed.get(key) : undefined;
  const recorded =
    known && !known.shape ? { value: unpack(JSON.parse(known.value ?? text), definition.errors ?? []) } : undefined;
  const hasSameSchema = known?.schema === note.schema;
  return {
    final: hasSameSchema && !frame.changed ? recorded : undefined,
    fallback: hasSameSchema && note.schema !== undefined ? recorded : undefined,
    keep(fresh) {
      const value = recorded ? filled(recorded.value, fresh) : fresh;
      const result = textOf(value);
      if (result === undefined || (result !== text && result.length > TEXT_MAX)) note.shape = fingerprintOf(value);
      else if (result !== text) note.value = result;
      const isSame = known && known.value === note.value && known.shape === note.shape;
      if (known?.shape && !isSame && !frame.changed) {
        const what = key ? `the result of ${key}` : "the run's input";
        const fix = "let the schema produce plain data, which is recorded";
        execution.stall(
          execution.root,
          key || "body",
          `a replay has parsed ${what} again, and got another value; ${fix}`,
        );
      }
      if (!isSame || !hasSameSchema) notes.add({ ...note, needs: key ? [key] : [] });
      return value;
    },
  };
}

/** The recorded value, with the fields that a changed schema adds or gives another type. */
function filled(recorded: unknown, fresh: unknown): unknown {
  if (Array.isArray(recorded) && Array.isArray(fresh)) return recorded.map((item, index) => filled(item, fresh[index]));
  if (!isPlainObject(recorded) || !isPlainObject(fresh)) {
    return fresh === undefined || fresh?.constructor === recorded?.constructor ? recorded : fresh;
  }
  const kept = Object.entries(recorded).map(([name, item]) => [name, filled(item, fresh[name])]);
  return { ...fresh, ...Object.fromEntries(kept) };
}

/** Undefined for a value that cannot be recorded, such as an instance of a class. */
function textOf(value: unknown): string | undefined {
  try {
    return JSON.stringify(pack(value, ""));
  } catch {
    return undefined;
  }
}

function digestOf(schema: Schema): string | undefined {
  try {
    if (!schemaDigests.has(schema)) {
      // A default that is a function has another value in each JSON Schema.
      const withoutDefaults = (name: string, part: unknown) => (name === "default" ? undefined : part);
      schemaDigests.set(schema, digest(JSON.stringify(jsonSchemaOf(schema, "input", ""), withoutDefaults)));
    }
  } catch {
    // A step's schema may describe what JSON lacks, such as a date.
    schemaDigests.set(schema, undefined);
  }
  return schemaDigests.get(schema);
}
