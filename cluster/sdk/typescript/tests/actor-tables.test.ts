// Tables, events and the end of an actor, frame by frame, without a node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Activation } from "../src/actors/activation.ts";
import type { ActorDefinition } from "../src/actors/definition.ts";
import { copyJson } from "../src/values.ts";
import { Encoded, lineOf } from "../src/worker/frames.ts";
import { actor, MeshError, method, table } from "../src/worker/index.ts";
import { serviceOf } from "../src/worker/worker.ts";
import { until } from "./helpers.ts";
import { isoDate, type Untyped, z } from "./zod.ts";

let script: (ctx: Untyped) => unknown;
const task = z.object({
  id: z.string().default(() => crypto.randomUUID()),
  year: z.int().default(() => new Date().getFullYear()),
  tags: z.array(z.string()).default(() => []),
});
const room = actor({
  path: "/rooms/{tenant}/{name}",
  user: "{tenant}/{name}",
  keptEvents: 5,
  version: "2",
  state: { type: "object", properties: { text: { type: "string", default: "" } } },
  tables: {
    lines: table({
      key: "integer",
      value: z.object({ text: z.string(), at: isoDate.optional() }),
      migrate: (stored, from) => (from === "1" ? { text: stored } : from === "0" ? JSON.parse("") : stored),
    }),
    tags: table({ key: ["string", "integer"], value: { type: "integer" } }),
    tasks: table({ key: "integer", value: task, migrate: (stored) => ({ ...(stored as object), id: "old" }) }),
    plans: table({ key: "integer", value: z.array(task) }),
  },
  methods: {
    act: method({ browser: true, run: (_, ctx) => script(ctx) }),
    look: method({ readonly: true, run: (_, ctx) => script(ctx) }),
  },
});

/** `node` gives the answer to each read, or undefined to leave it open. */
function activate(
  node: (read: Untyped) => object | undefined = () => ({ rows: [] }),
  fields: object = { lives: true },
) {
  const [frames, reads, logged] = [[] as Untyped[], [] as Untyped[], [] as string[]];
  const receive = (frame: object) => activation.receive(frame as { type: string });
  const send = (given: object) => {
    const frame = JSON.parse(JSON.stringify(given));
    (frame.type === "read" ? reads : frames).push(frame);
    const answer = frame.type === "read" && node(frame);
    if (answer) queueMicrotask(() => receive({ type: "rows", read: frame.read, ...answer }));
  };
  const link = {
    isDraining: false,
    send,
    log: (line: string) => logged.push(line),
    flush() {},
    backlog: () => undefined,
  };
  const frame = { id: 7, actor: "rooms", path: "/rooms/a/b", newer_versions: ["3", "4"], compatible_versions: ["3"] };
  const activation = new Activation(link, { ...frame, ...fields }, room as object as ActorDefinition, () => {});
  const pass = (body: typeof script, $method = "act", others: object = {}) => {
    script = body;
    receive({ type: "turn", message: { id: "m", kind: "ask", body: { $method } }, ...others });
  };
  const next = () => until("a frame is sent", () => frames.shift());
  const act = async (body: typeof script, name?: string) => {
    pass(body, name);
    return (await next()).answer;
  };
  return { act, pass, next, receive, frames, reads, logged };
}

test("the contract declares tables, the user, kept events and methods for browsers", () => {
  const [{ tables, user, kept_events, migrates, methods }] = serviceOf([room], {}).hello.actors as Untyped;
  assert.deepEqual(tables[1], { name: "tags", key: ["string", "integer"], schema: { type: "integer" } });
  assert.deepEqual([user, kept_events, migrates, tables[0].migrates], ["{tenant}/{name}", 5, false, true]);
  assert.deepEqual([methods[0].browser, methods[1].browser], [true, undefined]);
  const define = (options: object) => () =>
    actor({ path: "/a/{id}", methods: { a: method({ run() {} }) }, ...options });
  assert.throws(define({ user: "{name}" }), /'\{name\}', which is no placeholder/);
  assert.throws(define({ keptEvents: 100_001 }), /at most 100000/);
  assert.throws(define({ tables: { $events: table({ key: "string", value: {} }) } }), /needs a name/);
  assert.throws(define({ tables: { a: table({ key: "string", value: {}, migrate() {} }) } }), /needs a `version`/);
  assert.throws(() => table({ key: ["string"], value: {} }), /list of 2 to 16/);
  assert.throws(() => method({ private: true, browser: true, run() {} }), /private/);
});

