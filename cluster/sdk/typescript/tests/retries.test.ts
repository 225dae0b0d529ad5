// What a worker tells the node for a retry, and how a client previews and settles one. The tests play the node.

import assert from "node:assert/strict";
import { createServer, type IncomingMessage, request, type ServerResponse } from "node:http";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Client } from "../src/index.ts";
import type { Definition } from "../src/worker/definition.ts";
import { Execution } from "../src/worker/execution.ts";
import type { Fields, Frame } from "../src/worker/frames.ts";
import { agent, type Context, MeshError } from "../src/worker/index.ts";
import { isOutcomeUnknown } from "../src/worker/outcomes.ts";
import { until } from "./helpers.ts";

type Sent = Fields & Pick<Frame, "error">;
type Options = { copied?: string[]; recordSteps?: boolean; retries?: boolean };

function play(body: (ctx: Context) => unknown, { copied = [], recordSteps = true, retries = true }: Options = {}) {
  const sent: Sent[] = [];
  const link = {
    isDraining: false,
    send: (frame: Fields) => void sent.push(JSON.parse(JSON.stringify(frame))),
    flush: () => {},
    backlog: () => undefined,
    log: () => {},
  };
  const order = { ended: copied, optional: [], open: [], seen: 0, copied: copied.length, exact: true };
  const run = { id: 1, agent: "case", run: "b", attempt: 1, order, diagnostics: true, retries };
  const definition = agent({ name: "case", recordSteps, run: (_, ctx) => body(ctx) }) as unknown as Definition;
  const execution = new Execution(link, { ...run, type: "run", key: "" }, definition, () => {});
  const tell = (type: string, key: string, fields?: Fields) => execution.receive({ type, key, ...fields });
  const take = async (type: string, key?: string) => {
    const found = await until(`${type} ${key}`, () => sent.find((f) => f.type === type && (!key || f.key === key)));
    sent.splice(sent.indexOf(found), 1);
    return found;
  };
  const finishStep = async (key: string) => {
    tell("execute", key, { idempotency_key: key });
    const end = await take("end", key);
    tell("recorded", key);
    return end;
  };
  const execute = async (key: string) => ({ step: await take("step", key), end: await finishStep(key) });
  execution.start();
  return { sent, tell, take, finishStep, execute };
}

const ignore = () => {};
const throwing = (error: unknown) => () => Promise.reject(error);

test("a step without input is hidden, and keeps its digest", async () => {
  const node = play(async (ctx) => {
    await ctx.step("pay", ignore);
    await ctx.step("pay", ignore, { input: null });
    await ctx.uuid();
  });
  const { step } = await node.execute("pay#0");
  assert.deepEqual([step.hidden, step.digest, step.after], [true, "step", undefined]);
  assert.equal((await node.execute("pay#1")).step.hidden, undefined);
  assert.equal((await node.execute("uuid#0")).step.hidden, true);
});

test("the end of a step says whether it has read its key", async () => {
  const node = play(async (ctx) => {
    await ctx.step("pay", ({ attempt }) => attempt);
    await ctx.step("pay", (step) => pause(1).then(() => step.idempotencyKey));
    await ctx.step("pay", ({ idempotencyKey }) => Promise.reject(new Error(idempotencyKey)));
  });
  for (const [index, keyed] of [undefined, true, true].entries()) {
    assert.equal((await node.execute(`pay#${index}`)).end.keyed, keyed);
  }
});

