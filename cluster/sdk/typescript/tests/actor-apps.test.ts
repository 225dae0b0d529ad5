// An application on actors, on a real node: tables, lists, tokens, events and the store.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { ActorStore, Client, MeshError } from "../src/index.ts";
import { startTestMesh } from "../src/testing.ts";
import { actor, agent, method, table } from "../src/worker/index.ts";
import { until } from "./helpers.ts";
import { startProxy } from "./proxy.ts";

const whose = agent({ name: "whose", run: (_, ctx) => [ctx.owner ?? null, ctx.user ?? null] });
const refund = agent({
  name: "refund",
  async run(_, ctx) {
    const answers = await Promise.all([ctx.ask("Approve?"), ctx.ask("Which order?", { endUser: true })]);
    return answers.map(({ value }) => value).join(" ");
  },
});
const room = actor({
  path: "/rooms/{tenant}/{name}",
  keptEvents: 3,
  state: { type: "object", properties: { count: { type: "integer", default: 0 } } },
  tables: { lines: table({ key: "integer", value: { type: "string" } }) },
  methods: {
    post: method({
      browser: true,
      input: { type: "object", properties: { text: { type: "string" } }, required: ["text"] },
      run({ text }, ctx) {
        ctx.tables.lines.put(++ctx.state.count, text);
        ctx.emit("line", text);
      },
    }),
    page: method({
      browser: true,
      readonly: true,
      run: async (_, ctx) => (await ctx.tables.lines.list()).map(([, text]) => text),
    }),
    who: method({ browser: true, readonly: true, run: (_, { caller }) => [caller.user, caller.claims] }),
    ask: method({ run: (_, ctx) => ctx.start(whose, null, { user: "bob" }) }),
    refund: method({ browser: true, run: (_, ctx) => ctx.start(refund, null) }),
    close: method({ run: (_, ctx) => ctx.destroy() }),
  },
});

const mesh = await startTestMesh({ agents: [room, whose, refund] });
after(() => mesh.stop());
const { url } = mesh.node;

test("actors are listed by their ids until they are destroyed", async () => {
  for (const [tenant, name] of [
    ["*", "a/b"],
    ["acme", "c"],
  ] as const)
    await mesh.actor(room, tenant, name).post({ text: "hi" });
  const listed = () => Array.fromAsync(mesh.actors(room, { tenant: "*" }));
  const entry = { path: "/rooms/%2A/a%2Fb", params: { tenant: "*", name: "a/b" }, state: { count: 1 } };
  assert.deepEqual([await listed(), await mesh.exists(entry.path)], [[entry], true]);
  await assert.rejects(mesh.actors(room, { tenant: undefined }).next(), /takes a string/);
  const starred = mesh.actor(room, "*", "a/b");
  await starred.close();
  assert.deepEqual([await listed(), await mesh.exists(starred), await starred.page()], [[], false, []]);
});

test("a token reaches only its actors, and their methods for browsers", async () => {
  const actors = [room.at("one", "*"), room.all({ tenant: "*" })];
  const { token } = await mesh.createToken({ actors, user: "ann", claims: { role: "guest" } });
  const page = new Client({ url, token });
  assert.deepEqual(await page.actor("/rooms/one/{name}", "*").who?.(), ["ann", { role: "guest" }]);
  assert.deepEqual(await page.actor(room, "*", "any").page(), []);
  const denied = { code: "connection_denied" };
  await assert.rejects(page.actor(room, "one", "other").page(), denied);
  await assert.rejects(page.actor(room, "*", "any").close(), denied);
  await assert.rejects(page.events(room.at("one", "other")).next(), denied);
  await assert.rejects(page.watch(room.at("one", "*")).next(), denied);
});

test("a run of a turn has the user that the turn names, and its caller as the owner", async () => {
  const [owner, user] = await mesh.run<string[]>(await mesh.actor(room, "runs", "a").ask()).result();
  assert.deepEqual([owner?.startsWith("actor:") ?? false, user], [false, "bob"]);
});

test("a page streams its run, and is asked only its own questions", async () => {
  const { token } = await mesh.createToken({ actors: [room.at("runs", "b")], user: "ann" });
  const page = new Client({ url, token });
  const [id, asked] = [await page.actor(room, "runs", "b").refund(), [] as string[]];
  const chunks = Array.fromAsync(page.run(id).stream({ onQuestion: ({ prompt }) => `${asked.push(prompt)}` }));
  const [question] = await until("only the approval is open", async () => {
    const open = await mesh.run(id).questions();
    return asked.length > 0 && open.length === 1 ? open : undefined;
  });
  await mesh.run(id).resume("approved", { question });
  assert.deepEqual([await chunks, asked], [["approved 1"], ["Which order?"]]);
});

test("a listener gets the events after a reply, and is told of a gap", async () => {
  const chat = mesh.actor(room, "events", "a");
  const { position } = await chat.post({ text: "0" }, { withPosition: true });
  for (const text of "12") await chat.post({ text });
  const events = mesh.events(chat, { after: position });
  const [first, second] = [(await events.next()).value, (await events.next()).value];
  assert.deepEqual([first.name, first.data, second.data], ["line", "1", "2"]);
  await chat.close();
  await assert.rejects(events.next(), (error: { details: { reason: string } }) => error.details.reason === "new_life");
  const resumed = mesh.events(chat, { after: second.position, onGap: () => chat.post({ text: "again" }) });
  assert.equal((await resumed.next()).value.data, "again");
  await resumed.return(undefined);
});

