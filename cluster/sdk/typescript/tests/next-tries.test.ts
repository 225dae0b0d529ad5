// A step's next try and a retry keep the answers of its earlier tries.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Client } from "../src/index.ts";
import { startTestMesh } from "../src/testing.ts";
import { actor, agent, type Context, MeshError, method } from "../src/worker/index.ts";

const seen = new Set<string>();
const isFirst = (name: string) => !seen.has(name) && !!seen.add(name);
let effects: string[] = [];
let isDown = false;
const happen = (item: string) => effects.push(item) && item;

const account = actor({
  path: "/accounts/{user}",
  state: { type: "object", properties: {} },
  methods: {
    look: method({ readonly: true, run: () => happen("look") }),
    debit: method({
      input: { type: "object", properties: { item: { type: "string" } }, required: ["item"] },
      run({ item }) {
        if (item === "refused" && isFirst(item)) throw new MeshError("busy");
        return happen(item);
      },
    }),
  },
});

const mailer = agent({
  name: "mailer",
  run: (_, ctx) => ctx.step("mail", () => (isFirst("mail") ? Promise.reject(new Error("down")) : happen("mail"))),
});

const checkout = agent({
  name: "checkout",
  async run(_, ctx) {
    await ctx.step("charge", () => happen("charge"), { once: true });
    return ctx.step("print", () => (isFirst("print") ? Promise.reject(new Error("down")) : "charge"));
  },
});

/** Its schema draws an id. A caller sends the input without it, so each try sends the same. */
const drawing = {
  "~standard": {
    version: 1,
    vendor: "test",
    jsonSchema: { input: () => ({ type: "object" }), output: () => ({ type: "object" }) },
    validate: (value: unknown) => ({ value: { id: crypto.randomUUID(), ...(value as object) } }),
  },
} as const;
const booker = agent({
  name: "booker",
  input: drawing,
  run: (_, ctx) => ctx.step("book", () => happen("book"), { once: true }),
});

const starting = agent({ name: "starting", run: async () => (await client.start(checkout, null)).result() });
const streaming = agent({ name: "streaming", run: () => Array.fromAsync(client.stream(checkout, null)) });
const looking = agent({
  name: "looking",
  async run(_, ctx) {
    await client.ask(account.at("poll").look());
    await ctx.step("look", () => client.ask(account.at("poll").look()));
    return effects.length;
  },
});

async function inTurn(take: (item: string) => PromiseLike<unknown>): Promise<unknown[]> {
  return [await take("a"), await take("a"), await take("refused")];
}

const pay = (ctx: Context, item: string) =>
  ctx.step("pay", () => (item === "b" && isFirst(item) ? Promise.reject(new Error("down")) : happen(item)), {
    once: true,
  });

const cases: Record<string, [(ctx: Context) => PromiseLike<unknown>, string[]]> = {
  ask: [() => inTurn((item) => client.ask(account.at("ask").debit({ item }))), ["a", "a", "refused"]],
  call: [(ctx) => inTurn((item) => ctx.actor(account, "call").debit({ item })), ["a", "a", "refused"]],
  inner: [(ctx) => ctx.step("inner", async () => [await client.ask(account.at("in").debit({ item: "a" }))]), ["a"]],
  run: [async () => [await client.call(mailer, null)], ["mail"]],
  started: [async () => [await (await client.start(mailer, null)).result()], ["mail"]],
  failedRun: [async () => [await client.call(checkout, null)], ["charge"]],
  failedStart: [async () => [await (await client.start(checkout, null)).result()], ["charge"]],
  failedStream: [() => Array.fromAsync(client.stream(checkout, null)), ["charge"]],
  replacedRun: [async () => [await client.call(mailer, null).catch(() => client.call(mailer, null))], ["mail"]],
  drawnId: [async (ctx) => [await ctx.call(booker, {} as never)], ["book"]],
  once: [async (ctx) => [await pay(ctx, "a")], ["a"]],
};

const hidden = async (ctx: Context) => {
  const outcomes = await Promise.allSettled(["a", "b", "c"].map((item) => pay(ctx, item)));
  return outcomes.map((each) => (each.status === "fulfilled" ? each.value : "failed"));
};

const tried = agent({
  name: "tried",
  input: { type: "string" },
  run: (name, ctx) =>
    ctx.step(
      "outer",
      async () => {
        const result = await (name === "read" ? ctx.actor(account, "read").look() : (cases[name]?.[0] ?? hidden)(ctx));
        if (isFirst("receipt") || isDown) throw new Error("the receipt has failed");
        return result;
      },
      { retry: { attempts: 3, delayMs: 0 } },
    ),
});

const mesh = await startTestMesh({ agents: [tried, mailer, checkout, booker, starting, streaming, looking, account] });
after(() => mesh.stop());
const client: Client = new Client({ url: mesh.node.url, token: mesh.node.token });

function begin(name: string, fails = false) {
  seen.clear();
  [effects, isDown] = [[], fails];
  return mesh.start(tried, name);
}

for (const [name, [, expected]] of Object.entries(cases)) {
  test(`only what has failed is sent again: ${name}`, async () => {
    assert.deepEqual([await (await begin(name)).result(), effects], [expected, expected]);
    const failed = await begin(name, true);
    await assert.rejects(failed.result(), /the receipt has failed/);
    isDown = false;
    assert.deepEqual([await (await failed.retry()).result(), effects], [expected, expected]);
  });
}

test("concurrent once steps without an input keep their own results", async () => {
  assert.deepEqual(await (await begin("hidden")).result(), ["a", "b", "c"]);
  assert.deepEqual(effects.toSorted(), ["a", "b", "c"]);
});

test("a retry continues a run that was started outside a step", async () => {
  seen.clear();
  effects = [];
  const failed = await mesh.start(starting, null);
  await assert.rejects(failed.result(), /down/);
  assert.deepEqual([await (await failed.retry()).result(), effects], ["charge", ["charge"]]);
  seen.clear();
  await assert.rejects(mesh.call(streaming, null), /read the stream in a step/);
});

test("a flow polls through a client's call of a read-only method", async () => {
  effects = [];
  const flow = { retry: ["looking", { filter: "input == 4" }], max_attempts: 2, initial_delay_seconds: 0 };
  const poll = { apiVersion: "meshnode/v1", kind: "Flow", metadata: { name: "poll" }, spec: { flow } };
  const headers = { Authorization: `Bearer ${mesh.node.token}`, "Content-Type": "application/json" };
  const response = await fetch(`${mesh.node.url}/v1/definitions`, {
    method: "POST",
    headers,
    body: JSON.stringify(poll),
  });
  assert.ok(response.ok, await response.text());
  assert.equal(await client.call("poll", null), 4);
});

test("each try calls a read-only method", async () => {
  await (await begin("read")).result();
  assert.deepEqual(effects, ["look", "look"]);
});