test("a turn reads its own writes, and sends each row once", async () => {
  const { act, reads } = activate();
  const answer = await act(async ({ tables: { lines } }) => {
    const line = { text: "a" };
    lines.put(1, line);
    line.text = "b";
    lines.put(2, line);
    lines.put(3, line);
    lines.delete(3);
    lines.put(4, { text: "c", at: new Date(0) });
    await lines.list({ after: 0 });
    return [await lines.get(1), (await lines.get(3)) ?? "none", (await lines.get(4)).at.getTime()];
  });
  assert.deepEqual(answer.reply, [{ text: "a" }, "none", 0]);
  assert.deepEqual(answer.rows, [
    { table: "lines", key: 1, value: { text: "a" }, version: "2" },
    { table: "lines", key: 2, value: { text: "b" }, version: "2" },
    { table: "lines", key: 3, delete: true },
    { table: "lines", key: 4, value: { text: "c", at: "1970-01-01T00:00:00.000Z" }, version: "2" },
  ]);
  const read = { type: "read", id: 7, message: "m", read: 1, table: "lines", list: { after: 0 }, pending: answer.rows };
  assert.deepEqual(reads, [read]);
});

test("an error of a table's migration names the table and the row", async () => {
  const { act } = activate(() => ({ rows: [{ key: 7, value: "a", version: "0" }] }));
  const { error } = await act(({ tables }) => tables.lines.get(7));
  assert.match(error.message, /`migrate` has failed for (?=.*7)(?=.*lines).*: SyntaxError/);
});

test("a row gets no default that each read would draw anew", async () => {
  const read = (name: string, value: unknown, version = "2") =>
    activate(() => ({ rows: [{ key: 1, value, version }] })).act(({ tables }) => tables[name].get(1));
  assert.match((await read("tasks", { year: 1 })).error.message, /has no \/id, .*`migrate`/);
  assert.match((await read("tasks", {}, "1")).error.message, /has no \/year/);
  assert.match((await read("plans", [{ id: "a" }])).error.message, /has no \/0\/year/);
  assert.deepEqual((await read("tasks", { year: 1 }, "1")).reply, { id: "old", year: 1, tags: [] });
  const { rows } = await activate().act(({ tables }) => tables.tasks.put(1, {}));
  assert.deepEqual((await read("tasks", rows[0].value)).reply, rows[0].value);
});

test("a row of a plain number is checked when it is listed and when it is put", async () => {
  const first = { key: ["a", 1], value: 1, version: "2" };
  const list = (row: object) =>
    activate(() => ({ rows: [first, { ...first, ...row }] })).act(({ tables }) => tables.tags.list());
  assert.deepEqual((await list({ key: ["a", 2], value: 5 })).reply[1], [["a", 2], 5]);
  assert.match((await list({ value: "5" })).error.message, /does not match its schema/);
  assert.match((await list({ key: 2 })).error.message, /must have the parts/);
  assert.equal((await list({ version: "4" })).error.code, "newer_state");
  const put = (value: number) => activate().act(({ tables }) => tables.tags.put(["a", 1], value));
  assert.deepEqual((await put(1)).rows, [{ table: "tags", ...first }]);
  assert.match((await put(0.5)).error.message, /does not match its schema/);
  assert.match((await put(2 ** 60)).error.message, /beyond 2\^53/);
});

test("a copy of a row shares nothing with it, and keeps a key named __proto__", () => {
  const row = JSON.parse('{"list":[{"a":1}],"inner":{"__proto__":{"b":2}}}');
  const copy = copyJson(row);
  assert.deepEqual(copy, row);
  assert.notEqual(copy.list[0], row.list[0]);
});

