import assert from "node:assert/strict";
import { after, test } from "node:test";
import { ChunkFilter } from "../src/client/chunks.ts";
import { Client, type MeshError, type RunInfo } from "../src/index.ts";
import { startTestMesh } from "../src/testing.ts";
import { agent, tool } from "../src/worker/index.ts";
import { until } from "./helpers.ts";
import { type Fault, startProxy } from "./proxy.ts";

const WORDS = Array.from({ length: 12 }, (_, place) => ({ place, word: `é🙂\n${place}` }));
const effects: string[] = [];
let isBroken = true;

const record = agent({
  name: "record",
  input: { type: "string" },
  run: (text, ctx) => ctx.step("record", () => ({ count: effects.push(text) })),
});
const words = agent({
  name: "words",
  chunk: { type: "object", properties: { place: { type: "integer" }, word: { type: "string" } } },
  async *run() {
    yield* WORDS;
  },
});
const fragile = agent({
  name: "fragile",
  async run(_, ctx) {
    await ctx.step("first", () => void effects.push("first"));
    if (isBroken) throw new Error("broken");
    return "fixed";
  },
});
const add = tool({
  name: "add",
  input: { type: "object", properties: { a: { type: "integer" } }, required: ["a"] },
  run: ({ a }) => `the sum is ${a + 1}`,
});
const chatting = agent({
  name: "chatting",
  input: { type: "string" },
  run: (model, ctx) => ctx.chat(model, "Hi", { tools: [add] }),
});
const patient = agent({
  name: "patient",
  async run(_, ctx) {
    await ctx.step("note", () => effects.push("patient"));
    await ctx.receive("go");
    return effects.filter((each) => each === "patient").length;
  },
});
const countdown = agent({
  name: "countdown",
  input: { type: "integer" },
  async *run(left, ctx) {
    yield `${left} `;
    if (left > 0) await ctx.continueAsNew(left - 1);
  },
});
const parent = agent({ name: "parent", run: (_, ctx) => ctx.call("asking") });
const fleeting = agent({ name: "fleeting", runRetentionMs: 1000, sessionRetentionMs: 1000, run: () => "done" });
const stepping = agent({
  name: "stepping",
  async run(_, ctx) {
    for (let number = 0; number < 4; number++) await ctx.step("count", () => number);
  },
});
const limiting = agent({
  name: "limiting",
  input: { type: "integer" },
  run: (steps, ctx) => ctx.call("stepping", null, { budget: { steps, descendants: 0 } }),
});

const mesh = await startTestMesh({
  agents: [record, words, fragile, chatting, patient, countdown, parent, fleeting, stepping, limiting],
  replies: ({ messages }) =>
    messages.length === 1 ? { tool: "add", input: { a: 2 } } : JSON.stringify(messages.at(-1)),
  env: { MESHLOCAL_PARTITIONS: "8" },
});
after(() => mesh.stop());
const { url, token } = mesh.node;

async function post(path: string, body: string): Promise<RunInfo> {
  const headers = { Authorization: `Bearer ${token}`, "Content-Type": "application/json" };
  const response = await fetch(url + path, { method: "POST", headers, body });
  assert(response.ok, await response.clone().text());
  return response.json();
}

const flows = {
  same: [{ map: "input" }],
  asking: [{ ask: "Age?", schema: { type: "integer" } }, { ask: "Name?" }, { map: "input.input" }],
  waiting: [{ receive: "go & stop?" }],
};
for (const [name, flow] of Object.entries(flows)) {
  const definition = { apiVersion: "meshnode/v1", kind: "Flow", metadata: { name }, spec: { flow } };
  await post("/v1/definitions", JSON.stringify(definition));
}

async function through(faults: Fault[], ...others: string[]) {
  const proxy = await startProxy(url, faults);
  after(proxy.close);
  return { proxy, client: new Client({ url: [proxy.url, ...others], token }) };
}
const failure = (work: Promise<unknown>) =>
  work.then(
    () => assert.fail("it succeeded"),
    (error: MeshError) => error,
  );
const refusal = (status: number, code: string, accepted: string): Fault => ({
  status,
  body: JSON.stringify({ error: { code, message: code, hint: "", accepted } }),
});

test("a definition gives its types to the caller", async () => {
  const output: { count: number } = await mesh.call(record, "typed");
  assert.equal(effects[output.count - 1], "typed");
  // @ts-expect-error: the input is a string
  await assert.rejects(mesh.call(record, 7), { code: "invalid_input", agent: "record" });
  const chunks: { place?: number }[] = await Array.fromAsync(mesh.stream(words, null));
  assert.deepEqual(chunks, WORDS);
  // @ts-expect-error: the output is no string
  const wrong: string = await (await mesh.start(record, "started")).result();
  assert.deepEqual(await Array.fromAsync(mesh.stream("record", "streamed")), [{ count: effects.length }]);
  assert.equal(typeof wrong, "object");
});

