// A client's call outside a step has its effect once, and a canceled run keeps its session until its code has stopped.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Client } from "../src/index.ts";
import { startTestMesh } from "../src/testing.ts";
import { agent, MeshError } from "../src/worker/index.ts";
import { until } from "./helpers.ts";

const log: unknown[] = [];
let clock = 0;

const mail = agent({
  name: "mail",
  run(text): number {
    log.push(text);
    if (text === "bad") throw new MeshError("bounced", "it has bounced");
    return log.length;
  },
});

const order = agent({
  name: "order",
  unwind: true,
  async run(_, ctx): Promise<unknown[]> {
    try {
      const seen: unknown[] = [await client.call(mail, "call"), await (await client.start(mail, "start")).result()];
      for await (const chunk of client.stream(mail, "stream")) seen.push(chunk);
      seen.push(await client.call(mail, "bad").catch((error) => [error.code, error.agent]));
      if (!ctx.isReplaying) await client.call(mail, "same");
      await client.call(mail, clock++);
      await client.kv.create("count", "0");
      await Promise.all([1, 10].map((more) => client.kv.update("count", (count) => `${Number(count) + more}`)));
      await ctx.ask("Ship it?");
      await client.call(mail, "same");
      await ctx.ask("Really?");
      return seen;
    } finally {
      await client.call(mail, "finally");
    }
  },
});

let left: Promise<number> | undefined;
const leaving = agent({
  name: "leaving",
  run(): void {
    left = client.call(mail, "left");
  },
});

const slow = agent({
  name: "slow",
  async run(ms): Promise<void> {
    log.push(`begin ${ms}`);
    await new Promise((resolve) => setTimeout(resolve, Number(ms)));
    log.push(`end ${ms}`);
  },
});

const mesh = await startTestMesh({ agents: [mail, order, leaving, slow] });
const { url, token } = mesh.node;
const client = new Client({ url, token });
after(() => mesh.stop());

test("each call has one effect, also if a replay leaves it out or has another time in it", async () => {
  const run = await mesh.start(order, null);
  for (const prompt of ["Ship it?", "Really?"]) {
    assert.equal((await run.wait()).questions[0]?.prompt, prompt);
    await mesh.restartWorker();
    await run.resume("yes");
  }
  assert.deepEqual(await run.result(), [1, 2, 3, ["bounced", "mail"]]);
  assert.deepEqual(log.splice(0), ["call", "start", "stream", "bad", "same", 0, "same", "finally"]);
  assert.equal(await mesh.kv.get("count"), "11");
  assert.deepEqual((await run.get()).warnings ?? [], []);
});

test("a call that the function leaves behind is sent", async () => {
  await mesh.call(leaving, null);
  assert.equal(await left, 1);
  assert.deepEqual(log.splice(0), ["left"]);
});

test("an interrupted run does not overlap the next one of its session", async () => {
  await mesh.start(slow, 3000, { session: "ann" });
  await until("the first run has begun", () => log.length > 0);
  await mesh.call(slow, 0, { session: "ann", onBusy: "interrupt" });
  assert.deepEqual(log.splice(0), ["begin 3000", "end 3000", "begin 0", "end 0"]);
});
