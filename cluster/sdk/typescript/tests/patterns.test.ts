// Ordinary patterns of JavaScript that a replay or a cancel could get wrong in silence.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { createServer } from "node:http";
import { after, describe, test } from "node:test";
import { Client, type Run } from "../src/index.ts";
import { startModel } from "../src/scripted-model.ts";
import {
  type Agent,
  type AgentOptions,
  agent,
  type Context,
  MeshError,
  type Schema,
  type StandardSchema,
  type Step,
  tool,
  Worker,
} from "../src/worker/index.ts";
import { startNode, until } from "./helpers.ts";

const node = await startNode({ env: { no_proxy: "127.0.0.1" } });
const client = new Client({ url: node.url, token: node.token });
const workers: Worker[] = [];
let agents = 0;

after(async () => {
  await Promise.all(workers.map((worker) => worker.close({ drainTimeoutMs: 0 })));
  await node.stop();
});

async function serving(...served: Agent[]): Promise<Worker> {
  const worker = new Worker(served, { url: node.url, token: node.token, log: () => {} });
  workers.push(worker);
  await worker.ready;
  return worker;
}

type Order = { total: number; items: string[] };
type Body = (ctx: Context, input: Order) => unknown;
type Options = Partial<AgentOptions> & { input?: Schema };

/** `replay` replaces the worker. With another body, that is a deploy. */
async function start(body: Body, options: Options = {}) {
  const name = `case-${agents++}`;
  const define = (code: Body, more: Options) =>
    agent({ name, version: code === body ? "1" : "2", ...more, run: (input, ctx) => code(ctx, input as Order) });
  let worker = await serving(define(body, options));
  const run = await client.start(name, { total: 100, items: ["tea"] });
  const replay = async (code = body, more = options) => {
    await worker.close({ drainTimeoutMs: 0 });
    worker = await serving(define(code, more));
  };
  return { run, replay };
}

const asks = (run: Run, prompt = "Go on?") =>
  until(`the run asks ${prompt}`, async () => (await run.questions()).some((each) => each.prompt === prompt));
const settled = (run: Run) =>
  until("the run ends or stalls", async () => [await run.get()].find((now) => now.ended || now.stalled));
const warningsOf = async (run: Run) => ((await run.get()).warnings ?? []).map(({ message }) => message).join("\n");
const aborted = ({ signal }: Step) => new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve()));

/** The run after `body`, a question, a new worker and the answer. Its output is that of the replayed `body`. */
async function replayed(body: Body, options: Options = {}, deployed?: Body, more = options) {
  const asking =
    (code: Body): Body =>
    async (ctx, input) => {
      const output = await code(ctx, input);
      await ctx.ask("Go on?");
      return output;
    };
  const first = asking(body);
  const { run, replay } = await start(first, options);
  await asks(run);
  await replay(deployed ? asking(deployed) : first, more);
  await run.resume("yes");
  return await settled(run);
}

/** A library's schema. `parse` throws to refuse. */
function standard<T>(parse: (value: never) => T, described = "first"): StandardSchema<unknown, T> {
  const validate = (value: unknown) => {
    try {
      return { value: parse(value as never) };
    } catch (error) {
      return { issues: [{ message: String(error) }] };
    }
  };
  const describe = () => ({ description: described });
  return { "~standard": { version: 1, vendor: "test", validate, jsonSchema: { input: describe, output: describe } } };
}