test("a call whose response is lost, or that is refused, runs once", async () => {
  const faults = ["lose-response", 10, refusal(429, "overloaded", "no")] as const;
  const { client, proxy } = await through([...faults, { status: 502, body: "<h1>Bad gateway" }]);
  await client.call(record, "once");
  assert(proxy.requests.length >= 5);
  assert.deepEqual(
    effects.filter((each) => each === "once"),
    ["once"],
  );
  await assert.rejects((await through([refusal(429, "budget_exceeded", "no")])).client.call("same", 1), {
    code: "budget_exceeded",
  });
});

test("a client moves on from a dead node, and from a frozen one", async () => {
  const dead = await through([], url);
  dead.proxy.close();
  assert.equal(await dead.client.call("same", 1), 1);
  const error = await failure(new Client({ url: dead.proxy.url, token }).call("same", 1));
  assert.equal(error.code, "connection_failed");
  assert.match(error.message, /ECONNREFUSED/);
  const frozen = await through(["hang", "hang"], url);
  await assert.rejects(frozen.client.call("same", 1, { timeoutMs: 50 }), { code: "timeout" });
  assert.equal(await frozen.client.call("same", 2), 2);
});

test("a stream that is cut anywhere yields each chunk once", async () => {
  for (const first of [1, 300, 900, 1500]) {
    const cuts = Array.from({ length: 12 }, (_, place) => first + 37 * place);
    const { proxy } = await through([...cuts, "bytewise"]);
    // The client pauses only after it has tried every URL.
    const client = new Client({ url: Array(20).fill(proxy.url), token });
    assert.deepEqual(await Array.fromAsync(client.stream(words, null)), WORDS);
    assert(proxy.requests.length > 1);
    const keys = proxy.requests.map(({ headers }) => headers["idempotency-key"]).filter(Boolean);
    assert.equal(new Set(keys).size, 1);
  }
});

test("the client's own keys begin with the prefix that the node suggested last", async () => {
  const suggesting = (prefix?: string): Fault => ({
    status: 202,
    body: '{"id":"1"}',
    headers: prefix ? { "Meshnode-Key-Prefix": prefix } : {},
  });
  const { client, proxy } = await through([suggesting("near-1-"), suggesting("near-2-"), suggesting(), suggesting()]);
  for (const idempotencyKey of [undefined, "mine", undefined, undefined])
    await client.start("same", 1, { idempotencyKey });
  const keys = proxy.requests.map(({ headers }) => headers["idempotency-key"]?.replace(/[0-9a-f]{32}$/, "*"));
  assert.deepEqual(keys, ["*", "mine", "near-2-*", "*"]);
});

test("the client's own keys name their session if the node suggests that and the name fits", async () => {
  const headers = { "Meshnode-Key-Prefix": "near-1-", "Meshnode-Session-Key-Prefix": "in-" };
  const sessions = ["a", "ann/é", "x".repeat(93), undefined];
  const { client, proxy } = await through(sessions.map(() => ({ status: 202, body: '{"id":"1"}', headers })));
  for (const session of sessions) await client.start("same", 1, { session });
  const keys = proxy.requests.map(({ headers }) => headers["idempotency-key"]?.replace(/[0-9a-f]{32}$/, "*"));
  assert.deepEqual(keys, ["*", "in-ann%2F%C3%A9/*", "near-1-*", "near-1-*"]);
});

test("events continue after an id", async () => {
  const run = await mesh.start(words, null);
  await run.result();
  const all = await Array.fromAsync(run.events());
  const rest = await Array.fromAsync(run.events({ after: all[3]?.id }));
  assert.deepEqual(
    rest.map(({ id }) => id),
    all.slice(4).map(({ id }) => id),
  );
  assert.deepEqual(await Array.fromAsync(run.events({ after: all.at(-1)?.id })), []);
  assert.deepEqual(await Array.fromAsync(mesh.run(run.id.slice(0, 10)).stream()), WORDS);
});

test("a reset hides repeated chunks, and reports different ones", () => {
  const filter = new ChunkFilter();
  const accept = (...chunks: unknown[]) => chunks.flatMap((chunk) => filter.accept("model#0~1", chunk) ?? "differs");
  assert.deepEqual(accept("ab", "cd", { a: 1, b: [2] }), ["ab", "cd", { a: 1, b: [2] }]);
  filter.reset("model#0");
  assert.deepEqual(accept("a", "bcd"), []);
  assert.equal(filter.isComplete, false);
  assert.deepEqual(accept({ b: [2], a: 1 }, "e"), ["e"]);
  filter.reset("model#0");
  assert.deepEqual(accept("abc", "X"), ["differs"]);
  assert.deepEqual(filter.startOver(), ["abc", "X"]);
});

