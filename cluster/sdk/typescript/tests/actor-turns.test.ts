// The turns of an actor, frame by frame, without a node.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";
import { setImmediate } from "node:timers";
import { Activation } from "../src/actors/activation.ts";
import { watchEventLoop } from "../src/actors/blocking.ts";
import { checkCron } from "../src/actors/cron.ts";
import type { ActorDefinition } from "../src/actors/definition.ts";
import { Client, rawCall } from "../src/index.ts";
import { digest } from "../src/worker/derived-keys.ts";
import {
  type ActorContext,
  type ActorOptions,
  actor,
  MeshError,
  method,
  type StandardSchema,
} from "../src/worker/index.ts";
import { serviceOf } from "../src/worker/worker.ts";
import { until } from "./helpers.ts";
import { type Untyped, z } from "./zod.ts";

type Wallet = { balance: number; tags: string[]; note?: string };
// biome-ignore lint/suspicious/noExplicitAny: a test reads the frames as it expects them
type Frame = Record<string, any>;

const state = {
  type: "object",
  properties: {
    balance: { type: "integer", minimum: 0, default: 0 },
    tags: { type: "array", items: { type: "string" }, default: [] },
    note: { type: "string" },
  },
} as const;
const money = { type: "object", properties: { amount: { type: "integer" } }, required: ["amount"] } as const;
// No request of this client leaves the process.
const client = new Client({ url: "http://127.0.0.1:1", token: "" });

let script: (ctx: ActorContext<Wallet>) => unknown;
const accountWith = (options: ActorOptions = {}) =>
  actor({
    ...options,
    path: "/accounts/{user}",
    state,
    methods: {
      credit: method({ description: "Adds.", input: money, run: ({ amount }, ctx) => (ctx.state.balance += amount) }),
      act: method({ run: (_, ctx) => script(ctx) }),
      look: method({ readonly: true, run: (_, ctx) => script(ctx) }),
      heard: method({ private: true, input: money, run: ({ amount }, ctx) => [amount, ctx.reply ?? ctx.error?.code] }),
    },
  });
const account = accountWith();

function activate(definition: object = account, stored: object = {}, newer: string[] = [], compatible = newer) {
  const [frames, logged] = [[] as Frame[], [] as string[]];
  const send = (frame: Frame) => void frames.push(JSON.parse(JSON.stringify(frame)));
  const log = (line: string) => void logged.push(line);
  const link = { isDraining: false, send, log, flush() {}, backlog: () => undefined };
  const frame = {
    id: 7,
    actor: "accounts",
    path: "/accounts/a%2F%C3%A9",
    newer_versions: newer,
    compatible_versions: compatible,
  };
  const activation = new Activation(link, frame, definition as ActorDefinition, () => {});
  let state: object | undefined = stored;
  const deliver = (message: object) => {
    activation.receive({ type: "turn", message: { id: "m1", kind: "ask", ...message }, state } as { type: string });
    state = undefined;
    return until("the turn has ended", () => frames.shift());
  };
  const call = ($method: string, args: unknown = {}) => deliver({ body: { $method, args } });
  const act = (body: typeof script) => {
    script = body;
    return call("act");
  };
  const look = (body: typeof script) => {
    script = body;
    return call("look");
  };
  /** Passes a turn, and does not wait for it. */
  const pass = (id: string, $method: string, fields: object = { ahead: true }) => {
    const body = { $method, args: $method === "credit" ? { amount: 1 } : {} };
    activation.receive({ type: "turn", message: { id, kind: "ask", body }, ...fields } as { type: string });
  };
  /** The ids of the answered messages, or the types of other frames. */
  const sent = async (count: number) => {
    await until(`${count} frames are sent`, () => frames.length >= count);
    return frames.map((frame) => frame.answer?.id ?? frame.type);
  };
  return { activation, link, frames, logged, deliver, call, act, look, pass, sent };
}

