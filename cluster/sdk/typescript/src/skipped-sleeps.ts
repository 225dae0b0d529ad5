// Skips the sleeps of a test's runs. A run's time jumps to its next sleep's end when nothing else can happen first.

import { clearImmediate, setImmediate } from "node:timers";
import type { Client } from "./client/client.ts";
import type { Tap } from "./worker/connection.ts";
import type { Fields, RunFrame } from "./worker/frames.ts";

/** What ends by itself, or by the test's answer. A signal may never come, so a `receive` does not hold the time up. */
const BUSY = ["step", "call", "actor", "chat", "search", "ask", "sleep"];

/** It outlives an execution. */
interface Clock {
  now: number;
  /** When each sleep ends, by its key. */
  ends: Map<string, number>;
}

interface Execution {
  run: string;
  clock: Clock;
  recorded: Set<string>;
  /** The types of the requests that the node has, by their keys. */
  open: Map<string, string>;
  /** The sleeps that the node does not know of yet, by their keys. */
  held: Map<string, Fields>;
}

/** No sleep ends while `isPaused` says so. `resume` looks again. */
export function skippingSleeps(client: () => Client, isPaused: () => boolean): { tap: Tap; resume(): void } {
  const clocks = new Map<string, Clock>();
  let resume = () => {};
  const tap: Tap = (send) => {
    const executions = new Map<unknown, Execution>();
    /** It changes with every frame. */
    let version = 0;
    const advance = async ({ run, clock, open, held }: Execution) => {
      const waiting = [...open.keys(), ...held.keys()];
      const isAtWork = (key: string) => !waiting.some((inner) => inner.startsWith(`${key}/`));
      if (isPaused() || [...open].some(([key, type]) => BUSY.includes(type) && isAtWork(key))) return;
      const endOf = (key: string) => clock.ends.get(key) ?? 0;
      const [key] = [...held.keys()].sort((one, other) => endOf(one) - endOf(other));
      if (key === undefined) return;
      const receives = [...open.keys()].filter((each) => open.get(each) === "receive");
      if (receives.length > 0) {
        // A signal that the run has already must come first, and only the journal tells whether it has one.
        const before = version;
        const info = await client()
          .run(run)
          .get()
          .catch(() => undefined);
        if (!info || version !== before) return;
        if (!receives.every((each) => info.steps.some((step) => step.key === each && !step.ended))) return later();
      }
      clock.now = endOf(key);
      open.set(key, "sleep");
      send({ ...held.get(key), ms: 0 });
      held.delete(key);
    };
    let timer: ReturnType<typeof setImmediate> | undefined;
    // The function's reaction to an outcome takes a few macrotasks to become a frame.
    const later = (turns = 4): void => {
      version++;
      clearImmediate(timer);
      timer = setImmediate(() => (turns > 0 ? later(turns - 1) : executions.forEach(advance)));
    };
    resume = later;
    return {
      send(frame) {
        const [execution, type, key] = [executions.get(frame.id), String(frame.type), String(frame.key)];
        later();
        if (execution && type === "sleep" && !execution.recorded.has(key)) {
          const { clock, held } = execution;
          if (!clock.ends.has(key)) clock.ends.set(key, clock.now + Number(frame.ms));
          held.set(key, frame);
          return;
        }
        if (BUSY.includes(type) || type === "receive") execution?.open.set(key, type);
        if (type === "cancel") for (const each of [execution?.open, execution?.held]) each?.delete(key);
        if (type === "finish" || type === "stopped") executions.delete(frame.id);
        send(frame);
      },
      admits(frame) {
        later();
        if (frame.type === "run") {
          const { run, order } = frame as unknown as RunFrame;
          const clock = clocks.get(run) ?? { now: 0, ends: new Map() };
          clocks.set(run, clock);
          const recorded = new Set([...(order?.ended ?? []), ...(order?.open ?? [])]);
          executions.set(frame.id, { run, clock, recorded, open: new Map(), held: new Map() });
        }
        if (frame.type === "stop") executions.delete(frame.id);
        if (["result", "recorded", "canceled"].includes(String(frame.type))) {
          executions.get(frame.id)?.open.delete(String(frame.key));
        }
        return true;
      },
    };
  };
  return { tap, resume: () => resume() };
}
