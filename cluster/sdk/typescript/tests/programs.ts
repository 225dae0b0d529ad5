// Seeded random concurrent programs. Each notes all that it sees, so that executions of one run can be compared.

import { setTimeout as pause } from "node:timers/promises";
import { agent, type Context, MeshError, type Step, tool } from "../src/worker/index.ts";

type Random = (limit: number) => number;
type Note = (event: string) => void;

/** What each execution of a function has seen, by run and by the label of the step that it belongs to. */
export const traces = new Map<string, string[][]>();
/** Results that reached another call than the one that made them. */
export const mixUps: string[] = [];
export const observer = { onEvent: () => {} };

export function seeded(seed: string): Random {
  let state = [...seed].reduce((hash, letter) => Math.imul(hash ^ letter.charCodeAt(0), 16777619), 2166136261);
  return (limit) => {
    state = Math.imul(state ^ (state >>> 15), 2246822507) + 0x9e3779b9;
    return ((state ^ (state >>> 13)) >>> 0) % limit;
  };
}

class Failure extends Error {}

function tracing(name: string): Note {
  const trace: string[] = [];
  traces.set(name, [...(traces.get(name) ?? []), trace]);
  return (event) => {
    trace.push(event);
    observer.onEvent();
  };
}

/** The program's shape follows from `label`. Timing and results are random in every execution. */
async function perform(ctx: Context, label: string, depth: number, note: Note, signal?: AbortSignal): Promise<string> {
  const random = seeded(label);
  const inner = (name: string | number, given = signal) => perform(ctx, `${label}.${name}`, depth - 1, note, given);
  const branches = (given = signal) => Array.from({ length: 2 + random(2) }, (_, index) => inner(index, given));
  const own = (result: string) => {
    if (!result.startsWith(`${label}=`)) mixUps.push(`${label} got ${result}`);
    return result;
  };
  const work = async () => {
    await pause(Math.random() * 30);
    if (Math.random() < 0.15) throw new Failure(`${label}=${Math.random()}`);
    return `${label}=${Math.random()}`;
  };
  const helper = tool({ name: "help", run: () => ctx.step("work", work).then(own) });
  // All steps have one name, so only their order tells them apart.
  const leaves = [
    () => ctx.step("work", work, { signal }).then(own),
    () => ctx.step("work", work, { signal, retry: { attempts: 3, delayMs: 1 } }).then(own),
    () => ctx.step("work", work, { signal, timeoutMs: 15 }).then(own),
    () => ctx.step("work", () => `${label}=${Math.random()}`, { signal }).then(own),
    () => ctx.sleep(random(30), { signal }).then(() => "slept"),
    () => ctx.call(echo, label, { signal }).then(own),
    () => ctx.traverse([label, label, label], echo, { concurrency: 2, signal }).then((all) => all.map(own).join()),
    () => ctx.chat("openai:any", label, { tools: [helper], signal }).then(own),
    () => ctx.patched("new").then(() => ctx.step("work", work, { signal }).then(own)),
  ];
  const combinations = [
    async () => `${await inner("first").catch(shown)},${await inner("second")}`,
    async () => (await Promise.all(branches())).join(),
    async () => (await Promise.allSettled(branches())).map((each) => each.status).join(),
    () => Promise.race(branches()),
    () => Promise.any(branches()),
    async () => {
      const losers = new AbortController();
      const signals = signal ? AbortSignal.any([signal, losers.signal]) : losers.signal;
      return await Promise.race(branches(signals)).finally(() => losers.abort(new Error("lost")));
    },
    () => inner("limited", ctx.timeout(random(60))),
    async () => {
      const [queue, done] = [[0, 1, 2, 3], [] as string[]];
      const take = async (worker: number) => {
        for (let item = queue.shift(); item !== undefined; item = queue.shift()) {
          done.push(`${worker}:${await inner(item).catch(shown)}`);
        }
      };
      await Promise.all([take(0), take(1)]);
      return done.join();
    },
    async () => {
      const nested = async (step: Step) => {
        await pause(Math.random() * 5);
        const trace = tracing(`${ctx.runId} ${label}`);
        // A cancel has its position outside the step, so it may meet the step's function anywhere.
        const note: Note = (event) => void (step.signal.aborted || trace(event));
        return `${label}=${await perform(ctx, `${label}.nested`, depth - 1, note).catch(shown)}`;
      };
      return own(await ctx.step("work", nested, { signal }));
    },
  ];
  const choices = depth === 0 ? leaves : combinations;
  for (let hops = random(4); hops > 0; hops--) await null;
  try {
    const result = await (choices[random(choices.length)] as () => Promise<string>)();
    note(`${label} returned ${result}`);
    return result;
  } catch (error) {
    if (error instanceof Failure && depth === 0) own(error.message);
    note(`${label} threw ${shown(error)}`);
    throw error;
  }
}

function shown(error: unknown): string {
  return error instanceof MeshError ? error.code : `${(error as Error).constructor.name} ${(error as Error).message}`;
}

export const echo = agent({ name: "echo", run: (label: string) => `${label}=${Math.random()}` });

/** It ends only after the signal `end`, so that its whole journal can be replayed. */
export const program = agent({
  name: "program",
  errors: [Failure],
  async run(seed: string, ctx) {
    const note = tracing(ctx.runId);
    const result = await perform(ctx, seed, 3, note).catch(shown);
    note("done");
    await ctx.receive("end");
    return result;
  },
});