test("a result and a stream follow a run that continues as a new one", async () => {
  assert.deepEqual(await Array.fromAsync(mesh.stream(countdown, 2)), ["2 ", "1 ", "0 "]);
  assert.equal(await (await mesh.start(countdown, 2)).result(), "0 ");
});

test("questions are answered through a handle or a stream", async () => {
  const asked = await failure(mesh.call("asking", null));
  assert.equal(asked.code, "input_required");
  const run = mesh.run(asked.run ?? "");
  const [question] = await run.questions();
  await assert.rejects(run.resume("old"), { code: "invalid_input" });
  // Sent again, this answer would go to the second question.
  const { client, proxy } = await through(["lose-response"]);
  await assert.rejects(client.run(run.id).resume(7), { code: "connection_failed" });
  assert.equal(proxy.requests.length, 1);
  assert.deepEqual(
    (await run.wait()).questions.map(({ prompt }) => prompt),
    ["Name?"],
  );
  await assert.rejects(run.resume(8, { question }), { code: "conflict" });
  await run.resume("Ann", { by: "ann" });
  assert.equal(await run.result(), "Ann");

  const [second, prompts] = [await mesh.start("asking", null), [] as string[]];
  await Array.fromAsync(second.stream({ onQuestion: ({ prompt }) => prompts.push(prompt) }));
  assert.deepEqual([prompts, await second.result()], [["Age?", "Name?"], 2]);
});

test("a deadline or an abort ends the waiting and the connection, and the run goes on", async () => {
  const { client, proxy } = await through([]);
  const { details } = await failure(client.call("waiting", null, { timeoutMs: 100 }));
  const run = await client.start("waiting", null, { idempotencyKey: details.idempotency_key as string });
  const stop = new AbortController();
  const reading = async () => {
    for await (const _ of run.events({ signal: stop.signal })) setTimeout(() => stop.abort(new RangeError("enough")));
  };
  await assert.rejects(reading, RangeError);
  await assert.rejects(client.call(record, "never", { signal: stop.signal }), RangeError);
  for await (const _ of run.events()) break;
  await until("the connections have closed", () => proxy.open() === 0);
  await run.signal("go & stop?", { paid: true });
  assert.deepEqual(await run.result(), { paid: true });
  assert(!effects.includes("never"));
  const dialog = new AbortController();
  const onQuestion = () => new Promise(() => dialog.abort());
  await assert.rejects(mesh.stream("asking", null, { signal: dialog.signal, onQuestion }).next(), {
    name: "AbortError",
  });
});

test("runs are canceled, retried and deleted", async () => {
  const waiting = await mesh.start("waiting", null);
  assert.equal((await waiting.cancel()).status, "canceled");
  await assert.rejects(waiting.result(), { code: "canceled", run: waiting.id });
  await assert.rejects(waiting.signal("late"), { code: "conflict" });
  await waiting.delete();
  await assert.rejects(waiting.get(), { code: "not_found" });

  const failed = await mesh.start(fragile, null);
  await assert.rejects(failed.result(), { code: "handler_error", agent: "fragile", run: failed.id });
  isBroken = false;
  assert.equal(await (await failed.retry()).result(), "fixed");
  assert.deepEqual(
    effects.filter((each) => each === "first"),
    ["first"],
  );
  assert.equal((await failed.step("first#0")).name, "first");
});

test("a list has every run with its labels, across pages", async () => {
  const labels = { batch: "a+b c&d=é" };
  const runs = await Promise.all(
    Array.from({ length: 60 }, () => mesh.start("same", 1, { labels, delayMs: 3_600_000 })),
  );
  const { client, proxy } = await through([]);
  const listed = await until("all are listed", async () => {
    const found = await Array.fromAsync(client.runs({ agent: "same", labels, open: true, since: new Date(0) }));
    return found.length === runs.length ? found : undefined;
  });
  assert.deepEqual(listed.map(({ id }) => id).sort(), runs.map(({ id }) => id).sort());
  assert(proxy.requests.some(({ url }) => url.includes("after=")));
  assert((await mesh.agents()).some(({ name }) => name === "words"));
});