for (const recordSteps of [true, false]) {
  test(`a once step with an unknown outcome shows its input if recordSteps is true, here ${recordSteps}`, async () => {
    const timeout = new DOMException("late", "TimeoutError");
    const body = async (ctx: Context) => [
      await ctx.step("pay", throwing(timeout), { input: 7, once: true }).catch((error) => error.name),
      await ctx.step("pay", () => new Promise(ignore), { input: 7, timeoutMs: 1 }).catch((error) => error.code),
      await ctx.step("pay", throwing(new Error("no")), { input: 7, once: true }).catch((error) => error.message),
    ];
    const node = play(body, { recordSteps });
    const expected = [["unknown", recordSteps ? 7 : undefined], ["unknown"], []];
    for (const [index, [outcome, input]] of expected.entries()) {
      const { end } = await node.execute(`pay#${index}`);
      assert.deepEqual([end.error?.details?.outcome, end.input], [outcome, input]);
    }
    assert.deepEqual((await node.take("finish")).output, ["TimeoutError", "step_timeout", "no"]);
  });

  test(`each describe gets the location, and the input if recordSteps is true, here ${recordSteps}`, async () => {
    const node = play((ctx) => Promise.all([0, 1].map((input) => ctx.step("pay", ignore, { input }))), { recordSteps });
    await node.take("step", "pay#1");
    for (const input of [1, 0, 1]) {
      node.tell("describe", `pay#${input}`, { input: true });
      const described = await node.take("described", `pay#${input}`);
      assert.match(String(described.location), /retries\.test\.ts:\d+$/);
      assert.equal(described.input, recordSteps ? input : undefined);
    }
    node.tell("describe", "pay#0", { input: false });
    assert.equal((await node.take("described")).input, undefined);
  });
}

async function listening(handle: (request: IncomingMessage, response: ServerResponse) => unknown) {
  const server = createServer(handle);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return { url: `http://127.0.0.1:${server.address().port}`, close: () => server.close().closeAllConnections() };
}

test("a request has an unknown outcome unless its connection was refused", async () => {
  const { url, close } = await listening(({ url: path }, response) => {
    if (path === "/closed") response.destroy();
    if (path === "/cut") response.writeHead(200, { "Content-Length": "9" }).write("part", () => response.destroy());
  });
  const viaFetch = (path: string, signal?: AbortSignal) => fetch(url + path, { signal }).then((r) => r.text());
  const viaHttp = (path: string) =>
    new Promise((_, reject) =>
      request(url + path, {})
        .on("error", reject)
        .end(),
    );
  const judge = (failure: Promise<unknown>) => failure.then(ignore, (error) => isOutcomeUnknown(error));
  const lost = [viaFetch("/closed"), viaFetch("/cut"), viaFetch("/", AbortSignal.timeout(50)), viaHttp("/closed")];
  const outcomes = await Promise.all(lost.map(judge));
  close();
  assert.deepEqual(outcomes, [true, true, true, true]);
  const unused = await listening(ignore);
  unused.close();
  const refused = [fetch(unused.url), new Promise((_, reject) => request(unused.url, {}).on("error", reject).end())];
  assert.deepEqual(await Promise.all(refused.map(judge)), [false, false]);
});

test("an error is judged with its causes and its members", () => {
  const coded = (code: string, syscall?: string) => Object.assign(new Error(code), { code, syscall });
  const caused = (cause: unknown) => new TypeError("fetch failed", { cause });
  class APIConnectionTimeoutError extends Error {}
  const cycle = new Error();
  cycle.cause = cycle;
  const unknown = [
    caused(coded("UND_ERR_HEADERS_TIMEOUT")),
    coded("ETIMEDOUT", "read"),
    coded("EPIPE", "write"),
    new APIConnectionTimeoutError(),
    Object.assign(new Error(), { status: 504 }),
    caused(Object.assign(new Error(), { response: { statusCode: 502 } })),
    new AggregateError([coded("ECONNREFUSED", "connect"), caused(coded("ECONNRESET"))]),
  ];
  const known = [
    caused(coded("UND_ERR_CONNECT_TIMEOUT")),
    caused(coded("ENOTFOUND", "getaddrinfo")),
    Object.assign(new AggregateError([coded("ETIMEDOUT", "connect")]), { code: "ETIMEDOUT" }),
    Object.assign(coded("ECONNRESET"), {
      message: "Client network socket disconnected before secure TLS connection was established",
    }),
    new MeshError("signal_timeout", "late"),
    Object.assign(new Error(), { status: 503, response: null }),
    cycle,
    "timeout",
  ];
  for (const each of [...unknown, ...known]) assert.equal(isOutcomeUnknown(each), unknown.includes(each as Error));
});

