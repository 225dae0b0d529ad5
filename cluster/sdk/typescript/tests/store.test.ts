// The client's key-value store, subjects and contracts, a chat over AG-UI, and the helpers that crash and skip sleeps.

import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { crashAtEveryStep, startTestMesh } from "../src/testing.ts";
import { agent, tool } from "../src/worker/index.ts";

const DAY_MS = 86_400_000;
const patient = agent({
  name: "patient",
  description: "Takes its time.",
  async run(_, ctx) {
    const woken: number[] = [];
    await Promise.all([3, 1, 2].map((days) => ctx.sleep(days * DAY_MS).then(() => woken.push(days))));
    const signal = ctx.timeout(DAY_MS);
    const work = () => new Promise((done) => setTimeout(done, 50, "worked"));
    const inner = () => ctx.sleep(1000).then(() => "slept");
    return [woken, await ctx.step("work", work, { signal }), await ctx.step("outer", inner, { signal })];
  },
});
const look = tool({ name: "look", input: { type: "object" }, run: () => "shipped" });
const support = agent({
  name: "support",
  input: { type: "string" },
  run: (text, ctx) => ctx.chat("openai:any", text, { tools: [look] }),
});
const replies = [{ tool: "look", input: { order: 7 } }, "It has shipped."];
const mesh = await startTestMesh({ agents: [patient, support], replies, skipSleeps: true });
after(() => mesh.stop());

describe("a client", { concurrency: true }, () => {
  const { kv } = mesh;

  test("writes, reads, lists and deletes keys", async () => {
    const large = Uint8Array.from({ length: 20_000 }, (_, index) => index);
    const revision = await kv.create("a.text/é", "open");
    await kv.put("a.json", { done: true });
    await kv.put("a.large", large);
    assert.deepEqual([await kv.get("a.text/é"), await kv.get("a.json")], ["open", '{"done":true}']);
    await assert.rejects(kv.create("a.json", ""), { code: "kv_key_exists" });
    await assert.rejects(kv.put("a.text/é", "", { revision: revision + 1000 }), { code: "conflict" });
    await kv.delete("a.text/é", { revision });
    await assert.rejects(kv.get("a.text/é"), { code: "not_found" });
    for (const pattern of ["a.", "a.*"]) {
      const entries = await kv.list(pattern);
      assert.deepEqual([entries.map(({ key }) => key), entries[1]?.value], [["a.json", "a.large"], large]);
    }
  });

  test("loses no concurrent update", async () => {
    await kv.put("visits", "0");
    await Promise.all(Array.from({ length: 5 }, () => kv.update("visits", (count) => Number(count) + 1)));
    assert.equal(await kv.get("visits"), "5");
  });

  test("watches the current entries and then their changes", async () => {
    await kv.put("b.1", "old");
    const changes = kv.changes("b.>");
    const next = async () => {
      const { key, operation, value } = (await changes.next()).value;
      return `${operation} ${key} ${new TextDecoder().decode(value)}`;
    };
    assert.equal(await next(), "PUT b.1 old");
    assert.equal((await Promise.all([next(), kv.put("b.2", "new")]))[0], "PUT b.2 new");
    assert.equal((await Promise.all([next(), kv.delete("b.1")]))[0], "DELETE b.1 ");
    await changes.return(undefined);
    for await (const value of kv.watch("b.2")) return assert.equal(value, "new");
  });

  test("gets what it publishes, until the end or an error", async () => {
    const events = Array.fromAsync(mesh.subscribe({ subject: "orders.*" }));
    const payloads = [{ id: 7 }, "text", Uint8Array.of(255)];
    for (const payload of payloads) await mesh.publish("orders.eu", payload, { headers: { From: "Zoë ✓" } });
    await mesh.publish("orders.eu", "", { headers: { "X-Mesh-Stream-End": "true" } });
    assert.deepEqual(await events, payloads);
    const failed = assert.rejects(mesh.subscribe({ agent: "ticker" }).next(), { code: "closed" });
    await mesh.publish("mesh.agent.ticker.events", { code: "closed" }, { headers: { "X-Mesh-Status": "error" } });
    await failed;
    await assert.rejects(mesh.subscribe({ channel: "silent", timeoutMs: 20 }).next(), { code: "timeout" });
    await assert.rejects(mesh.publish("orders.*", 1), /wildcard/);
  });

  test("reads a contract", async () => {
    assert.equal((await mesh.contract(patient)).description, "Takes its time.");
    await assert.rejects(mesh.contract("absent"), { code: "not_found" });
  });
});

test("AG-UI shows a chat's tool call once, with its arguments and its result", async () => {
  const response = await fetch(`${mesh.node.url}/agui/support`, {
    method: "POST",
    headers: { authorization: `Bearer ${mesh.node.token}`, "content-type": "application/json" },
    body: JSON.stringify({ threadId: "t", runId: "r", messages: [{ id: "m", role: "user", content: "Order 7?" }] }),
  });
  const events = [...(await response.text()).matchAll(/^data:(.*)$/gm)].map(([, data = ""]) => JSON.parse(data));
  assert.deepEqual(
    events
      .filter(({ type }) => type.startsWith("TOOL_CALL_"))
      .map((event) => [event.type, event.toolCallName ?? event.delta ?? event.content]),
    [
      ["TOOL_CALL_START", "look"],
      ["TOOL_CALL_ARGS", '{"order":7}'],
      ["TOOL_CALL_END", undefined],
      ["TOOL_CALL_RESULT", "shipped"],
    ],
  );
});

test("skipped sleeps end in their order, and not while a step works", async () => {
  assert.deepEqual(await mesh.call(patient, null, { timeoutMs: 60_000 }), [[1, 2, 3], "worked", "slept"]);
});

test("crashAtEveryStep shows which crash repeats an effect", async () => {
  const effects: string[] = [];
  const order = agent({
    name: "order",
    async run(item: string, ctx) {
      await ctx.step("charge", () => effects.push(`charged ${item}`));
      const paid = await Promise.race([ctx.receive("paid"), ctx.sleep(DAY_MS)]);
      await ctx.sleep(DAY_MS);
      return [paid, (await ctx.ask("Ship?")).value];
    },
  });
  const trials = await crashAtEveryStep(order, "tea", { effects, signals: [["paid", 40]], answer: () => "yes" });
  for (const { output, error } of trials) assert.deepEqual([output, error], [[40, "yes"], undefined]);
  assert.deepEqual(
    trials.map(({ crash, effects }) => `${crash?.when} ${crash?.step}: ${effects.length}`),
    [
      "undefined undefined: 1",
      "before charge#0: 2",
      "after charge#0: 1",
      "after receive:paid#0: 1",
      "after sleep#0: 1",
      "after sleep#1: 1",
      "after ask#0: 1",
    ],
  );
});
