// The transport for the AI SDK, with a browser's token, on a real node.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { after, test } from "node:test";
import { MeshChatTransport } from "../src/chat/index.ts";
import { isTool } from "../src/chat/protocol.ts";
import { Client } from "../src/index.ts";
import { type Reply, startModel } from "../src/scripted-model.ts";
import { startTestMesh } from "../src/testing.ts";
import { agent, tool } from "../src/worker/index.ts";
import { until } from "./helpers.ts";
import { Page, recorded } from "./page.ts";
import { startProxy } from "./proxy.ts";

const pay = tool({
  name: "pay",
  input: { type: "object", properties: { sum: { type: "integer" } }, required: ["sum"] },
  run: async ({ sum }, ctx) => (await ctx.ask(`Pay ${sum}?`, { schema: { type: "boolean" }, endUser: true })).value,
});
const cashier = agent({
  name: "cashier",
  input: { type: "string" },
  run: (text, ctx) => ctx.chat("notes", text, { tools: [pay], toolsOf: "notes", history: true }),
});
const manager = agent({
  name: "manager",
  input: { type: "string" },
  run: (text, ctx) => ctx.chat("office", text, { toolsOf: "office", history: true }),
});
const tailor = agent({
  name: "tailor",
  async *run(_, ctx) {
    yield "Welcome. ";
    yield `Size ${(await ctx.ask("Which size?", { endUser: true })).value}.`;
  },
});
const talker = agent({
  name: "talker",
  input: { type: "string" },
  async *run(text, ctx) {
    yield `About ${text}`;
    await ctx.receive("go");
    yield ", that is all.";
  },
});
const endings = ["a draft", "the answer"];
const writer = agent({
  name: "writer",
  async *run(_, ctx) {
    yield "This is ";
    yield endings.shift();
    await ctx.receive("go");
  },
});

const PYTHON_CASHIER = `
from meshnode import Context, Mesh
mesh = Mesh()

async def pay(sum: int, ctx: Context) -> bool:
    return await ctx.ask_human(f"Pay {sum}?", bool, end_user=True)

@mesh.agent
async def clerk(text: str, ctx: Context) -> str:
    return await ctx.chat("notes", text, tools=[pay], tools_of="notes", history=True)

mesh.run()
`;
const python = process.env.MESHNODE_TEST_PYTHON;
const skip = !python && "it needs the Python of scripts/test";

const replies: (Reply | Promise<Reply>)[] = [];
const model = await startModel(({ messages }) => {
  if (messages.at(-1)?.content === "fail") throw new Error("no such luck");
  return replies.shift() ?? `re: ${String(messages.at(-1)?.content).slice(0, 40)}`;
});
const ORIGIN = "http://127.0.0.1:8080";
const mesh = await startTestMesh({
  agents: [cashier, manager, tailor, talker, writer],
  flags: ["--cors-origin", ORIGIN],
  env: { MESHLOCAL_PARTITIONS: "8" },
});
after(() => mesh.stop().finally(model.close));
const { url } = mesh.node;

async function post(path: string, body: object): Promise<{ key: string }> {
  const headers = { Authorization: `Bearer ${mesh.node.token}`, "Content-Type": "application/json" };
  const response = await fetch(url + path, { method: "POST", headers, body: JSON.stringify(body) });
  assert(response.ok, await response.clone().text());
  return response.json();
}

const endpoint = model.env.OPENAI_BASE_URL;
assert(endpoint);
const tools = [
  { name: "workspace", type: "builtin", requires_approval: "tool == 'write'", end_user: true },
  { name: "datetime_now", type: "builtin", requires_approval: true },
];
function define(name: string, endpoint: string, own: object[] = tools) {
  const spec = { model: { primary: { provider: "openai_compat", endpoint, model: "any" } }, tools: own };
  return post("/v1/definitions", { apiVersion: "meshnode/v1", kind: "Agent", metadata: { name }, spec });
}
await define("notes", endpoint);
await define("office", endpoint, [{ name: "colleague", type: "agent", agent: "notes" }]);
const { key } = await post("/v1/apikeys", { name: "shop", role: "invoker" });
const backend = new Client({ url, token: key });

function open(session: string, name = "notes", nodes = [url]): Page {
  const token = async () => (await backend.createToken(name, session, { user: "ann" })).token;
  return new Page(new MeshChatTransport({ url: nodes, agent: name, session, token }));
}