test("the contract lists the public methods, and closes their arguments", () => {
  const retry = { attempts: 4, delayMs: 20, backoff: 2 };
  const { hello } = serviceOf([accountWith({ version: "2", timeoutMs: 500, retry, watchable: true })], {});
  assert.deepEqual(JSON.parse(JSON.stringify(hello.actors)), [
    {
      name: "accounts",
      path: "/accounts/{user}",
      version: "2",
      migrates: false,
      timeout_ms: 500,
      retry: { attempts: 4, first_ms: 20, factor: 2 },
      watchable: true,
      state_schema: state,
      methods: [
        { name: "credit", description: "Adds.", input_schema: { ...money, additionalProperties: false } },
        { name: "act", input_schema: { type: "object", properties: {}, additionalProperties: false } },
        { name: "look", input_schema: { type: "object", properties: {}, additionalProperties: false }, readonly: true },
      ],
    },
  ]);
});

test("a wrong definition is refused where it stands", () => {
  const methods = { get: method({ run: () => 1 }) };
  const cases: [object, RegExp][] = [
    [{ path: "carts" }, /must start with '\/'/],
    [{ path: "/carts/x{user}" }, /a placeholder is a whole segment/],
    [{ path: "/{user}" }, /needs a `name`/],
    [{ state: { type: "string" } }, /must be the schema of an object/],
    [{ methods: { get: () => 1 } }, /as method\(/],
    [{ methods: { "a-b": methods.get } }, /cannot have a method 'a-b'/],
    [{ methods: { tick: method({ private: true, run() {} }) } }, /that is not private/],
    [{ migrate: () => ({}) }, /needs a `version`/],
    [{ safeRollback: true }, /`safeRollback` .* needs a `version`/],
    [{ timeout: 5 }, /no option 'timeout'/],
    [{ timeoutMs: 86_400_001 }, /at most a day/],
  ];
  for (const [given, message] of cases) assert.throws(() => actor({ path: "/c/{id}", methods, ...given }), message);
  assert.throws(() => serviceOf([account, accountWith()], {}), /two actors have the name 'accounts'/);
});

test("any text is one segment, in the node's spelling", async () => {
  assert.equal(account.at("a/é !'()*~%41").act().path, "/accounts/a%2F%C3%A9%20%21%27%28%29%2A~%2541");
  assert.equal(rawCall("/x/%41%2f é").path, "/x/A%2F%20%C3%A9");
  for (const id of ["", "\ud800"]) assert.throws(() => account.at(id), /\{user\} .* valid Unicode, and not empty/);
  assert.throws(() => account.at(7 as never), /takes a string for \{user\}, and got number/);
  for (const id of ["", "x".repeat(129)]) {
    const { error } = (await activate().act(() => account.at(id))).answer;
    assert.deepEqual([error.code, error.final], ["invalid_input", true]);
  }
  assert.throws(() => account.at("é".repeat(22)), /at most 128 bytes/);
  await assert.rejects(client.actor(account, "..").act(), /URLs have no/);
  await assert.rejects(async () => await account.at("ann").act(), /awaiting act of \/accounts\/ann sends nothing/);
  assert.deepEqual((await activate().act((ctx) => ctx.params)).answer.reply, { user: "a/é" });
});

test("a turn writes only what differs, and keeps unknown keys", async () => {
  const fresh = activate();
  assert.deepEqual((await fresh.act((ctx) => ctx.state.balance)).set, undefined);
  assert.deepEqual((await fresh.call("credit", { amount: 5 })).set, { balance: 5, tags: [] });
  assert.deepEqual((await fresh.act((ctx) => ctx.state.tags.push("a"))).set, { tags: ["a"] });
  const old = await activate(account, { balance: 1, note: "n", later: 2n ** 60n }).act((ctx) => delete ctx.state.note);
  assert.deepEqual([old.set, old.delete], [{ tags: [] }, ["note"]]);
});

test("actors do not share a library's default", async () => {
  const shared = { items: [] as string[] };
  const validate = (value: unknown) => ({ value: { cart: shared, ...(value as object) } });
  const describe = () => ({ type: "object", properties: { cart: {} } });
  const state: StandardSchema<object, { cart: typeof shared }> = {
    "~standard": { version: 1, vendor: "test", validate, jsonSchema: { input: describe, output: describe } },
  };
  const add = method({ run: (_, ctx: ActorContext<{ cart: typeof shared }>) => ctx.state.cart.items.push("tea") });
  const cart = actor({ path: "/carts/{user}", state, methods: { add } });
  for (const _ of [1, 2]) assert.deepEqual((await activate(cart).call("add")).set, { cart: { items: ["tea"] } });
});

test("the client makes its errors with `sdkError`, so that none passes for a refusal", () => {
  const source = `${import.meta.dirname}/../src`;
  const files = readdirSync(`${source}/client`).map((name) => `client/${name}`);
  for (const file of [...files, "values.ts", "files.ts", "worker/schema.ts"]) {
    assert.doesNotMatch(readFileSync(`${source}/${file}`, "utf8"), /new MeshError\(/, file);
  }
});

test("only the method's own MeshError is final, and no failed turn changes the state", async () => {
  const { act, logged } = activate(account, { balance: 3, tags: [] });
  const failure = async (body: typeof script) => {
    const { answer, set } = await act((ctx) => ctx.state.tags.push("lost") && body(ctx));
    assert.deepEqual([set, Object.keys(answer)], [undefined, ["id", "error"]]);
    return answer.error;
  };
  const own = new MeshError("no_funds", "too low", { hint: "pay in", details: { left: 3 } });
  const refusal = { code: "no_funds", message: "too low", hint: "pay in", details: { left: 3 }, final: true };
  assert.deepEqual(await failure(() => Promise.reject(own)), refusal);
  assert.deepEqual(logged, []);
  const large = new MeshError("no", "no", { details: { text: "x".repeat(20_000) } });
  assert.match((await failure(() => Promise.reject(large))).details.dropped, /the limit is 16384/);
  const faults: [typeof script, string, RegExp][] = [
    [() => JSON.parse("{"), "handler_error", /^SyntaxError/],
    [() => rawCall("/a", new Date()), "invalid_input", /instance of Date/],
    [() => new Map(), "invalid_output", /the reply of act .* instance of Map/],
    [(ctx) => (ctx.state.balance = -1), "invalid_state", /\/balance: must be at least 0/],
    [(ctx) => Object.assign(ctx.state, { ballance: 1 }), "invalid_state", /unknown field 'ballance'/],
    [() => void account.at("bob").act(), "handler_error", /the call act of \/accounts\/bob, but never sent it/],
    [() => client.actor(account, "bob").act(), "handler_error", /use ctx.send or ctx.start/],
    [() => client.tell(account.at("bob").act()), "handler_error", /use ctx.send or ctx.start/],
    [() => client.start("review", 1), "handler_error", /cannot run 'review' .* use ctx.send or ctx.start/],
  ];
  for (const [body, code, message] of faults) {
    const error = await failure(body);
    assert.deepEqual([error.code, error.final], [code, undefined]);
    assert.match(error.message, message);
  }
  assert.deepEqual((await failure(() => JSON.parse("{"))).details, { type: "SyntaxError" });
  assert.deepEqual((await act((ctx) => ctx.state)).answer.reply, { balance: 3, tags: [] });
  const { error } = (await activate(account, { balance: "3" }).call("credit", { amount: 1 })).answer;
  assert.deepEqual([error.code, error.final], ["invalid_state", undefined]);
});

test("callers reach only public methods, and timers and callbacks reach all", async () => {
  const { call, deliver } = activate();
  const refusals: [() => Promise<Frame>, string, RegExp][] = [
    [() => call("heard", { amount: 1 }), "unknown_method", /no method 'heard'; it has credit, act, look$/],
    [() => call("constructor"), "unknown_method", /no method 'constructor'/],
    [() => deliver({ body: "tea" }), "unknown_method", /only calls of its methods/],
    [() => call("credit"), "invalid_input", /must have 'amount'/],
    [() => call("credit", { amount: "1" }), "invalid_input", /\/amount/],
    [() => call("credit", { amount: 1, memo: "" }), "invalid_input", /unknown field 'memo'/],
    [() => call("credit", [1]), "invalid_input", /must be an object/],
  ];
  for (const [send, code, message] of refusals) {
    const { error } = (await send()).answer;
    assert.deepEqual([error.code, error.final], [code, true]);
    assert.match(error.message, message);
  }
  const callback = { $method: "heard", args: { amount: 2 } };
  assert.deepEqual((await deliver({ kind: "reply", callback, body: 9 })).answer.reply, [2, 9]);
  const large = { kind: "reply", ref: "r1", body: { run: "r1" } };
  assert.match((await deliver({ ...large, callback })).answer.error.message, /run r1 is too large/);
  script = (ctx) => ctx.replyRun;
  assert.equal((await deliver({ ...large, callback: { $method: "act" } })).answer.reply, "r1");
  const body = { code: "forbidden", message: "no" };
  assert.deepEqual((await deliver({ kind: "failure", callback, body })).answer.reply, [2, "forbidden"]);
  assert.deepEqual((await deliver({ kind: "failure", body: "expired" })).answer, { id: "m1" });
  const { error } = (await deliver({ kind: "timer", body: { $method: "gone", args: {} } })).answer;
  assert.deepEqual([error.code, error.final], ["handler_error", undefined]);
});

test("messages, runs and timers are part of the answer", async () => {
  const { answer } = await activate().act((ctx) => {
    const heard = ctx.me(account).heard({ amount: 1 });
    ctx.send(account.at("bob").credit({ amount: 1 }), { onError: heard, delayMs: 5 });
    ctx.setTimer("a", heard, { afterMs: 1, replace: false });
    ctx.setTimer("a", heard, { afterMs: 2, replace: false });
    ctx.cancelTimer("b");
    ctx.setTimer("b", heard, { cron: "@daily", replace: false });
    ctx.setTimer("c", heard, { everyMs: 1000 });
    ctx.cancelTimer("c");
    return ctx.start("review", 4, { onReply: heard });
  });
  const body = { $method: "heard", args: { amount: 1 } };
  assert.deepEqual(answer, {
    id: "m1",
    reply: digest("actor-run", "/accounts/a%2F%C3%A9", "m1", "0"),
    send: [{ to: "/accounts/bob", body: { ...body, $method: "credit" }, after_ms: 5, on_error: body }],
    start: [{ agent: "review", input: 4, on_reply: body }],
    timers: [
      { name: "a", after_ms: 1, body, replace: false },
      { name: "b", cron: "@daily", body },
      { name: "c", cancel: true },
    ],
  });
});

test("what the node would refuse throws at the method's line", async () => {
  let late = () => {};
  const { answer } = await activate().act((ctx) => {
    const [own, other] = [ctx.me(account).act(), account.at("bob").act()];
    assert.throws(() => ctx.setTimer("", own, { afterMs: 1 }), /name of a timer/);
    assert.throws(() => ctx.cancelTimer("é".repeat(65)), /has 130 bytes/);
    assert.throws(() => ctx.cancelTimer("a\n"), /control characters/);
    assert.throws(() => ctx.setTimer("t", own, {}), /exactly one of/);
    assert.throws(() => ctx.setTimer("t", own, { everyMs: 999 }), /from 1000 up to 366 days/);
    assert.throws(() => ctx.setTimer("t", own, { at: new Date("never") }), /valid Date/);
    assert.throws(() => ctx.setTimer("t", own, { cron: "61 * * * *" }), /the minute '61'/);
    assert.throws(() => ctx.setTimer("t", other, { afterMs: 1 }), /this actor's own method/);
    assert.throws(() => ctx.send(other, { onReply: other }), /this actor's own method/);
    assert.throws(() => ctx.send(other, { expiresMs: 0 }), /expiresMs/);
    assert.throws(() => ctx.send(ctx.me(account).heard({ amount: 1 })), /is private/);
    assert.throws(() => ctx.me(accountWith()), /itself/);
    for (let count = 0; count < 1023; count++) ctx.send(other);
    assert.throws(() => ctx.send(other), /at most 1023 messages/);
    late = () => ctx.cancelTimer("t");
  });
  assert.deepEqual([answer.error, answer.send.length], [undefined, 1023]);
  assert.throws(late, /after the method .* has returned/);
  for (const good of ["*/5 * * * *", "0 30 4 * * MON-SUN", "0 0 31 2 FRI", "0 0 29 feb *", "@Hourly"])
    checkCron(good, "");
  for (const bad of ["* * * *", "0 0 30 2 *", "5-1 * * * *", "*/0 * * * *", "* * * * 8", "@often", "1,,2 * * * *"]) {
    assert.throws(() => checkCron(bad, "it"), /it is invalid/, bad);
  }
});

test("a new version says whether it has converted the state", async () => {
  const converted = async (options: Parameters<typeof accountWith>[0]) => {
    const turn = activate(accountWith(options), { balance: 1, tags: [], $version: "1" });
    return Reflect.get(await turn.call("credit", { amount: 1 }), "converted");
  };
  assert.equal(await converted({ version: "2" }), false);
  assert.equal(await converted({ version: "2", migrate: (stored) => stored }), false);
  assert.equal(await converted({ version: "2", migrate: (stored) => ({ ...stored, balance: 5 }) }), undefined);
});

test("state migrates once, and never backwards", async () => {
  const seen: unknown[] = [];
  const second = accountWith({
    version: "2",
    migrate: ({ cents, ...others }, from) => (seen.push(from) ? { ...others, balance: Number(cents) / 100 } : {}),
  });
  const old = activate(second, { cents: 500, note: "", tags: [], extra: 1 });
  assert.equal((await old.act(() => Promise.reject(new MeshError("no")))).set, undefined);
  const first = await old.act(() => {});
  assert.deepEqual([first.set, first.delete], [{ balance: 5, $version: "2" }, ["cents"]]);
  assert.deepEqual((await old.call("credit", { amount: 1 })).set, { balance: 6 });
  await activate(second, { cents: 0, $version: "1" }).act(() => {});
  assert.deepEqual((await activate(second).call("credit", { amount: 1 })).set, { balance: 1, tags: [], $version: "2" });
  for (const definition of [second, account]) {
    const back = await activate(definition, { tags: [], extra: 1, $version: "3" }, ["3"]).call("credit", { amount: 1 });
    assert.deepEqual([back.set, back.delete], [{ balance: 1 }, undefined]);
  }
  assert.deepEqual(seen, [undefined, undefined, "1"]);
});

test("a migration that leaves an unread key beside a field without a value is a fault", async () => {
  const migrated = async (state: Untyped, stored: object) => {
    const methods = { look: method({ readonly: true, run: () => 1 }) };
    const second = actor({ path: "/accounts/{user}", state, methods, version: "2", migrate: (old: Untyped) => old });
    const { answer, set } = await activate(second, stored).call("look", {});
    assert.equal(set === undefined, "error" in answer);
    return answer.error?.message;
  };
  const fields = { id: z.string().default(() => crypto.randomUUID()), funds: z.int().default(100) };
  const nested = z.object({ lines: z.array(z.object(fields)).default([]) });
  const renaming = z.preprocess((old: Untyped) => ({ funds: old.balance, ...old }), z.object(fields));
  assert.match(await migrated(state, { cents: 7 }), /key \/cents, .* for \/balance.*remove the key in `migrate`/);
  assert.match(await migrated(z.object(fields), { balance: 7 }), /key \/balance, .*\/funds/);
  assert.match(await migrated(nested, { lines: [{}, { balance: 7 }] }), /key \/lines\/1\/balance, .*\/lines\/1\/funds/);
  for (const balance of [7, 100]) assert.equal(await migrated(renaming, { balance }), undefined);
  assert.equal(await migrated(z.looseObject(fields), { balance: 7 }), undefined);
  assert.equal(await migrated(z.object(fields), { id: "a", funds: 7, note: "" }), undefined);
});

test("a call leaves generated defaults to the actor, so a step's next try sends the same body", () => {
  const input = z.object({ id: z.string().default(() => crypto.randomUUID()), cents: z.int() });
  const books: Untyped = actor({ path: "/books/{id}", methods: { book: method({ input, run: () => 1 }) } });
  assert.equal(books.at("a").book({ cents: 5 }).json, '{"cents":5}');
});

test("stored data that does not fit names both fixes", async () => {
  const messageOf = async (definition: object) =>
    (await activate(definition, { balance: "3" }).call("credit", { amount: 1 })).answer.error.message;
  const message = await messageOf(account);
  assert.match(message, /^the stored data does not fit .*\/balance: .*new `version` with a `migrate`/);
  assert.match(message, /`meshnode state set \/accounts\/a%2F%C3%A9 KEY JSON`$/);
  const careless = accountWith({ version: "2", migrate: (stored) => stored });
  assert.match(await messageOf(careless), /^what `migrate` made of the stored data does not fit .*correct `migrate`/);
});

test("data that does not fit after a rollback names the version that has stored it", async () => {
  const { call } = activate(accountWith({ version: "1" }), { balance: "3", $version: "2" }, ["2"]);
  const { message } = (await call("credit", { amount: 1 })).answer.error;
  assert.match(message, /^the data that the newer version 2 has stored does not fit .*deploy that version again/);
});

test("a state that a newer version has migrated runs no code, and is logged once for each type", async () => {
  const first = accountWith({ version: "1" });
  const { call, look, logged } = activate(first, { cents: 100, $version: "2" }, ["2"], []);
  for (const { answer, set } of [
    await call("credit", { amount: 5 }),
    await call("added"),
    await look(assert.fail as never),
  ]) {
    assert.deepEqual([answer.error.code, answer.error.final, set], ["newer_state", undefined, undefined]);
    assert.match(answer.error.message, /stored by the newer version 2, .*this code \(version 1\)/);
    assert.match(answer.error.hint, /^deploy version 2 again/);
  }
  assert.equal(logged.length, 1);
  const own = await activate(first, { balance: 1, $version: "1" }, ["2"], []).call("credit", { amount: 1 });
  assert.equal(own.answer.reply, 2);
  const { hello } = serviceOf([accountWith({ version: "2", migrate: (stored) => stored, safeRollback: true })], {});
  const [contract] = hello.actors as Frame[];
  assert.deepEqual([contract?.migrates, contract?.safe_rollback], [true, true]);
});

test("an unchanged field keeps what other code has stored in it, and gains its defaults", async () => {
  type Cart = { items: { name: string; count?: number }[] };
  // Like Zod, it drops the keys that it does not know.
  const validate = (cart: unknown) => ({
    value: { items: (cart as Cart).items.map(({ name, count = 1 }) => ({ name, count })) },
  });
  const describe = () => ({ type: "object", properties: { items: {} } });
  const state: StandardSchema<object, Cart> = {
    "~standard": { version: 1, vendor: "test", validate, jsonSchema: { input: describe, output: describe } },
  };
  const size = method({ run: (_, ctx: ActorContext<Cart>) => ctx.state.items.length });
  const clear = method({ run: (_, ctx: ActorContext<Cart>) => ctx.state.items.splice(0) });
  const cart = actor({ path: "/carts/{user}", state, methods: { size, clear } });
  const { call } = activate(cart, { items: [{ name: "tea", count: 2, gift: true }] });
  const read = await call("size");
  assert.deepEqual([read.answer.reply, read.set, read.delete], [1, undefined, undefined]);
  assert.deepEqual((await call("clear")).set, { items: [] });
  const filled = await activate(cart, { items: [{ name: "tea" }] }).call("size");
  assert.deepEqual(filled.set, { items: [{ name: "tea", count: 1 }] });
});

test("a callback that throws the error it was given refuses", async () => {
  script = (ctx) => Promise.reject(ctx.error);
  const body = { code: "closed", message: "it is closed" };
  const { error } = (await activate().deliver({ kind: "failure", body, callback: { $method: "act" } })).answer;
  assert.deepEqual([error.code, error.final], ["closed", true]);
});

test("a stop aborts the turn, and does not wait for a method that ignores that", async () => {
  const { act, activation } = activate();
  const began = Promise.withResolvers<AbortSignal>();
  const ended = act((ctx) => new Promise(() => began.resolve(ctx.signal)));
  const signal = await began.promise;
  activation.receive({ type: "stop" });
  assert.equal(signal.aborted, true);
  assert.deepEqual(await ended, { type: "stopped", id: 7 });
});

test("turns that were sent ahead run in order, also behind a refusal", async () => {
  const { pass, sent, frames } = activate();
  script = () => new Promise((_, reject) => setTimeout(() => reject(new MeshError("no")), 1));
  pass("a", "credit", { state: { balance: 5 } });
  pass("b", "act");
  pass("c", "credit");
  assert.deepEqual(await sent(3), ["a", "b", "c"]);
  assert.deepEqual(frames[2]?.set, { balance: 7 });
});

test("a fault drops the turns ahead, queued or coming, until one is not ahead", async () => {
  const { pass, sent, frames } = activate();
  script = () => JSON.parse("{");
  pass("a", "act", { state: {} });
  pass("b", "credit");
  await sent(1);
  pass("c", "credit");
  pass("d", "credit", {});
  pass("e", "credit");
  assert.deepEqual(await sent(3), ["a", "d", "e"]);
  assert.equal(frames[2]?.answer.reply, 2);
});

test("no queued turn begins after a stop, a drain, or too many turns", async () => {
  for (const cause of ["stop", "drain", "flood"]) {
    const { activation, link, pass, sent } = activate();
    let count = 0;
    script = () => {
      count++;
      if (cause === "stop") activation.receive({ type: "stop" });
      if (cause === "drain") link.isDraining = true;
      if (cause === "flood") for (let more = 0; more < 64; more++) pass("c", "act");
    };
    pass("a", "act", { state: {} });
    pass("b", "act");
    const expected = cause === "drain" ? ["a", "stopped"] : ["stopped"];
    assert.deepEqual([await sent(expected.length), count], [expected, 1]);
  }
});

test("a queue of slow turns lets the event loop run between them", async () => {
  const { pass, sent, frames } = activate();
  script = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
  const seen = new Promise((resolve) => setImmediate(() => resolve(frames.length)));
  pass("a", "act", { state: {} });
  pass("b", "act");
  assert.deepEqual([await seen, await sent(2)], [1, ["a", "b"]]);
});

test("the id of a run derives from the turn's seed", async () => {
  const { pass, sent, frames } = activate();
  script = (ctx) => ctx.start("review", 4);
  pass("a", "act", { run_seed: "seed" });
  await sent(1);
  assert.equal(frames[0]?.answer.reply, digest("actor-run", "/accounts/a%2F%C3%A9", "seed", "0"));
});

test("a read-only method is refused whatever it changes", async () => {
  const { look, deliver } = activate(account, { balance: 3, tags: [] });
  const deeds: [typeof script, string][] = [
    [(ctx) => ctx.state.tags.push("a"), "changed the state"],
    [(ctx) => (ctx.state = { balance: 3, tags: [], note: "" }), "changed the state"],
    [(ctx) => void Object.assign(ctx.state, { note: new Date() }), "changed the state"],
    [(ctx) => ctx.send(account.at("bob").act()), "sent a message"],
    [(ctx) => ctx.start("review", 4), "started a run"],
    [(ctx) => ctx.cancelTimer("t"), "set or canceled a timer"],
  ];
  for (const [body, deed] of deeds) {
    const { error } = (await look(body)).answer;
    assert.deepEqual([error.code, error.final], ["read_only", true]);
    assert.equal(error.message, `look of /accounts/a%2F%C3%A9 is read-only, but has ${deed}`);
  }
  assert.equal((await deliver({ kind: "timer", body: { $method: "look" } })).answer.error.code, "read_only");
  assert.deepEqual((await look((ctx) => ctx.state)).answer.reply, { balance: 3, tags: [] });
});

test("a read stores a migration, and nothing else", async () => {
  const second = accountWith({ version: "2", migrate: ({ cents }) => ({ balance: Number(cents) / 100 }) });
  const read = { type: "answer", id: 7, answer: { id: "m1", reply: 0 } };
  for (const stored of [{}, { $version: "2" }, { $version: "3" }]) {
    assert.deepEqual(await activate(second, stored, ["3"]).look((ctx) => ctx.state.balance), read);
  }
  const { look, call } = activate(second, { cents: 0 });
  assert.deepEqual(await look(() => 0), { ...read, set: { balance: 0, $version: "2" }, delete: ["cents"] });
  assert.deepEqual(await look(() => 0), read);
  assert.deepEqual((await call("credit", { amount: 1 })).set, { balance: 1, tags: [] });
});

test("a state is checked once for each change", async () => {
  let checks = 0;
  const validate = (value: unknown) => ({ value: (++checks && value) as Wallet });
  const describe = () => ({ type: "object" });
  const state: StandardSchema<Wallet> = {
    "~standard": { version: 1, vendor: "test", validate, jsonSchema: { input: describe, output: describe } },
  };
  const methods = { act: method({ run: (_, ctx: ActorContext<Wallet>) => script(ctx) }) };
  const { act } = activate(actor({ path: "/carts/{user}", state, methods }), { tags: [] });
  for (const _ of [1, 2, 3]) await act((ctx) => ctx.state.tags.push("a"));
  assert.deepEqual([(await act((ctx) => ctx.state.tags.length)).answer.reply, checks], [3, 4]);
});

test("a blocked event loop is logged with its method", async (context) => {
  const lines: string[] = [];
  context.after(watchEventLoop((line) => lines.push(line)));
  await activate().act(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1300));
  await until("it is logged", () => lines.some((line) => /blocked for \d.* s, during .*act of \/accounts/.test(line)));
});