test("the line of an answer has its encoded reply and state", () => {
  const answer = { id: "m", reply: new Encoded('[[1,"a"]]'), rows: undefined };
  const line = lineOf({ type: "answer", answer, set: new Encoded('{"a":1}'), delete: ["b"] });
  assert.equal(line, '{"type":"answer","answer":{"id":"m","reply":[[1,"a"]]},"set":{"a":1},"delete":["b"]}');
});

test("a mistake with a table commits nothing", async () => {
  const { act } = activate(() => ({ rows: [{ key: 1, value: { text: "a" }, version: "2" }] }));
  const faults: [RegExp, typeof script][] = [
    [/does not match its schema/, ({ lines }) => lines.put(1, { text: 1 })],
    [/would lose the field/, ({ lines }) => lines.put(1, { text: "a", txet: "b" })],
    [/half of a surrogate pair/, ({ lines }) => lines.put(1, { text: "\ud800" })],
    [/changed in place/, async ({ lines }) => Object.assign(await lines.get(1), { text: "b" })],
    [/before one of its reads/, ({ lines }) => void lines.get(1)],
    [/has not awaited one of its reads/, async ({ lines }) => lines.get(1) && (await lines.list()).length],
    [/the key of the row 1 .* must have the parts/, ({ tags }) => tags.list()],
  ];
  for (const line of [{ text: "a" }, { text: "a", at: new Date(0) }]) {
    faults.push([/changed in place/, ({ lines }) => [lines.put(1, line) ?? null, Object.assign(line, { text: "b" })]]);
  }
  for (const [message, body] of faults) {
    const { error, rows } = await act((ctx) => body(ctx.tables));
    assert.match(error.message, message);
    assert.deepEqual([error.final, rows], [undefined, undefined]);
  }
  for (const key of [["\ud800", 1], ["a", 2 ** 53], ["a", 0.5], ["é".repeat(253), 1], ["a"], "a", [1, 1]]) {
    const { error } = await act((ctx) => ctx.tables.tags.put(key, 1));
    assert.deepEqual([error.code, error.final], ["invalid_input", true]);
  }
  const kept: Untyped = {};
  await act((ctx) => void Object.assign(kept, { ctx, lines: ctx.tables.lines }));
  for (const use of [
    () => kept.lines.put(1, {}),
    () => kept.lines.list(),
    () => kept.ctx.emit("a"),
    () => kept.ctx.destroy(),
  ])
    assert.throws(use, /after the method of \/rooms\/a\/b has returned/);
});

test("a row of another version is migrated, used as it is, or waited for", async () => {
  const rows = [
    { value: "old", version: "1" },
    { value: { text: "new", color: "red" }, version: "3" },
    { value: { text: "newest" }, version: "4" },
    { value: { text: 3 }, version: "2" },
  ];
  const { act } = activate(({ key }) => ({ rows: [{ key, ...rows[key] }] }));
  assert.deepEqual(await act((ctx) => ctx.tables.lines.get(0)), { id: "m", reply: { text: "old" } });
  const edit = await act(async ({ tables: { lines } }) => lines.put(1, { ...(await lines.get(1)), text: "b" }));
  assert.deepEqual(edit.rows, [{ table: "lines", key: 1, value: { text: "b", color: "red" }, version: "3" }]);
  const move = await act(async ({ tables: { lines } }) => {
    lines.put(9, { ...(await lines.get(1)) });
    lines.delete(1);
    lines.put(1, { text: "c" });
  });
  assert.deepEqual(move.rows, [
    { table: "lines", key: 9, value: { text: "new", color: "red" }, version: "3" },
    { table: "lines", key: 1, value: { text: "c" }, version: "2" },
  ]);
  const rebuilt = await act(async ({ tables: { lines } }) => lines.put(1, { text: (await lines.get(1)).text }));
  assert.match(rebuilt.error.message, /does not know: color/);
  assert.equal((await act((ctx) => ctx.tables.lines.get(2).catch(() => null))).error.code, "newer_state");
  assert.match((await act((ctx) => ctx.tables.lines.get(3))).error.message, /the row 3 .* \/text/);
});