const write = (path: string) => ({ tool: "write", input: { path, content: "x" } });
const written = (path: string, state: string) => `tool-write {"path":"${path}","content":"x"} ${state}`;
const openRun = (name: string, session: string) =>
  until(
    "a run is open",
    async () =>
      (
        await backend
          .session(name, session)
          .get()
          .catch(() => undefined)
      )?.running,
  );

test("calls are approved and rejected one by one, and a reload shows only the open question", async () => {
  const page = await open("approvals").load();
  assert.deepEqual(page.messages, []);
  replies.push([write("a"), write("b"), { tool: "nope" }], "Saved one.");
  await page.send("Save both.");
  const first = page.parts.filter(isTool)[0]?.toolCallId;
  assert.deepEqual(page.chunks.at(-1), { type: "finish", finishReason: "tool-calls" });
  await page.approve(true);

  const reloaded = await open("approvals").load();
  assert.equal(reloaded.messages.at(-1)?.id, page.messages.at(-1)?.id);
  assert.deepEqual(reloaded.questions, page.questions);
  assert.deepEqual(reloaded.parts.filter(({ type }) => type === "data-question").length, 1);
  assert.notEqual(reloaded.questions[0]?.toolCallId, first);
  await reloaded.approve(false, "one is enough");
  const calls = [written("a", "output-available"), written("b", "output-denied"), "tool-nope {} output-error"];
  assert.deepEqual(reloaded.lines, ["> Save both.", ...calls, "Saved one."]);
  assert.match(JSON.stringify(model.requests.at(-1)), /ann rejected the call of write: one is enough/);

  // The first tab is late with its answer, which changes nothing.
  await page.approve(true);
  assert.deepEqual([page.lines, page.questions], [reloaded.lines, []]);
  const later = await open("approvals").load();
  assert.deepEqual(later.lines, reloaded.lines.with(2, written("b", "output-error")));
  assert.deepEqual([later.messages.length, later.chunks], [2, []]);
  assert.doesNotMatch(JSON.stringify(later.messages), /one is enough/);
});

async function payThrice(name: string) {
  const page = open("workers", name);
  const pays = (sum: number) => ({ tool: "pay", input: { sum } });
  replies.push([pays(1), pays(2)], [write("a"), pays(3)], "Paid.");
  await page.send("Pay.");
  for (let round = 0; round < 4; round++) {
    for (const { prompt, toolCallId } of page.questions) {
      const call = page.parts.filter(isTool).find((part) => part.toolCallId === toolCallId);
      const sum = /^Pay (\d)/.exec(prompt)?.[1];
      assert.deepEqual(call?.input, sum ? { sum: Number(sum) } : write("a").input);
    }
    await page.approve(true);
  }
  const paid = [1, 2, 3].map((sum) => `tool-pay {"sum":${sum}} output-available`);
  assert.deepEqual(page.lines, ["> Pay.", ...paid.toSpliced(2, 0, written("a", "output-available")), "Paid."]);
}

test("a worker's tools ask for approval, each with its own arguments", () => payThrice("cashier"));

test("so do those of a worker in Python", { skip }, async (context) => {
  const env = { ...process.env, MESHNODE_NODE: url, MESHNODE_API_KEY: mesh.node.token };
  const worker = spawn(python as string, ["-c", PYTHON_CASHIER], {
    env,
    cwd: `${import.meta.dirname}/../../python`,
    stdio: "inherit",
  });
  context.after(() => worker.kill("SIGKILL"));
  await until("the worker serves", () => {
    assert.equal(worker.exitCode, null);
    return mesh.contract("clerk").catch(() => undefined);
  });
  await payThrice("clerk");
});

test("a worker's call of a sub-agent gets its result, and so does a tool whose name a key cannot hold", async () => {
  // A browser's token gets no result of a worker's call.
  const page = new Page(new MeshChatTransport({ url, agent: "manager", session: "sub", token: mesh.node.token }));
  replies.push([{ tool: "colleague", input: { query: "Count." } }, { tool: "no/such" }], "Seven.", "Done.");
  await page.send("Ask her.");
  const calls = page.parts.filter(isTool);
  assert.deepEqual(
    calls.map(({ state }) => state),
    ["output-available", "output-error"],
  );
  assert.equal(calls[0] && "output" in calls[0] && calls[0].output, "Seven.");
});