test("a concurrent request names the outcome that led to it, also if it was held back", async () => {
  const body = (ctx: Context) =>
    Promise.all([
      ctx.step("a", ignore).catch(() => ctx.call("alert")),
      ctx.step("b", ignore).then(async () => {
        await ctx.history();
        await ctx.chat("small", "Hello");
        await ctx.step("outer", () => Promise.all([ctx.sleep(1), ctx.receive("paid")]));
      }),
    ]);
  const node = play(body, { copied: ["a#0", "b#0"] });
  assert.equal((await node.take("step", "b#0")).after, "");
  node.tell("result", "a#0", { error: { code: "handler_error", message: "no" } });
  node.tell("result", "b#0", { value: null });
  assert.equal((await node.take("call")).after, "a#0");
  node.tell("result", String((await node.take("history")).key), { value: [] });
  const chat = await node.take("chat");
  assert.deepEqual([chat.after, chat.after_outcome], [undefined, "b#0"]);
  node.tell("result", String(chat.key), { value: { text: "Hi" } });
  assert.equal((await node.take("step", "outer#0")).after, chat.key);
  node.tell("execute", "outer#0");
  assert.equal((await node.take("receive")).after, "");
});

test("a request after a real timer names no outcome", async () => {
  const node = play(async (ctx) => {
    await Promise.all([ctx.step("a", ignore), ctx.step("b", ignore)]);
    await pause(1);
    await ctx.step("c", ignore);
  });
  for (const key of ["a#0", "b#0"]) await node.execute(key);
  assert.equal((await node.execute("c#0")).step.after, undefined);
});

test("a refused answer names the step of the model", async () => {
  const node = play((ctx) => ctx.chat("small", "How much?", { output: { type: "number" } }));
  for (let round = 0; round < 3; round++) {
    node.tell("result", String((await node.take("chat")).key), { value: { text: "no" } });
  }
  const { error, step } = await node.take("finish");
  assert.deepEqual([error?.code, step], ["invalid_output", "chat#0.model#2"]);
});

for (const retries of [true, false]) {
  test(`copies behind a held step are given up, and later ${retries ? "withdrawn" : "stall in a retry that matches steps by position"}`, async () => {
    const copied = Array.from({ length: 100 }, (_, index) => `mail#${index}`);
    const body = async (ctx: Context) => {
      await ctx.step("pay", ignore);
      return await Promise.all(copied.map(() => ctx.step("mail", () => "new")));
    };
    const node = play(body, { copied, retries });
    await node.execute("pay#0");
    await node.take("step", "mail#99");
    for (const key of copied.slice(0, 2)) node.tell("absent", key);
    if (!retries) return assert.equal((await node.take("stall")).key, "mail#0/item");
    for (const key of copied.slice(1)) node.tell("result", key, { value: "earlier" });
    await node.finishStep("mail#0");
    assert.deepEqual((await node.take("finish")).output, ["new", ...Array(99).fill("earlier")]);
    assert.ok(node.sent.every(({ type }) => type === "step"));
  });
}

test("a client previews and settles a retry", async () => {
  const seen: unknown[] = [];
  const old = { repeats: ["a#0"], repeats_if_changed: [], complete: true };
  const { url, close } = await listening(async (incoming, response) => {
    if (incoming.url === "/v1/connect") return response.writeHead(404).end();
    const isPost = incoming.method === "POST";
    seen.push(isPost ? JSON.parse(await new Blob(await Array.fromAsync(incoming)).text()) : incoming.url);
    const answer = isPost ? { id: "next" } : incoming.url.includes("?") ? { ...old, interrupted: ["b#0"] } : old;
    response.writeHead(200, { "Content-Type": "application/json" }).end(JSON.stringify(answer));
  });
  try {
    const run = new Client({ url, token: "test" }).run("first");
    const empty = { staying_writes: [], unsettled: [], interrupted: [], replayed_failures: [], failed_once: [] };
    assert.deepEqual(await run.previewRetry(), { ...old, ...empty });
    assert.deepEqual((await run.previewRetry({ from: "pay#0", acceptChanges: true })).interrupted, ["b#0"]);
    const settle = { "pay#1": { execute: true }, "pay#2": { result: null } } as const;
    await run.retry();
    await run.retry({ settle, matchByInput: true });
    await assert.rejects(run.retry({ settle: { "pay#1": { result: undefined } } }), /may be null/);
    const path = "/v1/runs/first/retry";
    assert.deepEqual(seen, [path, `${path}?from=pay%230&accept_changes=true`, {}, { settle, match_by_input: true }]);
  } finally {
    close();
  }
});