test("a list reads on to its limit, and 16 MiB end it", async () => {
  const text = "x".repeat(1 << 20);
  const { act, reads } = activate(({ list: { before = 100 } }) => ({
    rows: [{ key: before - 1, value: { text }, version: "2" }],
    more: true,
  }));
  const keys = (limit?: number) => async (ctx: Untyped) =>
    (await ctx.tables.lines.list({ reverse: true, limit })).map(([key]: number[]) => key);
  assert.deepEqual((await act(keys(3), "look")).reply, [99, 98, 97]);
  assert.deepEqual(reads.at(-1).list, { before: 98, reverse: true, limit: 1 });
  assert.equal((await act(keys(), "look")).error.code, "too_large");
});

test("at most 64 reads are open, and a stop ends their turn without an answer", async () => {
  const { pass, next, receive, reads } = activate(() => undefined);
  pass((ctx) => Promise.all(Array.from({ length: 70 }, (_, key) => ctx.tables.lines.get(key))));
  await until("the reads are sent", () => reads.length > 0);
  receive({ type: "rows", read: 1, rows: [] });
  assert.equal(reads.length, 65);
  receive({ type: "stop" });
  assert.deepEqual(await next(), { type: "stopped", id: 7 });
});

test("a read-only method only reads, and emits what is not kept", async () => {
  const { act } = activate();
  for (const body of [
    (ctx) => ctx.tables.lines.delete(1),
    (ctx) => ctx.emit("a"),
    (ctx) => ctx.destroy(),
  ] as (typeof script)[])
    assert.equal((await act(body, "look")).error.code, "read_only");
  const { emit } = await act((ctx) => ctx.emit("typing", ctx.caller, { keep: false }), "look");
  assert.deepEqual(emit, [{ name: "typing", data: { claims: {} }, keep: false }]);
  const refused = await act((ctx) => {
    ctx.emit("a");
    throw new MeshError("no");
  });
  assert.deepEqual(Object.keys(refused), ["id", "error"]);
});

test("destroy voids the turn's writes, and drops the turns ahead", async () => {
  const { pass, next, act, frames } = activate();
  const body = (ctx: Untyped) => {
    ctx.state.text = "gone";
    ctx.tables.lines.put(1, { text: "gone" });
    ctx.destroy();
  };
  pass(body);
  pass(body, "act", { ahead: true });
  assert.deepEqual(await next(), { type: "answer", id: 7, answer: { id: "m", reply: null, destroy: true } });
  assert.deepEqual([(await act((ctx) => ctx.state.text)).reply, frames], ["", []]);
});

test("until every node is upgraded, a turn that needs that is a fault which warns of dead letters", async () => {
  const { act, next } = activate(undefined, {});
  const { error } = await act((ctx) => assert.throws(() => ctx.emit("a")));
  assert.deepEqual([error.code, error.final, (await next()).type], ["newer_state", undefined, "stopped"]);
  assert.match(error.message, /^ctx.emit needs meshnode 0.8.0 .* 'meshnode deadletters replay' after the upgrade$/);
});

test("the listed timers have the turn's changes", async () => {
  const { act } = activate(() => ({ timers: ["a", "b"].map((name) => ({ name, due_ms: 5 })) }));
  const { reply } = await act(async (ctx) => {
    const call = () => ctx.me(room).act();
    assert.throws(() => ctx.setTimer("c", call(), { cron: "@daily", timezone: "Europe/Atlantis" }), /Atlantis/);
    ctx.cancelTimer("a");
    ctx.setTimer("b", call(), { afterMs: 1, replace: false });
    ctx.setTimer("c", call(), { cron: "@daily", timezone: "Europe/Berlin" });
    return (await ctx.listTimers()).map((each: Untyped) => ({ ...each, due: each.due?.getTime() }));
  });
  assert.deepEqual(reply, [
    { name: "b", due: 5 },
    { name: "c", cron: "@daily", timezone: "Europe/Berlin" },
  ]);
});

test("a large field is reported once", async () => {
  const { act, logged } = activate();
  for (const size of [200_000, 300_000, 400_000])
    await act((ctx) => void Object.assign(ctx.state, { text: "x".repeat(size) }));
  assert.equal(logged.length, 1);
  assert.match(logged[0] ?? "", /the field 'text' .* `tables`/);
});
