// A stored state as a watcher or a list shows it. Only a turn stores its migration.

import { sdkError } from "../errors.ts";
import { checkJson, copyJson, exact, isPlainObject, type Values } from "../values.ts";
import { missedRename } from "./renames.ts";
import { RESERVED, type StateSchema } from "./state-schema.ts";

/** What this code knows of a type of actor. Only the definition with the code has a version. */
export interface Observer {
  readonly state: StateSchema;
  readonly version: string | undefined;
  readonly migrate: ((stored: Values, fromVersion: string | undefined) => Values | Promise<Values>) | undefined;
}

const hint = "call any of its methods, which migrates it, or use its path for the stored keys";

/**
 * The state that the next turn would get. `storedBy` is the version that has stored it, which is null for code without
 * one, and undefined if the node does not say. `versions` are the type's, the oldest first. `isUnmigrated` says that
 * a later version, up to the one that serves the actor, has a `migrate`.
 */
export async function observed(
  observer: Observer,
  path: string,
  stored: Values,
  storedBy?: string | null,
  versions?: readonly string[],
  isUnmigrated = false,
): Promise<Values> {
  const { state, version, migrate } = observer;
  const what = `the state of ${path}`;
  let fields: Values = Object.fromEntries(Object.entries(stored).filter(([name]) => !RESERVED.includes(name)));
  const names = Object.keys(fields);
  const lacksField = Object.keys(state.json.properties ?? {}).some((name) => !names.includes(name));
  const hasOtherFields = lacksField && names.some((name) => !state.has(name));
  const current = version ?? versions?.at(-1);
  const needsMigration = migrate && storedBy !== undefined;
  const origin = `${path} has the state of another version${storedBy ? ` (${storedBy})` : ""}`;
  if (isUnmigrated && version === undefined && names.length > 0) {
    throw sdkError("unmigrated_state", `${origin}, and the mesh has a later one`, { hint });
  }
  if (current !== undefined && storedBy !== current && names.length > 0 && (hasOtherFields || needsMigration)) {
    const message = `${origin}, and ${version === undefined ? "the mesh" : "this code"} has version ${current}`;
    if (!needsMigration || !isOlder(storedBy, current, versions)) throw sdkError("unmigrated_state", message, { hint });
    fields = await migrated(observer, exact(fields, what, "invalid_state"), storedBy).catch((cause) => {
      throw sdkError("unmigrated_state", `${message}; converting it has failed: ${cause?.message ?? cause}`, { cause });
    });
  }
  for (const [name, field] of Object.entries(fields)) if (state.has(name)) exact(field, what, "invalid_state");
  const keys = () => copyJson(fields);
  const values = await state.read(keys, what);
  // A new actor is shown with its defaults, since watching often begins before its first message.
  const drawn = names.length > 0 && (await state.drawnIn(values, keys));
  if (drawn) throw sdkError("unmigrated_state", `${what} has yet to store its default at ${drawn}`, { hint });
  return values;
}

/** After a rollback a state may be newer than the code, and only the mesh knows the order of versions. */
function isOlder(storedBy: string | null, own: string, versions: readonly string[] | undefined): boolean {
  if (storedBy === null) return true;
  return versions !== undefined && !(versions.includes(own) && versions.indexOf(storedBy) > versions.indexOf(own));
}

async function migrated({ state, migrate }: Observer, stored: Values, storedBy: string | null): Promise<Values> {
  const result = await migrate?.(structuredClone(stored), storedBy ?? undefined);
  if (!isPlainObject(result)) throw new TypeError("`migrate` must return a plain object");
  checkJson(result, "the result of `migrate`");
  const problem = await missedRename(state, result);
  if (problem) throw new TypeError(`the result of \`migrate\` has ${problem}`);
  return result;
}
