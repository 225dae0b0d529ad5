// Time limits for a node's answer.
//
// After a program has blocked its event loop, an overdue timer fires before the loop reads the answer that has arrived
// meanwhile. So these limits count ticks. Ticks do not pile up, and a block of any length counts as one.

const TICK_MS = 1000;

interface Timers {
  setTimeout(action: () => void, ms: number): unknown;
  clearTimeout(timer: unknown): void;
}

/** Calls `action` after `ms` in which the event loop was running. Returns a function that disarms it. */
export function afterSilence(ms: number, action: () => void, timers: Timers = globalThis): () => void {
  let timer: unknown;
  const wait = (leftMs: number) => {
    timer = timers.setTimeout(leftMs > TICK_MS ? () => wait(leftMs - TICK_MS) : action, Math.min(leftMs, TICK_MS));
  };
  wait(ms);
  return () => timers.clearTimeout(timer);
}

/** Calls `request` with a signal that aborts after such a limit. */
export async function untilSilence<T>(ms: number, request: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const disarm = afterSilence(ms, () => controller.abort());
  try {
    return await request(controller.signal);
  } finally {
    disarm();
  }
}
