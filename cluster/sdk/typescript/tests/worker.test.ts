// What is particular to the TypeScript worker: promises, signals, values, errors and schemas.

import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Client, type Run } from "../src/index.ts";
import { keyedDigest } from "../src/worker/grant.ts";
import {
  type Agent,
  actor,
  agent,
  type Context,
  MeshError,
  method,
  type StandardSchema,
  Worker,
} from "../src/worker/index.ts";
import { startNode, until } from "./helpers.ts";

const node = await startNode();
const options = { url: node.url, token: node.token, log: () => {} };
const client = new Client({ url: node.url, token: node.token });
const workers: Worker[] = [];
let agents = 0;

after(async () => {
  await Promise.all(workers.map((worker) => worker.close({ drainTimeoutMs: 0 })));
  await node.stop();
});

async function serving(...served: Agent[]): Promise<Worker> {
  const worker = new Worker(served, options);
  workers.push(worker);
  await worker.ready;
  return worker;
}

type Body = (ctx: Context) => unknown;

async function start(body: Body, more: { errors?: (typeof OutOfStock)[] } = {}) {
  const defined = agent({ name: `case-${agents++}`, ...more, run: (_, ctx) => body(ctx) });
  const worker = await serving(defined);
  const run = await client.start(defined, null);
  const replaceWorker = async () => {
    await worker.close({ drainTimeoutMs: 0 });
    await serving(defined);
  };
  return { run, replaceWorker };
}

const outputOf = async (body: Body) => await (await start(body)).run.result();
const asks = (run: Run) => until("the run asks", async () => (await run.questions()).length);

/** What `body` returns in the first execution and in a replay. */
async function twice(body: Body, more = {}): Promise<unknown[]> {
  const seen: unknown[] = [];
  const { run, replaceWorker } = await start(async (ctx) => {
    seen.push(await body(ctx));
    await ctx.ask("Go on?");
  }, more);
  await asks(run);
  await replaceWorker();
  await run.resume("yes");
  await run.result();
  assert.ok(seen.length > 1);
  return seen;
}

class OutOfStock extends Error {
  item = "tea";
}

/** A day, which JSON carries as text. */
const day: StandardSchema<string, Date> = {
  "~standard": {
    version: 1,
    vendor: "test",
    validate: async (value) => {
      await pause(1);
      const date = new Date(value as string);
      return Number.isNaN(date.getTime()) ? { issues: [{ message: "is no day" }] } : { value: date };
    },
    jsonSchema: { input: () => ({ type: "string" }), output: () => ({}) },
  },
};