test("the stream waits for a question that is not the user's", async () => {
  const page = open("staff");
  replies.push({ tool: "datetime_now" }, "It is late.");
  const sending = page.send("The time?");
  const question = await until("the page shows the question", () => page.questions[0]);
  assert.deepEqual([question.isForUser, page.lines.at(-1)], [false, "tool-datetime_now {} input-available"]);
  assert.equal(question.prompt, "An approver must answer.");
  await assert.rejects(page.transport.answer(question, true), { code: "connection_denied" });
  await mesh.run(question.run).resume(true);
  await sending;
  assert.deepEqual([page.lines.at(-1), page.questions], ["It is late.", []]);
  const call = page.parts.filter(isTool)[0];
  assert.match(String(call?.state === "output-available" && call.output), /timezone/);
  replies.push({ tool: "datetime_now" }, "I may not say.");
  const again = page.send("And now?");
  await mesh.run((await until("the page shows the next question", () => page.questions[0])).run).resume(false);
  await again;
  assert.deepEqual(page.lines.slice(-2), ["tool-datetime_now {} output-denied", "I may not say."]);
});

test("a question for a text is answered, and a replay repeats no text", async () => {
  const page = open("sizes", "tailor");
  await page.send("Hello");
  const [question] = page.questions;
  assert(question);
  assert.deepEqual([question.prompt, question.toolCallId], ["Which size?", undefined]);
  await mesh.restartWorker();
  await assert.rejects(page.transport.answer(question, 7), { code: "invalid_input" });
  await page.transport.answer(question, "M");
  await page.submit();
  assert.deepEqual([page.lines, page.questions], [["> Hello", "Welcome. ", "Size M."], []]);
});

test("a text that changes after a crash is withdrawn", async () => {
  const page = open("drafts", "writer");
  const sending = page.send("Write.");
  await until("the draft shows", () => page.lines.at(-1) === "This is a draft");
  await mesh.restartWorker();
  await mesh.run(await openRun("writer", "drafts")).signal("go", null);
  await sending;
  assert.deepEqual(page.lines, ["> Write.", "This is the answer"]);
  // Version 6 of the AI SDK skips `reset-step`, and keeps the draft with a mark.
  const older = open("drafts", "writer");
  const chunks = page.chunks.filter(({ type }) => (type as string) !== "reset-step");
  await older.read(
    new Blob().stream().pipeThrough(new TransformStream({ flush: (to) => chunks.forEach(to.enqueue, to) })),
  );
  const marks = older.parts.flatMap((part) =>
    part.type === "text" ? !!part.providerMetadata?.meshnode.withdrawn : [],
  );
  assert.deepEqual(
    [older.lines, marks],
    [
      ["This is a draft", "This is the answer"],
      [true, false],
    ],
  );
});

test("reasoning is a part of its own", async (context) => {
  const shown = Promise.withResolvers<void>();
  const server = createServer(async (_, response) => {
    const event = (choice: object) => `data: ${JSON.stringify({ choices: [{ index: 0, ...choice }] })}\n\n`;
    response.writeHead(200, { "Content-Type": "text/event-stream" });
    response.write(event({ delta: { reasoning_content: "Let me see." } }));
    await shown.promise;
    response.end(`${event({ delta: { content: "Seven." }, finish_reason: "stop" })}data: [DONE]\n\n`);
  });
  context.after(() => server.close().closeAllConnections());
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  await define("thinker", `http://127.0.0.1:${server.address().port}`);
  const page = open("thoughts", "thinker");
  const sending = page.send("How many?");
  await until("the reasoning shows", () => page.chunks.some(({ type }) => type === "reasoning-delta"));
  shown.resolve();
  await sending;
  const parts = page.parts.map((part) => ("text" in part ? `${part.type}: ${part.text}` : part.type));
  assert.deepEqual(parts, ["step-start", "reasoning: Let me see.", "text: Seven."]);
});

test("messages are edited and regenerated, also after a failure and after a reload", async () => {
  const said = () => model.requests.at(-1)?.messages.flatMap(({ role, content }) => (role === "user" ? content : []));
  const page = open("edits");
  for (const text of ["one", "fail"]) await page.send(text);
  assert.deepEqual(page.chunks.at(-1), { type: "error", errorText: "the agent could not finish this" });
  await page.send("three");
  await page.regenerate();
  assert.deepEqual(said(), ["one", "three"]);
  await page.edit(2, "two");
  assert.deepEqual(said(), ["one", "two"]);

  const [reloaded, stale] = [await open("edits").load(), await open("edits").load()];
  assert.deepEqual(reloaded.lines, ["> one", "re: one", "> two", "re: two"]);
  await reloaded.edit(0, "first");
  await reloaded.regenerate();
  assert.deepEqual(said(), ["first"]);
  await assert.rejects(stale.regenerate(), { code: "conflict" });
  assert.deepEqual((await open("edits").load()).lines, ["> first", "re: first"]);
});