describe("a library's schema", { concurrency: true }, () => {
  const drawing = (drawn: string[], more = {}, described?: string) =>
    standard((given: object) => {
      drawn.push(crypto.randomUUID());
      return { ...given, ...more, id: drawn.at(-1), at: new Date(5) };
    }, described);
  const idOf: Body = (_, input) => ({ ...input, at: (input as unknown as { at: Date }).at.getTime() });
  const order = { total: 100, items: ["tea"], at: 5 };

  test("parses the input once", async () => {
    const drawn: string[] = [];
    const { output } = await replayed(idOf, { input: drawing(drawn) });
    assert.deepEqual([output, drawn.length], [{ ...order, id: drawn[0] }, 1]);
  });

  test("adds only its new fields after a deploy", async () => {
    const drawn: string[] = [];
    const newer = { input: drawing(drawn, { gift: false }, "second") };
    const { output } = await replayed(idOf, { input: drawing(drawn) }, idOf, newer);
    assert.deepEqual(output, { ...order, id: drawn[0], gift: false });
  });

  test("cannot refuse later what it has accepted, unless it has changed", async () => {
    const once = (described?: string, uses = 1) =>
      standard((given) => (uses-- > 0 ? given : assert.fail("it is too late")), described);
    const body: Body = () => "done";
    assert.equal((await replayed(body, { input: once() })).output, "done");
    assert.equal((await replayed(body, { input: once() }, body)).output, "done");
    const { stalled } = await replayed(body, { input: once() }, body, { input: once("second", 0) });
    assert.match(stalled?.reason ?? "", /input no longer fits.*too late/);
  });

  test("parses a signal and a step's result once", async () => {
    const drawn: string[] = [];
    const schema = drawing(drawn);
    const { output } = await replayed(async (ctx) => {
      await ctx.step("send", () => client.run(ctx.runId).signal("paid", {}));
      return [(await ctx.receive("paid", { schema })).id, (await ctx.step("load", () => ({}), { schema })).id];
    });
    assert.deepEqual([output, drawn.length], [drawn, 2]);
  });

  test("stalls if a result that cannot be recorded differs in a replay", async () => {
    class Money {}
    const input = standard(() => ({ price: new Money(), id: crypto.randomUUID() }));
    const { stalled } = await replayed(() => null, { input });
    assert.match(stalled?.reason ?? "", /parsed the run's input again/);
    assert.deepEqual((await replayed(() => null, { input: standard(() => new Money()) })).warnings ?? [], []);
  });
});

describe("a step", { concurrency: true }, () => {
  const discount = (order: Order) => Object.assign(order, { total: 70 }).total;
  const changing: Record<string, Body> = {
    "the input": (ctx, order) => ctx.step("change", () => discount(order)),
    "a list in the input": (ctx, { items }) =>
      ctx.step("change", async () => (await Promise.resolve(items)).push("milk")),
    "an earlier result": async (ctx) => {
      const { seen } = await ctx.step("load", () => ({ seen: new Map([["a", new Date(1)]]) }));
      await ctx.step("change", () => seen.get("a")?.setTime(2));
    },
    "the input from an inner step": (ctx, order) => ctx.step("change", () => ctx.step("inner", () => discount(order))),
    "the input before it fails": (ctx, order) =>
      ctx.step("change", () => Promise.reject(discount(order))).catch(() => 0),
    "the last of many results": async (ctx) => {
      const rows = () => Array.from({ length: 2000 }, () => ({ total: 100, items: [] }));
      for (let page = 0; page < 6; page++) await ctx.step("page", rows);
      const last = await ctx.step("page", rows);
      await ctx.step("change", () => last.map(discount).length);
    },
  };
  for (const [name, body] of Object.entries(changing)) {
    test(`that changes ${name} gets a warning, and a replay stalls there`, async () => {
      const { stalled, warnings } = await replayed(body);
      assert.match(warnings?.[0]?.message ?? "", /the step change#0 has changed/);
      assert.equal(stalled?.step, "change#0");
    });
  }

  test("that has changed the input is passed by code that makes the change itself", async () => {
    const fixed: Body = async (ctx, order) => [discount(order), await ctx.step("change", () => 0)];
    assert.deepEqual((await replayed(changing["the input"] as Body, {}, fixed)).output, [70, 70]);
  });

  test("is not blamed for what the function changes beside it", async () => {
    const { output, warnings } = await replayed(async (ctx, order) => {
      const [began, changed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      const slow = ctx.step("slow", () => Promise.resolve(began.resolve()).then(() => changed.promise));
      order.items.push(await ctx.step("quick", () => began.promise.then(() => "milk")));
      changed.resolve();
      await slow;
      return order.items;
    });
    assert.deepEqual([output, warnings ?? []], [["tea", "milk"], []]);
  });

  test("and its undo see their caller's AsyncLocalStorage", async () => {
    const [tenant, seen] = [new AsyncLocalStorage<string>(), [] as unknown[]];
    const look = () => seen.push(tenant.getStore());
    const { run } = await start(async (ctx) => {
      await tenant.run("ann", () => ctx.step("look", look, { once: true, undo: look }));
      await tenant.run("bob", () => ctx.step("look", look));
      await ctx.ask("Go on?");
    });
    await asks(run);
    await run.cancel();
    await settled(run);
    assert.deepEqual(seen, ["ann", "bob", "ann"]);
  });

  test("gives its retry's test the real error, and the function an error of its class", async () => {
    class Declined extends Error {}
    const thrown = [new Error("busy"), new Declined("no funds"), new Error("one try too many")];
    const retry = { delayMs: 1, when: (error: unknown) => !(error instanceof Declined) };
    const { output, warnings } = await replayed((ctx) =>
      ctx
        .step("charge", ({ attempt }) => Promise.reject(thrown[attempt - 1]), { retry })
        .catch((error) => error instanceof Declined && error.message),
    );
    assert.deepEqual([output, warnings ?? []], ["no funds", []]);
  });

  test("has its result checked by its schema, also after a deploy", async () => {
    const having = (name: string) => ({ type: "object", required: [name] }) as const;
    const quote = (name: string) => (ctx: Context) =>
      ctx.step("quote", () => ({ price: 5 }), { schema: having(name) }).catch((error) => error.code);
    assert.equal((await replayed(quote("amount"))).output, "invalid_output");
    assert.deepEqual((await replayed(quote("price"), {}, quote("price"))).output, { price: 5 });
    assert.equal((await replayed(quote("price"), {}, quote("amount"))).stalled?.step, "quote#0");
  });
});

test("a sleep takes a date, and a time that has passed is no error", async () => {
  const { output } = await replayed(async (ctx) => {
    const due = (await ctx.now()).getTime() + 200;
    await ctx.sleep(new Date(due));
    const hasWaited = (await ctx.now()).getTime() >= due - 5;
    await Promise.all([ctx.sleep(due - 1000 - Date.now()), ctx.sleep(new Date(0))]);
    assert.throws(() => ctx.sleep(new Date("never")), RangeError);
    return [hasWaited, await ctx.receive("paid", { timeoutMs: -5 }).catch((error) => error.code)];
  });
  assert.deepEqual(output, [true, "signal_timeout"]);
});

describe("a receive that loses a race", { concurrency: true }, () => {
  const pay = (ctx: Context, amount: number) => ctx.step("pay", () => client.run(ctx.runId).signal("paid", amount));
  const lose = async (ctx: Context, branch: Promise<unknown>) => void (await Promise.race([branch, ctx.sleep(1)]));
  const bodies: Record<string, [Body, unknown]> = {
    "leaves a later signal to the next one": [
      async (ctx) => {
        await lose(ctx, ctx.receive("paid"));
        return (await Promise.all([ctx.receive("paid"), pay(ctx, 40)]))[0];
      },
      40,
    ],
    "gives back a signal that it has taken, in order": [
      async (ctx) => {
        await lose(ctx, ctx.receive("paid"));
        for (const amount of [1, 2]) await pay(ctx, amount);
        return [await ctx.receive("paid"), await ctx.receive("paid")];
      },
      [1, 2],
    ],
    "keeps its signal if it is awaited again": [
      async (ctx) => {
        const paid = ctx.receive("paid");
        for (const _ of [1, 2]) await lose(ctx, paid);
        for (const amount of [1, 2]) await pay(ctx, amount);
        return [await paid, await ctx.receive("paid")];
      },
      [1, 2],
    ],
    "takes a further signal if it is awaited after the next one": [
      async (ctx) => {
        const paid = ctx.receive("paid");
        await lose(ctx, paid);
        for (const amount of [1, 2]) await pay(ctx, amount);
        return [await ctx.receive("paid"), await paid];
      },
      [1, 2],
    ],
  };
  for (const [name, [body, expected]] of Object.entries(bodies)) {
    test(name, async () => {
      const { output, warnings, stalled } = await replayed(body);
      assert.deepEqual([output, warnings ?? [], stalled ?? null], [expected, [], null]);
    });
  }

  test("leaves its signal to the run that continues", async () => {
    const { run } = await start(async (ctx, { total }) => {
      if (total === 0) return await ctx.receive("paid");
      await lose(ctx, ctx.receive("paid"));
      await pay(ctx, 40);
      return await ctx.continueAsNew({ total: 0 });
    });
    assert.equal(await run.result({ timeoutMs: 60_000 }), 40);
  });

  test("inside a helper gets a warning", async () => {
    const { warnings } = await replayed(async (ctx) => {
      for (const _ of [1, 2]) await lose(ctx, ctx.receive("paid").then(String));
    });
    assert.match(warnings?.[0]?.message ?? "", /earlier ctx.receive of 'paid' may have lost a race/);
  });
});

describe("branches that a function drops", { concurrency: true }, () => {
  const slow = (ctx: Context, signal?: AbortSignal) => ctx.step("slow", aborted, { signal });
  const declined = (ctx: Context) => ctx.step("charge", () => Promise.reject(new Error("declined")));
  const bodies: Record<string, [Body, boolean]> = {
    "a failed Promise.all": [(ctx) => Promise.all([slow(ctx), declined(ctx)]).catch(() => {}), true],
    "a pool without a final Promise.all": [
      (ctx) => Promise.race([slow(ctx), ctx.step("quick", () => 1)].map((branch) => branch.then(String))),
      true,
    ],
    "a pool that loses a race": [
      (ctx) => {
        const pool = new Promise((done) => [1, 2, 3].map(() => slow(ctx).then(done, done)));
        return Promise.race([pool, ctx.sleep(1)]);
      },
      true,
    ],
    "a loser that waits between two effects": [
      (ctx) => {
        const charged = ctx.step("charge", () => 1);
        return Promise.race([charged.then(() => ctx.receive("packed")), charged.then(() => ctx.sleep(1))]);
      },
      true,
    ],
    "a loser that only waits": [
      async (ctx) => {
        await ctx.step("charge", () => 1);
        return await Promise.race([
          ctx.receive("packed").then(String),
          ctx.sleep(3_600_000),
          ctx.step("pack", () => 1),
        ]);
      },
      false,
    ],
    "a loser that is aborted": [
      (ctx) => {
        const losers = new AbortController();
        return Promise.race([slow(ctx, losers.signal), ctx.sleep(1)]).finally(() => losers.abort());
      },
      false,
    ],
  };
  for (const [name, [body, isWarned]] of Object.entries(bodies)) {
    test(`are ${isWarned ? "a" : "no"} warning for ${name}`, async () => {
      const { run } = await start(body);
      await run.result();
      assert.equal(/dropped unfinished branches/.test(await warningsOf(run)), isWarned);
    });
  }
});

describe("a function's finally", { concurrency: true }, () => {
  const holding = (events: unknown[], work: (ctx: Context) => Promise<unknown>) => async (ctx: Context) => {
    events.push("held");
    try {
      return await work(ctx);
    } catch (error) {
      events.push(error instanceof MeshError && error.code);
      return await ctx.step("late", () => events.push("executed"));
    } finally {
      events.push("released");
    }
  };
  const question = (ctx: Context) => ctx.ask("Go on?");

  test("executes after a cancel, and no further step does", async () => {
    const events: unknown[] = [];
    const { run } = await start(
      holding(events, (ctx) => ctx.step("slow", (step) => Promise.all([events.push("began"), aborted(step)]))),
    );
    await until("the step begins", () => events.includes("began"));
    await run.cancel();
    await until("it is released", () => events.includes("released"));
    assert.deepEqual([events, (await settled(run)).status], [["held", "began", "canceled", "released"], "canceled"]);
  });

  test("executes in a dropped branch", async () => {
    const events: unknown[] = [];
    const { run } = await start((ctx) => Promise.race([holding(events, question)(ctx), ctx.sleep(1)]));
    await run.result();
    await until("it is released", () => events.includes("released"));
    assert.deepEqual(events, ["held", "canceled", "released"]);
  });

  for (const unwind of [false, true]) {
    test(`executes ${unwind ? "with" : "not without"} \`unwind\` when its run leaves the worker`, async () => {
      const events: unknown[] = [];
      const { run, replay } = await start(holding(events, question), { unwind });
      await asks(run);
      await replay();
      await run.resume("yes");
      await run.result();
      const first = unwind ? ["held", "suspended", "released"] : ["held", "held"];
      assert.deepEqual(events.slice(0, first.length), first);
      assert.ok(!events.includes("executed"));
    });
  }

  test("is not needed to stop a loop that catches every error", async () => {
    let [hasBegun, errors] = [false, 0];
    const begin = (step: Step) => {
      hasBegun = true;
      return aborted(step);
    };
    const { run } = await start(async (ctx) => {
      while (errors < 100) await ctx.step("poll", begin).catch(() => errors++);
    });
    await until("the step begins", () => hasBegun);
    await run.cancel();
    await until("the loop turns", () => errors === 100);
  });
});

describe("ctx.stream", { concurrency: true }, () => {
  /** Each word is a step, which waits for its gate. */
  async function writer(words: () => string[], gate: (index: number) => unknown = () => {}) {
    const defined = agent({
      name: `writer-${agents++}`,
      async *run(_, ctx) {
        for (const [index, word] of words().entries()) {
          await ctx.step("write", async () => void (await gate(index)));
          yield word;
        }
      },
    });
    return { defined, worker: await serving(defined) };
  }

  test("gives a replay the same chunks, in the same order among other outcomes", async () => {
    const { defined } = await writer(() => [..."abcdefgh"]);
    const traces: string[][] = [];
    const { output } = await replayed(async (ctx) => {
      const trace: string[] = [];
      traces.push(trace);
      const read = async (reader: string) => {
        for await (const word of ctx.stream(defined, null)) trace.push(reader + word, await ctx.uuid());
      };
      const draw = async () => {
        for (const _ of "abcdefgh") trace.push(await ctx.uuid());
      };
      await Promise.all([read("1"), read("2"), draw()]);
      return trace;
    });
    assert.deepEqual([output, traces[0]?.length], [traces[0], 40]);
  });

  test("continues in the middle after a crash", async () => {
    const opened = Promise.withResolvers<void>();
    const { defined } = await writer(
      () => ["a", "b", "c"],
      (index) => index === 1 && opened.promise,
    );
    const saved: string[] = [];
    const save = (word: string) => () => void saved.push(word);
    const { run, replay } = await start(async (ctx) => {
      let text = "";
      for await (const word of ctx.stream(defined, null)) text += (await ctx.step("save", save(word))) ?? word;
      return text;
    });
    await until("a chunk is saved", async () =>
      (await run.get()).steps.some((step) => step.name === "save" && step.ended),
    );
    await replay();
    opened.resolve();
    assert.deepEqual([await run.result(), saved.join("")], ["abc", "abc"]);
  });

  test("starts over if the child streams something else", async () => {
    let [words, seen] = [["a", "b"], ""];
    const { defined, worker } = await writer(
      () => words,
      (index) => index === 1 && words[0] === "a" && new Promise(() => {}),
    );
    const onReset = () => {
      seen = "";
    };
    const { run } = await start(async (ctx) => {
      onReset();
      for await (const word of ctx.stream(defined, null, { onReset })) seen += word;
      return seen;
    });
    await until("a chunk is read", () => seen);
    words = ["x", "y"];
    await Promise.all([worker.close({ drainTimeoutMs: 0 }), serving(defined)]);
    assert.equal(await run.result(), "xy");
  });

  test("cancels the child when the loop is left", async () => {
    const { defined } = await writer(
      () => ["a", "b"],
      (index) => index === 1 && new Promise(() => {}),
    );
    const { output, steps } = await replayed(async (ctx) => {
      for await (const word of ctx.stream(defined, null)) return word;
    });
    assert.deepEqual([output, (await settled(client.run(steps[0]?.child ?? ""))).status], ["a", "canceled"]);
  });
});

test("ctx.search returns the passages of a pipeline", async (context) => {
  const server = createServer(async (request, response) => {
    const { input } = JSON.parse(await new Blob(await Array.fromAsync(request)).text());
    response.end(JSON.stringify({ embeddings: input.map(() => [1, 0]) }));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  context.after(() => server.close().closeAllConnections());
  const embeddings = { provider: "ollama", model: "any", endpoint: `http://127.0.0.1:${server.address().port}` };
  const headers = { authorization: `Bearer ${node.token}`, "content-type": "application/json" };
  const send = async (path: string, body: object) => {
    const answer = await fetch(`${node.url}/v1/${path}`, { method: "POST", headers, body: JSON.stringify(body) });
    assert.ok(answer.ok, await answer.text());
  };
  await send("rag/pipelines", {
    apiVersion: "meshnode/v1",
    kind: "RAGPipeline",
    metadata: { name: "docs" },
    spec: { embeddings },
  });
  await send("rag/ingest", {
    pipeline: "docs",
    document: "Bicycles may be returned.",
    source: "returns.md",
    metadata: { shop: "north" },
  });
  const { output } = await replayed(async (ctx) => [
    (await ctx.search("docs", "bicycles", { topK: 1 })).map(({ content }) => content),
    await ctx.search("absent", "bicycles").catch((error) => error.code),
  ]);
  assert.deepEqual(output, [["Bicycles may be returned."], "not_found"]);

  const filtered = await replayed(async (ctx) => {
    const count = async (shop?: string | string[]) =>
      (await ctx.search("docs", "a", { filter: { shop: shop as string } })).length;
    return [await count(["north", "south"]), await count("south"), await count().catch((error) => error.name)];
  });
  assert.deepEqual(filtered.output, [1, 0, "TypeError"]);
});

test("only a strict tool is offered as strict", async (context) => {
  const model = await startModel(["Done."]);
  context.after(model.close);
  const primary = { provider: "openai_compat", model: "any", endpoint: model.env.OPENAI_BASE_URL };
  const definition = {
    apiVersion: "meshnode/v1",
    kind: "Agent",
    metadata: { name: "lender" },
    spec: { model: { primary } },
  };
  const headers = { authorization: `Bearer ${node.token}`, "content-type": "application/json" };
  const answer = await fetch(`${node.url}/v1/definitions`, {
    method: "POST",
    headers,
    body: JSON.stringify(definition),
  });
  assert.ok(answer.ok, await answer.text());
  const tools = [tool({ name: "exact", strict: true, run: () => "" }), tool({ name: "loose", run: () => "" })];
  assert.equal((await replayed((ctx) => ctx.chat("lender", "Hi", { tools }))).output, "Done.");
  const offered = model.requests[0]?.tools as { function: { strict?: boolean } }[];
  assert.deepEqual(
    offered.map((each) => each.function.strict),
    [true, undefined],
  );
});

test("an output schema keeps the literals of its enum", () => {
  const output = {
    type: "object",
    properties: { status: { enum: ["paid", "declined"] } },
    required: ["status"],
  } as const;
  agent({ name: "paid", output, run: async (_) => ({ status: "paid" }) });
  // @ts-expect-error: there is no such status
  agent({ name: "typo", output, run: async (_) => ({ status: "payed" }) });
  agent({
    name: "chunks",
    chunk: output,
    async *run() {
      yield { status: "paid" };
    },
  });
});