describe("a worker", { concurrency: true }, () => {
  test("gives back a step's value as it was", async () => {
    const value = () => ({
      scalars: [undefined, null, Number.NaN, -0, 2 ** 60, 1e300, 2n ** 70n, "\ud83d", "é".repeat(70_000)],
      objects: [new Date(5), new Map([[1, new Set([new Date(6)])]]), Uint8Array.of(1, 255), new URL("a:b")],
      lookalike: { $js: "Date", value: 3, absent: undefined },
      hostile: JSON.parse('{"__proto__": {"a": 1}}'),
    });
    const seen = await twice(async (ctx) => [await ctx.step("all", value), await ctx.step("none", () => {})]);
    for (const each of seen) assert.deepEqual(each, [value(), undefined]);
  });

  test("gives back a step's error as its class, also if the agent does not list that", async () => {
    class Base extends RangeError {}
    class Unlisted extends Base {
      get loud() {
        return this.message.toUpperCase();
      }
    }
    const Namesake = class Unlisted extends RangeError {};
    const thrown = [new OutOfStock("none", { cause: new TypeError("why") }), new Unlisted("odd"), "text"];
    const body = (ctx: Context) =>
      Promise.all(thrown.map((error) => ctx.step("fail", () => Promise.reject(error)).catch((caught) => caught)));
    for (const [listed, unlisted, text] of (await twice(body, { errors: [OutOfStock] })) as unknown[][]) {
      assert.ok(listed instanceof OutOfStock && listed.cause instanceof TypeError);
      assert.deepEqual([listed.message, listed.item, text], ["none", "tea", "text"]);
      const matches = [Namesake, OutOfStock, Base, Unlisted, Base].map((kind) => unlisted instanceof kind);
      assert.deepEqual([matches, (unlisted as Unlisted).loud], [[false, false, true, true, true], "ODD"]);
    }
    const frozen = (ctx: Context) => ctx.step("fail", () => Promise.reject(thrown[1])).catch(Object.freeze);
    assert.equal(await outputOf(async (ctx) => (await frozen(ctx)) instanceof Unlisted), true);
    const nested = (ctx: Context) => ctx.step("outer", () => ctx.step("fail", () => Promise.reject(thrown[1])));
    assert.equal(await outputOf((ctx) => nested(ctx).catch((error) => error instanceof Unlisted)), true);
  });

  test("refuses a value that would change, and names the fix", async () => {
    const cycle: unknown[] = [];
    cycle.push(cycle);
    const outputs: [unknown, RegExp][] = [
      [{ when: new Date() }, /Date at \/when; send date.toISOString/],
      [[1, undefined], /undefined at \/1; use null/],
      [5n, /BigInt; send it as a string/],
      [new Map(), /Object.fromEntries/],
      [{ error: new Error("x") }, /an error at \/error; throw it/],
      [2 ** 60, /beyond 2\^53/],
      [cycle, /a cycle/],
    ];
    for (const [output, message] of outputs) {
      await assert.rejects(
        outputOf(() => output),
        { code: "invalid_output", message },
      );
    }
    const instance = (ctx: Context) => ctx.step("make", () => [new (class Cart {})()]);
    await assert.rejects(outputOf(instance), { code: "invalid_output", message: /instance of Cart at \/0/ });
    const returning = agent({
      name: "returning",
      async *run() {
        yield "first";
        return "last";
      },
    });
    await serving(returning);
    await assert.rejects(client.call(returning, null), { code: "invalid_output", message: /yield the value/ });
    const match = (ctx: Context) => ctx.step("match", () => /(?<first>a)/.exec("a"));
    await assert.rejects(outputOf(match), { code: "invalid_output", message: /send \[...list\]/ });
    await serving(agent({ name: "identity", run: (input) => input }));
    const headers = { authorization: `Bearer ${node.token}`, "content-type": "application/json" };
    const body = '{"input": [9007199254740993]}';
    const answer = await fetch(`${node.url}/v1/agents/identity/run`, { method: "POST", headers, body });
    assert.match(await answer.text(), /9007199254740993, which is beyond 2\^53/);
  });

  test("takes contracts and types from schemas", async () => {
    const weekday = agent({ name: "weekday", input: day, run: (date) => date.getUTCDay() });
    const total = agent({
      name: "total",
      input: {
        type: "object",
        properties: { prices: { type: "array", items: { type: "number" } } },
        required: ["prices"],
      },
      output: { type: "integer" },
      run: async ({ prices }, ctx) => prices.reduce((a, b) => a + b) + (await ctx.call(weekday, "2026-12-29")),
    });
    const letters = agent({
      name: "letters",
      chunk: { type: "object", properties: { letter: { type: "string" } }, required: ["letter"] },
      async *run(word: string) {
        for (const letter of word.repeat(300)) yield { letter };
      },
    });
    await serving(weekday, total, letters);
    assert.equal((await client.call(total, { prices: [1, 2] })) satisfies number, 5);
    assert.equal((await client.call(letters, "ab"))[599]?.letter, "b");
    await assert.rejects(client.call(total, { prices: [0.5] }), { code: "invalid_output", message: /integer/ });
    await assert.rejects(client.call(weekday, "soon"), { code: "invalid_input", message: /is no day/ });
    // @ts-expect-error: the prices are numbers
    await assert.rejects(client.call(total, { prices: ["1"] }), { code: "invalid_input" });
    // @ts-expect-error: the output is a number
    agent({ name: "wrong", output: { type: "integer" }, run: () => "five" });
    assert.throws(() => agent({ name: "typo", input: { tipe: "string" }, run() {} }), /'tipe' is not supported/);
    // @ts-expect-error: there is no such option
    assert.throws(() => agent({ name: "typo", timeout: 5, run() {} }), /no option 'timeout'/);
  });

  test("lets one chain of awaits do I/O between its steps", async () => {
    const seen = await twice(async (ctx) => {
      await pause(20);
      const first = await ctx.random();
      await pause(20);
      return [first, ...(await Promise.all([ctx.random(), ctx.random()]))];
    });
    assert.deepEqual(seen[0], seen[1]);
  });

  test("refuses code whose order depends on a timer, even if it catches errors", async () => {
    const never = (ctx: Context, signal?: AbortSignal) => ctx.receive("never", { signal });
    const late = async (ctx: Context, ms: number) => {
      await pause(ms);
      return await ctx.step("work", () => ms);
    };
    const bodies: Body[] = [
      (ctx) => Promise.all([late(ctx, 1), late(ctx, 300)]),
      (ctx) => ctx.step("outer", () => Promise.all([late(ctx, 1), late(ctx, 300)])),
      (ctx) => Promise.race([never(ctx), pause(1)]).then(() => ctx.step("fallback", () => 1)),
      (ctx) => never(ctx, AbortSignal.timeout(3_600_000)),
      (ctx) => never(ctx, AbortSignal.any([AbortSignal.timeout(3_600_000)])),
      (ctx) => {
        const controller = new AbortController();
        setTimeout(() => controller.abort());
        return never(ctx, controller.signal);
      },
    ];
    for (const body of bodies) {
      await assert.rejects(
        outputOf((ctx) => (body(ctx) as Promise<unknown>).catch(() => "caught")),
        { code: "not_replayable" },
      );
    }
  });

  test("lets it do I/O after a helper that has taken steps", async () => {
    const seen = await twice(async (ctx) => {
      const both = async () => [await ctx.random(), await ctx.random()];
      const drawn = await both();
      await pause(5);
      return [...drawn, await ctx.uuid()];
    });
    assert.deepEqual(seen[0], seen[1]);
  });

  test("refuses a step that shares a variable with its function, even if it catches errors", async () => {
    const changing = agent({
      name: "changing",
      async run(_, ctx) {
        let total: number = 0;
        try {
          await ctx.step("add", () => total++);
        } catch {}
        return total;
      },
    });
    const paying = agent({
      name: "paying",
      async run(_, ctx) {
        const key = crypto.randomUUID();
        return await ctx.step("pay", () => `paid with ${key}`);
      },
    });
    await serving(changing, paying);
    await assert.rejects(client.call(changing, null), { code: "not_replayable", message: /changes .* 'total'/ });
    await assert.rejects(client.call(paying, null), { code: "not_replayable", hint: /ctx.uuid/ });
  });

  test("does not lose the steps of a loop that nothing waits for", async () => {
    const mailing = (names: string[]) => (ctx: Context) => {
      for (const name of names) void (async () => await ctx.step("mail", () => name))();
    };
    await assert.rejects(outputOf(mailing(["ann", "bob"])), { hint: /forEach/ });
    await assert.rejects(outputOf(mailing(["ann"])), { message: /without waiting for mail#0/ });
    let mails = 0;
    await outputOf(async (ctx) => {
      if (mails > 0) return;
      void ctx.step("mail", () => mails++);
      await ctx.continueAsNew();
    });
    assert.equal(mails, 1);
  });

  test("does not park a function that works under ctx.timeout", async () => {
    const { run } = await start(async (ctx) => {
      const signal = ctx.timeout(3_600_000);
      await until("the timer is recorded", async () => (await client.run(ctx.runId).get()).steps.length);
      await pause(3500);
      return [signal.aborted, ctx.attempt];
    });
    assert.deepEqual(await run.result({ timeoutMs: 60_000 }), [false, 1]);
  });

  test("keeps the data in an error's fields, and leaves out their secrets", async () => {
    const config = { headers: { Authorization: "Bearer 1" } };
    const response = { status: 429, data: { wait: 5 }, socket: new AbortController(), self: {} };
    response.self = response;
    const thrown = Object.assign(new Error("refused"), { response, sent: { url: "/pay", config } });
    const seen = await twice((ctx) =>
      ctx.step("get", () => Promise.reject(thrown)).catch(({ response, sent }) => ({ response, sent })),
    );
    for (const each of seen) {
      assert.deepEqual(each, { response: { status: 429, data: { wait: 5 } }, sent: { url: "/pay" } });
    }
  });

  test("never gives a retry's step the result of another item", async () => {
    for (const hasInput of [false, true]) {
      let isBroken = true;
      const { run } = await start(async (ctx) => {
        const fetched = Promise.withResolvers<void>();
        const save = (item: string) => ctx.step("save", () => item, hasInput ? { input: item } : {});
        // A retry repeats the failed step, so that the two saves swap their keys.
        const flaky = ctx.step("flaky", () => (isBroken ? Promise.reject(new Error("broken")) : 1));
        const first = flaky.catch(() => {}).then(() => save("a").finally(fetched.resolve));
        const slow = ctx.step("slow", () => (isBroken ? fetched.promise : undefined));
        const saved = await Promise.all([first, slow.then(() => save("b"))]);
        await flaky;
        return saved;
      });
      await assert.rejects(run.result(), /broken/);
      isBroken = false;
      const retry = await run.retry();
      const info = await until("the retry ends or stalls", () =>
        retry.get().then((now) => (now.ended || now.stalled) && now),
      );
      assert.ok(info && ((!hasInput && info.stalled) || `${info.output}` === "a,b"), JSON.stringify(info));
    }
  });

  test("does not repeat a once step that a retry takes under another key", async () => {
    let isBroken = true;
    const sent: string[] = [];
    const { run } = await start(async (ctx) => {
      const send = (text: string) =>
        ctx
          .step("send", () => sent.push(text), { input: text, once: true })
          .catch((error) => assert.equal(error.code, "outcome_unknown"));
      try {
        await ctx.step("flaky", () => (isBroken ? Promise.reject(new Error("broken")) : 1));
        await send("body");
      } finally {
        await send("cleanup");
      }
      await send("later");
    });
    await assert.rejects(run.result(), /broken/);
    isBroken = false;
    // The body's message could be the cleanup's with another text, so a person must say that it is not.
    const stalled = await run.retry();
    await until("the retry stalls", () => stalled.get().then((now) => now.stalled));
    const { unsettled } = await stalled.previewRetry();
    assert.deepEqual(
      unsettled.map(({ step, input }) => [step, input]),
      [["send#0", "body"]],
    );
    assert.deepEqual(sent, ["cleanup"]);
    await (await stalled.retry({ matchByInput: true })).result();
    assert.deepEqual(sent, ["cleanup", "body", "later"]);
  });

  test("finishes a step that was not awaited, and reports such a wait", async () => {
    const forgotten = (ctx: Context) => void ctx.step("mail", () => Promise.reject(new MeshError("bounced")));
    await assert.rejects(outputOf(forgotten), { code: "bounced" });
    await assert.rejects(
      outputOf((ctx) => void ctx.ask("Sure?")),
      /ctx.ask was never awaited/,
    );
  });

  test("refuses a promise in place of its value", async () => {
    const one = (ctx: Context) => ctx.step("one", () => 1);
    await assert.rejects(
      outputOf((ctx) => ({ total: one(ctx) })),
      /has a promise at \/total; await it/,
    );
    await assert.rejects(
      outputOf((ctx) => `Pay ${one(ctx)}?`),
      /used as a text or a number; await it/,
    );
  });

  test("names the cause of an error", async () => {
    const failure = new TypeError("fetch failed", { cause: new Error("connect ECONNREFUSED") });
    await assert.rejects(
      outputOf((ctx) => ctx.step("get", () => Promise.reject(failure))),
      { message: "TypeError: fetch failed (connect ECONNREFUSED)" },
    );
  });

  test("derives the idempotency key of the protocol's example", () => {
    assert.equal(keyedDigest("seed", "upper#0"), "9fe8532cd8ab96bebbfad1c1b45ed16e");
  });

  test("undoes concurrent steps with their values, and executes no step in a catch block for a cancel", async () => {
    const events: unknown[] = [];
    const { run } = await start(async (ctx) => {
      const book = (id: bigint) => ctx.step("book", () => id, { undo: (booked) => events.push(booked) });
      await Promise.all([book(1n), book(2n)]);
      await ctx.ask("Pay?").catch(() => ctx.step("apologize", () => events.push("caught")));
    });
    await asks(run);
    await run.cancel();
    await until("the run ends", async () => (await run.get()).ended);
    assert.deepEqual(events.sort(), [1n, 2n]);
  });

  test("gives the signal of an aborted receive to the next one", async () => {
    const { run } = await start(async (ctx) => {
      const early = await ctx.receive("paid", { signal: ctx.timeout(1) }).catch((error) => error.name);
      await ctx.ask("Paid?");
      return [early, await ctx.receive("paid")];
    });
    await asks(run);
    await run.signal("paid", 40);
    await run.resume("yes");
    assert.deepEqual(await run.result(), ["TimeoutError", 40]);
  });

  test("ends for a refused token, and waits for a node that is not there", async () => {
    const lonely = agent({ name: "lonely", run() {} });
    await assert.rejects(new Worker([lonely], { ...options, token: "wrong" }).ready, { code: "connection_denied" });
    assert.throws(() => new Worker([lonely], { ...options, slot: 1 } as object), /no option 'slot'/);
    const worker = new Worker([lonely], {
      ...options,
      url: `unix:${node.data}/absent.sock,unix:${node.data}/api.sock`,
    });
    workers.push(worker);
    await worker.ready;
    assert.equal(await client.call(lonely, null), null);
  });
});

test("a worker connects twice before it gives up on a node without the features of 0.7.0", async () => {
  const connect = (unfit: number) => {
    const admits = ({ type, features }: Record<string, unknown>) => {
      if (type === "welcome" && unfit-- > 0) (features as string[]).length = 0;
      return true;
    };
    const options = { url: node.url, token: node.token, log() {} };
    return new Worker([agent({ name: "picky", run: () => 1 })], options, (send) => ({ send, admits }));
  };
  const patient = connect(1);
  await patient.ready;
  await patient.close();
  await assert.rejects(connect(2).ready, { code: "unsupported", message: "this SDK needs meshnode 0.7.0 or later" });
});

test("a worker that needs tables waits for the upgrade of a node of 0.7.0, and offers it nothing meanwhile", async () => {
  const methods = { ping: method({ run: () => "pong" }) };
  const needy = actor({ path: "/needy/{id}", state: { type: "object" }, user: "{id}", methods });
  const [lines, offers] = [[] as string[], [] as number[]];
  const worker = new Worker([needy], { ...options, log: (line) => lines.push(line) }, (send) => ({
    send(frame) {
      if (frame.type === "hello") offers.push((frame.actors as unknown[]).length);
      send(frame);
    },
    admits(frame) {
      if (frame.type === "welcome" && offers.length <= 3)
        (frame.features as string[]).splice(0, Infinity, "actor_methods");
      return true;
    },
  }));
  workers.push(worker);
  await worker.ready;
  assert.deepEqual(offers, [1, 0, 0, 0, 1]);
  assert.match(lines[0] ?? "", /older than meshnode 0\.8\.0, which the actor \/needy\/\{id\} needs .*; trying again$/);
  assert.match(lines[1] ?? "", /has been upgraded/);
  assert.equal(await client.actor(needy, "a").ping(), "pong");
});
