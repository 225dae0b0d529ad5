// What a stall does to the steps that are in progress beside it. The tests play the node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { setTimeout as pause } from "node:timers/promises";
import type { Definition } from "../src/worker/definition.ts";
import { Execution } from "../src/worker/execution.ts";
import type { Fields } from "../src/worker/frames.ts";
import { agent, type Context } from "../src/worker/index.ts";

/** Executes `body` in the step `outer`, which has a timeout. Like a node, it begins no step after a stall. */
async function play(body: (ctx: Context, stall: () => void) => unknown, ended: string[] = []) {
  const sent: Fields[] = [];
  const send = (frame: Fields) => {
    sent.push(frame);
    if (frame.type !== "step" || sent.some(({ type }) => type === "stall")) return;
    setImmediate(() => execution.receive({ type: "execute", key: frame.key as string }));
  };
  const link = { isDraining: false, send, flush: () => {}, backlog: () => undefined, log: () => {} };
  const order = { ended, optional: [], open: [], seen: 0, copied: 0, exact: true };
  const stall = () => execution.stall(execution.root, "other#0", "another branch differs");
  const run = (_: unknown, ctx: Context) => ctx.step("outer", () => body(ctx, stall), { timeoutMs: 300 });
  const definition = agent({ name: "case", run }) as unknown as Definition;
  const frame = { type: "run", key: "", id: 1, agent: "case", run: "a", attempt: 2, order };
  const execution: Execution = new Execution(link, frame, definition, () => {});
  execution.start();
  await pause(600);
  const end = sent.find(({ type, key }) => type === "end" && key === "outer#0");
  const isNamed = sent.some(({ type, key }) => type === "stall" && String(key).startsWith("outer#0/"));
  await execution.stop();
  return { end: end && (end.error ? "error" : "value"), isNamed };
}

const HELD_UP = { end: undefined, isNamed: true };
const inner = (ctx: Context) => ctx.step("inner", () => 1);

test("a step that asks for a new step after a stall does not time out", async () => {
  const body = (ctx: Context, stall: () => void) => {
    stall();
    return inner(ctx);
  };
  assert.deepEqual(await play(body), HELD_UP);
  assert.deepEqual(await play((ctx, stall) => ctx.step("middle", () => body(ctx, stall))), HELD_UP);
});

test("a step whose once step is held back does not time out", async () => {
  const body = (ctx: Context, stall: () => void) => {
    setTimeout(stall, 50);
    return ctx.step("fallback", () => ctx.step("pay", () => 1, { once: true }));
  };
  assert.deepEqual(await play(body, ["outer#0/other#0/pay#0"]), HELD_UP);
});

test("a step with only its own I/O ends or times out after a stall", async () => {
  const io = (ms: number) => (_: Context, stall: () => void) => {
    stall();
    return pause(ms);
  };
  assert.deepEqual(await play(io(1)), { end: "value", isNamed: false });
  assert.deepEqual(await play(io(450)), { end: "error", isNamed: false });
});
