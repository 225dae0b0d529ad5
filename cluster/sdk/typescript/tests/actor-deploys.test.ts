// What a node and a worker do together when an actor's code changes, or writes after its turn.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { after, test } from "node:test";
import { Client, remoteActor } from "../src/index.ts";
import { actor, method, table, Worker } from "../src/worker/index.ts";
import { startNode, until } from "./helpers.ts";
import { type Untyped, z } from "./zod.ts";

const node = await startNode();
const address = { url: node.url, token: node.token };
const client: Untyped = new Client(address);
after(() => node.stop());

/** Serves one actor while `action` runs, which gets the worker's log. */
async function serving<T>(type: Untyped, action: (logged: string[]) => T): Promise<Awaited<T>> {
  const logged: string[] = [];
  const worker = new Worker([type], { ...address, log: (line) => logged.push(line) });
  try {
    await worker.ready;
    return await action(logged);
  } finally {
    await worker.close();
  }
}

/** It has one try, so a message that used it would become a dead letter. */
function counter(name: string, fields: object, field: string, options: object): Untyped {
  const add = method({ run: (_, ctx: Untyped) => ++ctx.state[field] });
  return actor({ path: `/${name}/{id}`, state: z.object(fields), retry: 1, methods: { add }, ...options } as Untyped);
}

const add = (type: Untyped) => serving(type, () => client.actor(type, "a").add());
const count = z.int().default(0);

test("code that drops a field is refused until it has a migration", async () => {
  const fieldsWith = (line: object) => ({ count, lines: z.array(z.object(line)).default([]) });
  const cart = (fields: object, options: object) => counter("carts", fields, "count", options);
  await add(cart(fieldsWith({ name: z.string(), paid: z.boolean() }), { version: "1" }));
  const smaller = fieldsWith({ name: z.string() });
  await assert.rejects(add(cart({ count }, { version: "2" })), { message: /the stored field 'lines'/ });
  await assert.rejects(add(cart(smaller, { version: "2" })), { message: /the stored field 'lines\[\]\.paid'/ });
  assert.equal(await add(cart(smaller, { version: "2", migrate: (stored: object) => stored })), 2);
});

test("code that drops a field of a row is refused until the table has a migration", async () => {
  const auction = (version: string, fields: object, options: object = {}) => {
    const bids = table({ key: "integer", value: z.object(fields), ...options });
    return counter("auctions", { count }, "count", { version, tables: { bids } });
  };
  await add(auction("1", { amount: z.number() }));
  await assert.rejects(add(auction("1", { cents: count })), { message: /field 'amount' of the table 'bids'/ });
  assert.equal(await add(auction("2", { cents: count }, { migrate: () => ({}) })), 2);
  await assert.rejects(add(auction("3", { cents: count })), { message: /no migrate for the table 'bids'/ });
});

test("the messages of a migrated state wait under old code, which still serves other actors", async () => {
  const first = counter("purses", { euros: count }, "euros", { version: "1" });
  const migrate = ({ euros }: Untyped) => ({ cents: euros * 100 });
  const second = counter("purses", { cents: count }, "cents", { version: "2", migrate });
  assert.deepEqual([await add(first), await add(second)], [1, 101]);
  await serving(first, async (logged) => {
    for (const _ of [1, 2]) await client.tell(first.at("a").add());
    await until("the old code refuses", () => logged.some((line) => /stored by the newer version 2/.test(line)));
    assert.equal(await client.actor(first, "b").add(), 1);
  });
  assert.equal(await add(second), 104);
});

test("old code goes on with a state whose migration is declared safe, and keeps its new field", async () => {
  const first = counter("scores", { points: count }, "points", { version: "1" });
  const migrate = (stored: object) => ({ ...stored, bonus: 10 });
  const options = { version: "2", migrate, safeRollback: true };
  const second = counter("scores", { points: count, bonus: count }, "bonus", options);
  assert.deepEqual([await add(first), await add(second), await add(first), await add(second)], [1, 11, 2, 12]);
});

const LATE = `
import { actor, method, serve } from "${import.meta.dirname}/../src/worker/index.ts";
const later = (action) => method({ run: (_, ctx) => void setTimeout(action, 0, ctx) });
const methods = {
  field: later((ctx) => ctx.state.total++),
  item: later((ctx) => ctx.state.items.push(1)),
  awaited: later(async (ctx) => ctx.state.items.push(1)),
  other: later(() => null.total),
  read: method({ run: (_, ctx) => ctx.state }),
};
const state = { type: "object", properties: { total: { default: 0 }, items: { default: [] } } };
await serve([actor({ path: "/late/{id}", state, methods })]);`;

test("a late write in a timer is logged, and only another uncaught error ends the worker", async (context) => {
  const env = { ...process.env, MESHNODE_NODE: node.url, MESHNODE_API_KEY: node.token };
  const worker = spawn(process.execPath, ["--input-type=module", "-e", LATE], {
    env,
    stdio: ["ignore", "ignore", "pipe"],
  });
  context.after(() => worker.kill("SIGKILL"));
  let logged = "";
  worker.stderr.on("data", (text) => (logged += text));
  const methods = { field: {}, item: {}, awaited: {}, other: {}, read: {} };
  const late = client.actor(remoteActor({ path: "/late/{id}", methods }), "a");
  await until("the worker serves", () => late.read().catch(() => undefined));
  for (const [index, name] of ["field", "item", "awaited"].entries()) {
    await late[name]();
    await until("the write is logged", () => logged.split("a late write is lost").length === index + 2);
  }
  assert.deepEqual(await late.read(), { total: 0, items: [] });
  await late.other();
  assert.equal(await until("the worker ends", () => worker.exitCode), 1);
});
