// A step's function executes again, and its own I/O leads it along another path. No `once` step may execute twice.

import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Client } from "../src/index.ts";
import { startModel } from "../src/scripted-model.ts";
import { agent, type Context, type Step, tool, Worker } from "../src/worker/index.ts";
import { startNode, until } from "./helpers.ts";

const LONG = "n".repeat(90);
const model = await startModel(({ messages }) =>
  messages.length === 1 ? [{ tool: "first" }, { tool: "second" }] : "Done.",
);
const node = await startNode({ env: model.env });
const options = { url: node.url, token: node.token, log: () => {} };
const client = new Client({ url: node.url, token: node.token });
const workers: Worker[] = [];
let agents = 0;

after(async () => {
  await Promise.all(workers.map((worker) => worker.close({ drainTimeoutMs: 0 })));
  await node.stop();
  model.close();
});

/** One execution of the outer step. */
interface Program {
  ctx: Context;
  /** It times out if the execution has planned that for this number. */
  io(number: number): Promise<void>;
  effect(what: string): string;
  /** All of these have one name and one function. */
  once(what: string, input?: unknown): Promise<string>;
}

/** Executes `body` in a step twice, with a crash at its end in between. `timeouts` says which I/O fails each time. */
async function twice(body: (program: Program) => Promise<unknown>, timeouts: [number, number]) {
  const effects: string[] = [];
  const reached = Promise.withResolvers<void>();
  const effect = (what: string) => {
    effects.push(what);
    return what;
  };
  const outer = async (ctx: Context) => {
    const io = async (number: number) => {
      await pause(1);
      if (number === timeouts[ctx.attempt - 1]) throw new DOMException("the request took too long", "TimeoutError");
    };
    const once = (what: string, input?: unknown) => ctx.step("x", () => effect(what), { once: true, input });
    await body({ ctx, io, effect, once });
    if (ctx.attempt > 1) return;
    reached.resolve();
    await new Promise(() => {});
  };
  const defined = agent({ name: `case-${agents++}`, run: (_, ctx) => ctx.step("outer", () => outer(ctx)) });
  const first = new Worker([defined], options);
  workers.push(first);
  await first.ready;
  const run = await client.start(defined, null);
  await reached.promise;
  await first.close({ drainTimeoutMs: 0 });
  workers.push(new Worker([defined], options));
  const info = await until("the run ends or stalls", async () =>
    [await run.get()].find((now) => now.ended || now.stalled),
  );
  return {
    effects,
    status: info.status,
    reason: info.stalled?.reason ?? "",
    warnings: (info.warnings ?? []).map(({ message }) => message),
  };
}

async function inCatch({ io, once }: Program) {
  try {
    await io(0);
    await once("work");
    await io(1);
  } catch {
    await once("refund");
  }
}

async function behindHelper({ ctx, io, effect }: Program) {
  const logged = async (body: () => string) => {
    await ctx.now();
    await ctx.step("x", body, { once: true });
  };
  try {
    await io(0);
    await logged(() => effect("work"));
    await io(1);
  } catch {
    await logged(() => effect("refund"));
  }
}

async function inAnotherStep({ ctx, io, once }: Program) {
  try {
    await io(0);
    await ctx.step("part", () => "work");
    await io(1);
  } catch {
    await ctx.step("part", () => once("refund"));
  }
}

async function atAnotherDepth({ ctx, io, once }: Program) {
  try {
    await io(0);
    await once("refund");
  } catch {
    await ctx.step("fallback", () => once("refund"));
  }
}