test("a file reaches the model, also when its message is regenerated after a reload", async () => {
  const file = { type: "file", filename: "list.txt", mediaType: "text/plain", url: "data:,milk%20and%20tea" } as const;
  await open("files").send("Read it.", [file]);
  const page = await open("files").load();
  const [part] = page.messages[0]?.parts ?? [];
  assert(part?.type === "file");
  assert.equal(await (await page.transport.file(part)).text(), "milk and tea");
  const count = model.requests.length;
  await page.regenerate();
  assert.match(JSON.stringify(model.requests[count]), /milk and tea/);
  await assert.rejects(page.send("And this.", [{ ...file, url }]), /needs a data URL/);
});

test("an abort leaves the run to a reload, and stop ends it", async () => {
  const [first, second] = [Promise.withResolvers<Reply>(), Promise.withResolvers<Reply>()];
  replies.push(first.promise, second.promise);
  const [page, leaving] = [open("stops"), new AbortController()];
  const sending = page.send("Think.", [], leaving.signal);
  const run = await openRun("notes", "stops");
  leaving.abort();
  await assert.rejects(sending, { name: "AbortError" });

  // The run ends between the two requests of a reload.
  const reloaded = open("stops");
  reloaded.messages = await reloaded.transport.messages();
  first.resolve("Thought.");
  await mesh.run(run).result();
  await reloaded.read(await reloaded.transport.reconnectToStream());
  assert.deepEqual(reloaded.lines, ["> Think.", "Thought."]);

  const again = reloaded.send("Think more.");
  await until("the model is asked", () => replies.length === 0);
  await reloaded.transport.stop();
  await again;
  assert.deepEqual(reloaded.chunks.at(-1), { type: "abort" });
  await reloaded.regenerate();
  assert.deepEqual((await open("stops").load()).lines, ["> Think.", "Thought.", "> Think more.", "re: Think more."]);
});

test("a new message ends a turn that waits for an approval", async () => {
  const page = open("moves-on");
  replies.push(write("a"));
  await page.send("Save it.");
  await page.send("Never mind.");
  assert.deepEqual(page.lines, ["> Save it.", written("a", "output-denied"), "> Never mind.", "re: Never mind."]);
  const questions = page.messages[1]?.parts.flatMap((part) => (part.type === "data-question" ? part.data.isOpen : []));
  assert.deepEqual(questions, [false]);
  assert.equal((await open("moves-on").load()).lines[1], written("a", "output-error"));
});

test("a message or a regeneration during an answer shows each message once", async () => {
  const page = open("impatient", "talker");
  const interrupted = async (sending: Promise<void>) => assert.rejects(sending, { name: "AbortError" });
  const begun = (text: string) => until("the answer has begun", () => page.lines.at(-1) === `About ${text}`);
  const first = interrupted(page.send("one"));
  await begun("one");
  const second = interrupted(page.send("two"));
  await begun("two");
  const again = page.regenerate();
  await Promise.all([first, second, begun("two")]);
  await mesh.run(await openRun("talker", "impatient")).signal("go", null);
  await again;
  assert.deepEqual(page.lines, ["> one", "About one", "> two", "About two, that is all."]);
  const states = page.messages.flatMap(({ parts }) => parts.flatMap((part) => ("state" in part ? part.state : [])));
  assert.deepEqual(states, ["done", "done"]);
});

test("quick messages keep their order, and only the last one is answered on the page", async () => {
  const page = open("quick");
  // Reading a file delays the first message.
  const file = { type: "file", filename: "a.txt", mediaType: "text/plain", url: "data:,a" } as const;
  const outcomes = await Promise.allSettled([page.send("one", [file]), page.send("two")]);
  assert.deepEqual(
    outcomes.map(({ status }) => status),
    ["rejected", "fulfilled"],
  );
  assert.deepEqual(page.lines, ["> a.txt", "> one", "> two", "re: two"]);
  assert.deepEqual((await open("quick").load()).lines.slice(-2), ["> two", "re: two"]);
});

