// Reads actors without a turn: their states, their events, and lists of them.

import { ActorInterface, addressOf } from "../actors/interface.ts";
import type { Address } from "../actors/types.ts";
import { sdkError } from "../errors.ts";
import { exact, type Values } from "../values.ts";
import { checkOptions, text } from "../worker/options.ts";
import { routeOf } from "./actors.ts";
import { Deadline, type WaitOptions } from "./deadline.ts";
import { type Transport, withQuery } from "./transport.ts";

/** What a turn has published with `ctx.emit`. */
export interface ActorEvent<Data = unknown> {
  name: string;
  data: Data;
  /** As `after`, it continues behind this event. */
  position: string;
}

/** Events are missing before `position`. */
export interface Gap {
  /** They are no longer kept, or the actor was destroyed, or the mesh was restored from a backup. */
  reason: "trimmed" | "new_life" | "restored";
  position: string;
}

export interface EventOptions extends WaitOptions {
  /** The position of an event, or of a call with `withPosition`. By default the events begin now. */
  after?: string | undefined;
  /** The loop waits for it, and then goes on. Without it, a gap is an error with the code `gap`. */
  onGap?: (gap: Gap) => unknown;
}

/** An actor in a list. */
export interface ListedActor<State = Values, Params = Readonly<Record<string, string>>> {
  path: string;
  /** The values of the path's placeholders. */
  params: Params;
  state: State;
}

interface StateEntry {
  path: string;
  state: Values;
  code_version?: string | null;
  versions?: string[];
  unmigrated?: boolean;
}

const [PAGE_MIN, PAGE_MAX] = [100, 5000];
const GAPS = {
  trimmed: "they are no longer kept",
  new_life: "the actor was destroyed",
  restored: "the mesh was restored from a backup",
};

export async function* watch(transport: Transport, actor: Address | string, options: WaitOptions) {
  checkOptions(options, "signal timeoutMs", "watch");
  const address = addressOf(actor, "watch");
  const deadline = new Deadline(`the watch of ${address.path}`, options, Infinity);
  let latest: string | undefined;
  for await (const { name, data } of transport.listen(routeOf("watch", address.path), deadline)) {
    if (name !== "state") continue;
    const { state, code_version: storedBy, versions, unmigrated } = data as StateEntry;
    // A node repeats the state for a new connection, and after a turn that has only read it.
    const text = JSON.stringify([state, storedBy], (_, part) => (typeof part === "bigint" ? `${part}` : part));
    if (text === latest) continue;
    latest = text;
    yield await address.parseState(state, storedBy, versions, unmigrated);
  }
}

export async function* events(transport: Transport, actor: Address | string, options: EventOptions) {
  checkOptions(options, "after onGap signal timeoutMs", "events");
  const [{ path }, { after, onGap }] = [addressOf(actor, "events"), options];
  if (after !== undefined && !/^[!-~]+$/.test(text(after, "`after`"))) {
    throw new TypeError("`after` is the position of an event, or of a call with `withPosition`");
  }
  if (onGap !== undefined && typeof onGap !== "function") throw new TypeError("`onGap` is a function");
  const deadline = new Deadline(`the listener of ${path}`, options, Infinity);
  let position = after ?? "";
  for await (const event of transport.listen(routeOf("events", path), deadline, after)) {
    position = event.id ?? position;
    if (event.name === "event") {
      const { name, data = null } = event.data as ActorEvent;
      yield { name, data: exact(data, `the event '${name}' of ${path}`), position };
    } else if (event.name === "gap") {
      const gap = { reason: (event.data as Gap).reason, position };
      if (onGap) {
        await deadline.within(onGap(gap));
        continue;
      }
      const hint = "load the actor's data again, and listen from there; or pass `onGap`";
      const message = `events of ${path} are missing, since ${GAPS[gap.reason] ?? gap.reason}`;
      throw sdkError("gap", message, { hint, details: gap });
    }
  }
}

export async function exists(transport: Transport, actor: Address | string, options: WaitOptions): Promise<boolean> {
  checkOptions(options, "signal timeoutMs", "exists");
  const { path } = addressOf(actor, "exists");
  const deadline = new Deadline(`the lookup of ${path}`, options);
  return (await transport.json<{ exists: boolean }>({ path: routeOf("exists", path) }, deadline)).exists;
}

export async function* actors(transport: Transport, type: unknown, ids: Record<string, string>, options: WaitOptions) {
  checkOptions(options, "signal timeoutMs", "actors");
  if (!(type instanceof ActorInterface)) {
    throw new TypeError('actors takes what `actor` or `remoteActor` returns, or a path such as "/carts/{user}"');
  }
  const pattern = type.pattern.narrow(ids);
  type Page = { actors: StateEntry[]; next?: string | null; versions?: string[] };
  let after: string | undefined;
  let limit: string | undefined;
  do {
    const deadline = new Deadline(`the list of ${pattern}`, options);
    const page: Page = await transport.json({ path: withQuery("/v1/states", { pattern, after, limit }) }, deadline);
    for (const { path, state, code_version: storedBy = null, unmigrated } of page.actors) {
      const parsed = await type.address(path).parseState(state, storedBy, page.versions, unmigrated);
      yield { path, params: type.pattern.params(path), state: parsed };
    }
    after = page.next ?? undefined;
    // Each page costs a scan of every partition. A page of large states ends early, and wastes a high limit.
    limit = String(Math.min(Math.max(2 * page.actors.length, PAGE_MIN), PAGE_MAX));
  } while (after);
}
