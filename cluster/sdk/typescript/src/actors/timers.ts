// The named timers of an actor, as its turn sees them.

import type { StoredTimer } from "./reads.ts";

export interface TimerInfo {
  name: string;
  /** When it fires next. It is undefined for a `cron` that this turn has set, since the node works that out. */
  due: Date | undefined;
  everyMs?: number;
  cron?: string;
  timezone?: string;
}

/** An element of an answer's `timers`. */
export interface TimerChange extends Omit<StoredTimer, "due_ms"> {
  after_ms?: number | undefined;
  at_ms?: number | undefined;
  cancel?: true;
  replace?: false;
}

/** The stored timers as they will be after these changes, in the order of their names. */
export function timersAfter(stored: StoredTimer[], changes: TimerChange[]): TimerInfo[] {
  const timers = new Map(stored.map((each) => [each.name, each]));
  for (const change of changes) {
    const wait = change.after_ms ?? change.every_ms;
    if (change.cancel) timers.delete(change.name);
    else if (change.replace !== false || !timers.has(change.name)) {
      timers.set(change.name, { ...change, due_ms: wait === undefined ? change.at_ms : Date.now() + wait });
    }
  }
  return Array.from(timers.values(), ({ name, due_ms, every_ms, cron, timezone }) => ({
    name,
    due: due_ms === undefined ? undefined : new Date(due_ms),
    ...(every_ms && { everyMs: every_ms }),
    ...(cron && { cron }),
    ...(timezone && { timezone }),
  })).sort((one, other) => (one.name < other.name ? -1 : 1));
}