test("a budget limits steps and descendants, and a brief list has no steps", async () => {
  await mesh.call(limiting, 4, { budget: { steps: 5, descendants: 1 } });
  await assert.rejects(mesh.call(limiting, 2), { code: "budget_exceeded" });
  await assert.rejects(mesh.call(limiting, 4, { budget: { descendants: 0 } }), { code: "budget_exceeded" });
  const newest = async () => (await mesh.runs({ agent: stepping, brief: true }).next()).value;
  const listed = await until("it is listed", newest);
  assert.deepEqual(listed.steps, []);
});

test("an agent has its own retention", async () => {
  assert.throws(() => agent({ name: "brief", runRetentionMs: 30, run() {} }), /runRetentionMs.*from 1000/);
  const { id } = await mesh.start(fleeting, null, { session: "s" });
  const headers = { Authorization: `Bearer ${token}` };
  await until("it is deleted", async () => (await fetch(`${url}/v1/runs/${id}`, { headers })).status === 404);
});

test("files come back as they were sent", async () => {
  const text = "é🙂".repeat(10_001);
  const run = await mesh.start(record, "files", { files: [new File([text], "notes.txt", { type: "text/plain" })] });
  assert.deepEqual(
    (await run.get()).files?.map(({ name }) => name),
    ["notes.txt"],
  );
  assert.equal(await (await run.file(0)).text(), text);
  await assert.rejects(mesh.call(record, "", { files: [new Blob([new Uint8Array(21 << 20)])] }), { code: "too_large" });
});

test("an integer beyond 2^53 is never rounded", async () => {
  const run = mesh.run((await post("/v1/agents/same/run", '{"input": [9007199254740993, "9007199254740993"]}')).id);
  await assert.rejects(run.result(), { code: "invalid_output", message: /9007199254740993/ });
  assert.deepEqual((await run.get()).output, [9007199254740993n, "9007199254740993"]);
  assert.deepEqual(await mesh.call("same", [Number.MAX_SAFE_INTEGER, 1e300]), [Number.MAX_SAFE_INTEGER, 1e300]);
  await assert.rejects(mesh.call("same", { at: new Date() }), /toISOString/);
});

test("mistakes are refused with their cause", async () => {
  await assert.rejects(new Client({ url, token: "wrong" }).agents(), { code: "connection_denied" });
  await assert.rejects(mesh.call("nobody", 1), { code: "not_found" });
  await assert.rejects(mesh.call("same", 1, { timeout: 5 } as object), /no option 'timeout'/);
  await assert.rejects(mesh.call("same", 1, { timeoutMs: Number.NaN }), /timeoutMs/);
  await assert.rejects(mesh.call("same", 1, { idempotencyKey: "é" }), /idempotencyKey/);
  await assert.rejects(mesh.call("same", 1, { files: ["a.txt"] as never }), /list of File/);
  // `/v1/runs/./cancel` is the route that cancels many runs.
  for (const id of ["", ".", ".."]) assert.throws(() => mesh.run(id), TypeError);
  for (const bad of ["", "ftp://a", "http://ann:secret@a"]) assert.throws(() => new Client({ url: bad }), TypeError);
  await assert.rejects((await through([{ status: 200, body: "<html>" }])).client.agents(), /did not answer with JSON/);
});

test("a client uses a Unix socket", async () => {
  const client = new Client({ url: [`unix:${mesh.node.data}/absent.sock`, `unix:${mesh.node.data}/api.sock`] });
  assert.deepEqual(await Array.fromAsync(client.stream(words, null)), WORDS);
  const run = await client.start("waiting", null);
  await assert.rejects(run.result({ timeoutMs: 100 }), { code: "timeout" });
  await run.cancel();
  await run.delete();
  await assert.rejects(run.get(), { code: "not_found" });
  assert.throws(() => new Client({ url: "https://127.0.0.1:1", caFile: "absent.pem" }), /CA file absent.pem/);
});

test("a stream's reader is asked the questions of children", async () => {
  const run = await mesh.start(parent, null);
  await Array.fromAsync(run.stream({ onQuestion: () => 1, timeoutMs: 60_000 }));
  assert.equal(await run.result(), 1);
});

test("a restarted worker replays the open runs", async () => {
  const run = await mesh.start(patient, null);
  await until("the step has ended", async () => (await run.get()).steps[0]?.ended);
  await mesh.restartWorker();
  await run.signal("go");
  assert.equal(await run.result(), 1);
  assert((await run.get()).attempts > 1);
});

test("the test mesh answers for every provider", async () => {
  for (const model of ["openai:gpt-5-mini", "anthropic:any", "ollama:any"]) {
    assert.match(await mesh.call(chatting, model), /the sum is 3/);
  }
  assert.deepEqual(
    mesh.chats.map(({ model }) => model),
    ["gpt-5-mini", "gpt-5-mini", "any", "any", "any", "any"],
  );
});