test("an old tab removes no message that it has not shown, and stops no answer", async () => {
  const first = open("tabs");
  await first.send("one");
  const load = () => open("tabs").load();
  const [regenerating, editing, sending] = [await load(), await load(), await load()];
  const outdated = { code: "conflict", message: /does not show/ };
  const held = Promise.withResolvers<Reply>();
  replies.push(held.promise);
  const answering = first.send("two");
  await until("the model is asked", () => replies.length === 0);
  await assert.rejects(regenerating.regenerate(), outdated);
  held.resolve("re: two");
  await answering;
  await assert.rejects(editing.edit(0, "first"), outdated);

  // The unseen message lies between two that the tab shows.
  await sending.send("three");
  await sending.regenerate();
  await assert.rejects(sending.edit(0, "first"), outdated);
  await assert.rejects(first.regenerate(), outdated);
  const current = await load();
  assert.deepEqual(current.lines, ["> one", "re: one", "> two", "re: two", "> three", "re: three"]);

  // A server has read the messages for this page.
  const { messages } = current;
  const given = new Page(new MeshChatTransport({ url, agent: "notes", session: "tabs", token: key, messages }));
  given.messages = messages;
  await given.edit(2, "second");
  assert.deepEqual((await load()).lines, ["> one", "re: one", "> second", "re: second"]);
});

/** A page whose server has read the messages, and which does not pass them to its transport. */
async function rendered(session: string): Promise<Page> {
  const messages = await open(session).transport.messages();
  return Object.assign(open(session), { messages });
}

for (const minutes of [0, -10, 10]) {
  test(`a page from a server removes only what it shows, if its clock is off by ${minutes} min`, async (context) => {
    const session = `rendered${minutes}`;
    const first = open(session);
    for (const text of ["one", "two", "three"]) await first.send(text);
    const { now } = Date;
    const sent = now();
    // A wrong clock is corrected only to the second.
    if (minutes) await until("the messages are old enough", () => now() > sent + 2500);
    context.after(() => Object.assign(Date, { now }));
    Date.now = () => now() + minutes * 60_000;
    const page = await rendered(session);
    await page.edit(2, "second");
    assert.deepEqual((await open(session).load()).lines, ["> one", "re: one", "> second", "re: second"]);

    const old = await rendered(session);
    await page.send("four");
    await assert.rejects(old.edit(0, "first"), { code: "conflict", message: /does not show/ });
    assert.deepEqual((await open(session).load()).lines, page.lines);
  });
}

test("a page from a server edits during an answer, and shows what it passes with a request", async () => {
  const first = open("passed");
  await first.send("one");
  replies.push(write("a"));
  await first.send("two");
  const page = await rendered("passed");
  await page.edit(0, "first");
  assert.deepEqual((await open("passed").load()).lines, ["> first", "re: first"]);

  await (await open("passed").load()).send("later");
  // This page is older than its transport, as if it came from a cache.
  const stale = await rendered("passed");
  stale.messages.length = 2;
  await assert.rejects(stale.regenerate(), { code: "conflict", message: /does not show/ });
  page.messages = await open("passed").transport.messages();
  await page.send("last");
  await page.edit(0, "again");
  assert.deepEqual((await open("passed").load()).lines, ["> again", "re: again"]);
});

test("a message that another tab has replaced cannot be edited or regenerated", async () => {
  const page = open("replaced");
  await page.send("one");
  await page.send("two");
  await (await open("replaced").load()).edit(2, "second");
  const gone = { code: "conflict", message: /no longer has/ };
  await assert.rejects(page.regenerate(), gone);
  await page.send("three");
  await assert.rejects(page.edit(2, "other"), gone);
  const { lines } = await open("replaced").load();
  assert.deepEqual(lines, ["> one", "re: one", "> second", "re: second", "> three", "re: three"]);
});

test("a message that comes just before a rewind is kept", async (context) => {
  const [first, second] = [open("race"), open("race")];
  await first.send("one");
  await second.load();
  const { fetch: send } = globalThis;
  context.after(() => Object.assign(globalThis, { fetch: send }));
  globalThis.fetch = async (address, options) => {
    if (String(address).endsWith("/rewind")) await first.send("two").then(() => open("race").load());
    return send(address, options);
  };
  await assert.rejects(second.regenerate(), { code: "conflict", message: /nothing was removed/ });
  assert.deepEqual((await open("race").load()).lines, ["> one", "re: one", "> two", "re: two"]);
});