test("a listener outlasts a passing error and a failing token function, and throws a final error", async (context) => {
  const stream = (...events: string[]) => ({
    status: 200,
    headers: { "Content-Type": "text/event-stream" },
    body: events.map((each) => `event: ${each}\n\n`).join(""),
  });
  const error = (code: string) => `error\ndata: {"code":"${code}","message":"no"}`;
  const proxy = await startProxy(url, [
    stream("ready\nid: p1\ndata: {}", 'event\ndata: {"name":"typing"}', error("unavailable")),
    { status: 401, body: "" },
    stream('event\nid: p2\ndata: {"name":"line","data":1}', error("forbidden")),
  ]);
  context.after(proxy.close);
  const tokens = ["first", undefined, "second"];
  const events = new Client({ url: proxy.url, token: () => tokens.shift() as string }).events("/rooms/a/b");
  assert.deepEqual((await events.next()).value, { name: "typing", data: null, position: "p1" });
  assert.deepEqual((await events.next()).value, { name: "line", data: 1, position: "p2" });
  await assert.rejects(events.next(), { code: "connection_denied" });
  assert.equal(proxy.requests.at(-1)?.headers["last-event-id"], "p1");
});

test("a subscriber is told of each gap once", async (context) => {
  const stream = (...names: string[]) => ({
    status: 200,
    headers: { "Content-Type": "text/event-stream" },
    body: names.map((name) => `event: ${name}\ndata: {"headers":{},"text":"hi"}\n\n`).join(""),
  });
  const proxy = await startProxy(url, [
    stream("ready", "dropped", "gap", "message", "gap"),
    stream("ready", "message"),
  ]);
  context.after(proxy.close);
  const seen: unknown[] = [];
  const client = new Client({ url: proxy.url, token: "any" });
  for await (const text of client.subscribe({ subject: "a", onGap: () => seen.push("gap") }))
    if (seen.push(text) > 3) break;
  assert.deepEqual(seen, ["gap", "hi", "gap", "gap", "hi"]);
});

test("a store loads, follows, continues, and loads again after a gap", async () => {
  const chat = mesh.actor(room, "store", "a");
  let loads = 0;
  const store = new ActorStore(mesh, chat, {
    load: (options) => chat.page({}, options).finally(() => loads++),
    reduce: (lines, { data }) => [...lines, data as string],
  });
  const follow = async (before: string, during: string, expected: string) => {
    for (const text of before) await chat.post({ text });
    const leave = store.subscribe(() => {});
    await until("it has caught up", () => store.getSnapshot().value?.at(-1) === before.at(-1));
    for (const text of during) await chat.post({ text });
    await until("it has followed", () => store.getSnapshot().value?.at(-1) === during.at(-1));
    leave();
    assert.deepEqual(store.getSnapshot(), { status: "ready", value: [...expected] });
    return loads;
  };
  assert.equal(await follow("a", "b", "ab"), 1);
  assert.equal(await follow("c", "d", "abcd"), 1);
  assert.equal(await follow("efghi", "j", "abcdefghij"), 2);
});

test("a store says why it is still loading, and keeps trying", async () => {
  const chat = mesh.actor(room, "store", "late");
  let through = new Client({ url: "unix:/nonexistent/api.sock" }).actor(room, "store", "late");
  const store = new ActorStore(mesh, chat, { load: (options) => through.page({}, options), reduce: (lines) => lines });
  const leave = store.subscribe(() => {});
  await until("it has an error", () => store.getSnapshot().error !== undefined);
  assert.equal(store.getSnapshot().status, "loading");
  assert.match(String(store.getSnapshot().error), /nonexistent/);
  through = chat;
  await until("it has loaded", () => store.getSnapshot().status === "ready");
  leave();
  assert.deepEqual(store.getSnapshot(), { status: "ready", value: [] });
});

test("a store and a listener try again if the first token fails, unless the user has signed out", async (context) => {
  const address = room.at("tokens", "a");
  const { token } = await mesh.createToken({ actors: [address], user: "ann" });
  const pageWith = (first: () => string) => {
    let calls = 0;
    return new Client({ url, token: () => (calls++ ? token : first()) });
  };
  const storeOf = (page: Client) => {
    const load = (options: { withPosition: true }) => page.actor(room, "tokens", "a").page({}, options);
    const store = new ActorStore(page, address, { load, reduce: (lines) => lines });
    context.after(store.subscribe(() => {}));
    return store;
  };
  const store = storeOf(pageWith(() => "Internal Server Error"));
  assert.match(String(await until("it shows the error", () => store.getSnapshot().error)), /check `response.ok`/);
  await until("it has loaded", () => store.getSnapshot().status === "ready");
  const ended = storeOf(
    pageWith(() => {
      throw new MeshError("signed_out");
    }),
  );
  await until("it has failed", () => ended.getSnapshot().status === "failed");

  const chat = mesh.actor(room, "tokens", "a");
  const { position: after } = await chat.post({ text: "0" }, { withPosition: true });
  await chat.post({ text: "1" });
  const events = pageWith(() => "").events(address, { after });
  assert.equal((await events.next()).value?.data, "1");
  await events.return(undefined);
  await assert.rejects(new Client({ url, token: () => "" }).events(address).next(), /returned an empty text/);
});

test("a token's promise is refused with the fix", () => {
  const token = Promise.resolve("secret") as never;
  assert.throws(() => new Client({ url: "http://127.0.0.1:7950", token }), /pass the function, not its promise/);
});