describe("an inner once step", { concurrency: true }, () => {
  for (const body of [inCatch, behindHelper, inAnotherStep, atAnotherDepth]) {
    test(`stalls its run instead of executing again: ${body.name}`, async () => {
      const { effects, reason } = await twice(body, [0, 1]);
      assert.deepEqual(effects, ["refund"]);
      assert.match(
        reason,
        /(may have executed as outer#0\/.*it is marked 'once'|would get the result of another).*a name of its own.*inner-steps\.test\.ts:\d+/,
      );
    });

    test(`replays on the same path: ${body.name}`, async () => {
      const { effects, status, warnings } = await twice(body, [1, 1]);
      assert.deepEqual([status, warnings, effects.filter((each) => each === "refund")], ["completed", [], ["refund"]]);
    });
  }

  test("stalls its run instead of getting the result of another", async () => {
    const { effects, reason } = await twice(inCatch, [1, 0]);
    assert.deepEqual(effects, ["work", "refund"]);
    assert.match(reason, /the inner step outer#0\/x#0 would get the result of another/);
  });

  test("may be taken at either of two places if it has an input", async () => {
    const { effects, status } = await twice(
      async ({ io, once }) => {
        if (
          await io(0).then(
            () => true,
            () => false,
          )
        )
          await once("close", "door");
        else await once("close", "door");
      },
      [0, 1],
    );
    assert.deepEqual([status, effects], ["completed", ["close"]]);
  });

  test("goes on in a loop whose helper no longer waits for a connection", async () => {
    const { effects, status, warnings } = await twice(
      async ({ ctx, io, once }) => {
        const send = async (item: number) => {
          if (ctx.attempt === 1 && item === 0) await io(0);
          await once(`item ${item}`);
        };
        for (let item = 0; item < 2 * ctx.attempt; item++) await send(item);
      },
      [1, 1],
    );
    assert.deepEqual([status, warnings, effects], ["completed", [], ["item 0", "item 1", "item 2", "item 3"]]);
  });

  test("goes on beside a branch that reaches its recorded step later", async () => {
    const { effects, status } = await twice(
      async ({ ctx, once }) => {
        const { promise: paid, resolve } = Promise.withResolvers<void>();
        const slow = async () => {
          await ctx.history();
          await ctx.step(
            "slow",
            () => once("first").then(() => (ctx.attempt > 1 ? undefined : new Promise(() => resolve()))),
            { input: "first" },
          );
        };
        if (ctx.attempt > 1) return await Promise.all([slow(), once("second")]);
        slow().catch(() => {});
        await paid;
      },
      [1, 1],
    );
    assert.deepEqual([status, effects], ["completed", ["first", "second"]]);
  });
});

/** The outer step ends, while a transfer that its function has begun is unfinished. */
describe("a transfer that outlives its step", { concurrency: true }, () => {
  async function outcomeOf(run: (ctx: Context) => Promise<unknown>) {
    const defined = agent({ name: `case-${agents++}`, unwind: true, run: (_, ctx) => run(ctx) });
    const worker = new Worker([defined], options);
    workers.push(worker);
    await worker.ready;
    const started = await client.start(defined, null);
    return await until("the run ends", async () => [await started.get()].find((now) => now.ended));
  }

  for (const ending of ["returns", "throws", "is aborted"]) {
    test(`gets an error for its next step, and the run a warning, if the step ${ending}`, async () => {
      const effects: string[] = [];
      const { output, warnings } = await outcomeOf(async (ctx) => {
        const controller = new AbortController();
        const [debited, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
        const refusal = Promise.withResolvers<unknown>();
        const transfer = async () => {
          await ctx.step("debit", () => effects.push("debit"));
          debited.resolve();
          await ended.promise;
          await ctx.step("credit", () => effects.push("credit"));
        };
        const outer = async () => {
          transfer().then(refusal.resolve, (error) => refusal.resolve(error.message));
          await (ending === "is aborted" ? refusal.promise : debited.promise);
          if (ending === "throws") throw new Error("broken");
        };
        await Promise.allSettled([
          ctx.step("outer", outer, { signal: controller.signal }),
          ctx.step("wait", () => debited.promise).then(() => ending === "is aborted" && controller.abort()),
        ]);
        return await ctx.step("after", () => {
          ended.resolve();
          return refusal.promise;
        });
      });
      assert.deepEqual([output, effects], ["the step outer#0 has ended, so it can take no more steps", ["debit"]]);
      assert.deepEqual(
        warnings?.map(({ message }) => message),
        ["the step 'credit' was refused, since the step outer#0 around it had ended"],
      );
    });
  }

  test("fails the run although it catches the refusal, also in a replay", async () => {
    for (const crashes of [false, true]) {
      const [reached, effects] = [Promise.withResolvers<void>(), [] as string[]];
      const run = async (_: unknown, ctx: Context) => {
        const io = Promise.withResolvers<void>();
        await ctx.step("debit", () => effects.push("debit"));
        await ctx.step("outer", async () => {
          io.promise.then(() => ctx.step("credit", () => effects.push("credit"))).catch(() => {});
          reached.resolve();
          if (crashes && ctx.attempt === 1) await new Promise(() => {});
        });
        io.resolve();
      };
      const defined = agent({ name: `case-${agents++}`, run });
      const first = new Worker([defined], options);
      workers.push(first);
      await first.ready;
      const started = await client.start(defined, null);
      await reached.promise;
      if (crashes) {
        await first.close({ drainTimeoutMs: 0 });
        workers.push(new Worker([defined], options));
      }
      await assert.rejects(started.result(), { code: "handler_error", message: /the step 'credit' was refused/ });
      assert.deepEqual(effects, ["debit"]);
    }
  });

  test("fails the run if a listener of the step's signal begins it", async () => {
    const effects: string[] = [];
    const { status, error } = await outcomeOf(async (ctx) => {
      const controller = new AbortController();
      const listens = Promise.withResolvers<void>();
      const transfer = async () => {
        for (const name of ["debit", "credit"]) await ctx.step(name, () => effects.push(name));
      };
      const listen = ({ signal }: Step) => {
        signal.addEventListener("abort", transfer);
        listens.resolve();
        return new Promise(() => {});
      };
      const abort = () => controller.abort();
      try {
        await Promise.all([
          ctx.step("outer", listen, { signal: controller.signal }),
          ctx.step("wait", () => listens.promise).then(abort),
        ]);
      } finally {
        effects.push("unwound");
      }
    });
    assert.deepEqual([status, error?.code], ["failed", "not_replayable"]);
    assert.match(error?.message ?? "", /the step 'debit' comes from a listener of the step outer#0/);
    await until("the function unwinds", () => effects.length > 0);
    assert.deepEqual(effects, ["unwound"]);
  });
});

test("the steps inside a tool name its call, also below a shortened key", async () => {
  const nested = (ctx: Context, depth: number): Promise<unknown> =>
    ctx.step(LONG, () => depth && nested(ctx, depth - 1));
  const tools = ["first", "second"].map((name) => tool({ name, run: (_, ctx) => nested(ctx, 3) }));
  const defined = agent({ name: "nesting", run: (_, ctx) => ctx.chat("openai:any", "Hi", { tools }) });
  workers.push(new Worker([defined], options));
  await workers.at(-1)?.ready;
  const { steps } = await (await client.start(defined, null)).wait();
  assert.ok(steps.some(({ key }) => key.includes("~")));
  for (const index of [0, 1]) {
    const call = { step: "chat#0.model#0", index };
    const calls = steps.flatMap((step) => (step.call?.index === index ? [step.call] : []));
    assert.deepEqual(
      calls.filter(({ part }) => !part),
      [call],
    );
    assert.deepEqual(
      calls.filter(({ part }) => part),
      Array(4).fill({ ...call, part: true }),
    );
  }
});