test("a lost response starts no second run, and a broken stream goes on at the next node", async (context) => {
  const proxies = [await startProxy(url, ["lose-response", "none"]), await startProxy(url, ["none", 1200])];
  context.after(() => proxies.map((proxy) => proxy.close()));
  const [page, count] = [
    open(
      "faults",
      "notes",
      proxies.map((proxy) => proxy.url),
    ),
    model.requests.length,
  ];
  await page.send("Hello");
  assert.deepEqual([page.lines, model.requests.length], [["> Hello", "re: Hello"], count + 1]);
  assert(proxies[0]?.requests.some(({ url }) => url.endsWith("/events")));
});

test("a token is renewed once when it has expired, and a source that fails is reported", async () => {
  const tokens: string[] = [];
  let source = async () => (await backend.createToken("notes", "edits", { user: "ann", expiresInMs: 1000 })).token;
  const client = new Client({ url, token: async () => tokens[tokens.push(await source()) - 1] as string });
  const read = (reader = client) => reader.session("notes", "edits").get();
  await read().catch(() => {});
  const [count, expired] = [tokens.length, new Client({ url, token: tokens.at(-1) as string })];
  await until("the token expires", () =>
    read(expired).then(
      () => false,
      ({ code }) => code === "connection_denied",
    ),
  );
  // Without this header, a browser would take the refusal for a node that is down.
  const refusal = await fetch(`${url}/v1/runs/any`, {
    headers: { Origin: ORIGIN, Authorization: `Bearer ${tokens.at(-1)}` },
  });
  assert.deepEqual([refusal.status, refusal.headers.get("Access-Control-Allow-Origin")], [401, ORIGIN]);
  source = () => Promise.reject(new Error("signed out"));
  await assert.rejects(read(), { code: "connection_denied", message: /signed out/ });
  source = async () => "mnb_wrong";
  await assert.rejects(read(), { code: "connection_denied", message: /not valid/ });
  assert.equal(tokens.length, count + 2);
  source = async () => (await backend.createToken("notes", "edits", { user: "ann" })).token;
  await Promise.all([read(), read(), read()]);
  assert.equal(tokens.length, count + 3);
});

test("a client names its namespace", async () => {
  const token = (await post("/v1/apikeys", { name: "team", role: "invoker", namespace: "blue" })).key;
  assert.deepEqual(await new Client({ url, token, namespace: "blue" }).agents(), []);
  process.env.MESHNODE_NAMESPACE = "green";
  const other = new Client({ url, token });
  delete process.env.MESHNODE_NAMESPACE;
  await assert.rejects(other.agents(), { code: "connection_denied", message: /'green'/ });
});

test("the guide's backend and page work together", async () => {
  const guide = readFileSync(`${import.meta.dirname}/../../../../docs/guides/web-chat.md`, "utf8");
  for (const [, name, source = ""] of guide.matchAll(/^```ts\n\/\/ (\w+)\.ts\n(.*?)^```$/gms)) {
    const local = source.replace(/"meshnode(\/chat)?"/, `"${import.meta.dirname}/../src$1/index.ts"`);
    writeFileSync(
      `${mesh.node.data}/${name}.mts`,
      local.replace("new Client()", `new Client(${JSON.stringify({ url, token: key })})`),
    );
  }
  await define("support", endpoint);
  const { tokenFor, conversationsOf } = await import(`${mesh.node.data}/backend.mts`);
  const { chatOptions } = await import(`${mesh.node.data}/chat.mts`);
  const { session, token } = await tokenFor("ann", "first");
  await new Page((await chatOptions([url], session, async () => token)).transport).send("Hello");
  assert.equal((await chatOptions([url], session, async () => token)).messages.length, 2);
  await until("it is listed", async () => (await conversationsOf("ann"))[0]?.title === "Hello");
});

test("all chunks and messages above have the protocol's types", { skip }, async () => {
  const file = `${mesh.node.data}/recorded.json`;
  // pydantic-ai has the types of version 6.
  const chunks = recorded.chunks.filter(({ type }) => (type as string) !== "reset-step");
  assert.equal(new Set(chunks.map(({ type }) => type)).size, 18, "every type of chunk occurs");
  writeFileSync(file, JSON.stringify({ ...recorded, chunks }));
  const checker = spawn(python as string, [`${import.meta.dirname}/check_ui_types.py`, file], { stdio: "inherit" });
  assert.equal(await new Promise((resolve) => checker.on("exit", resolve)), 0);
});
