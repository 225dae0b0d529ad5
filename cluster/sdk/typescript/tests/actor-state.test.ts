// What an actor's turn stores, and what the next one reads, without a node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Activation } from "../src/actors/activation.ts";
import { observe } from "../src/actors/clock.ts";
import { remoteActor } from "../src/index.ts";
import { type ActorOptions, actor, agent, method } from "../src/worker/index.ts";
import { serviceOf } from "../src/worker/worker.ts";
import { isoDate, standardOnly, type Untyped, z } from "./zod.ts";

type Script = (state: Untyped, ctx: Untyped) => unknown;
let script: Script;

function define(state: Untyped, options: ActorOptions = {}, input?: Untyped): Untyped {
  const run = (_: unknown, ctx: Untyped) => script(ctx.state, ctx) ?? null;
  const methods = {
    act: method({ run }),
    look: method({ readonly: true, run }),
    echo: method({ input, run: (args) => args }),
  };
  return actor({ ...options, path: "/things/{id}", state, methods } as Untyped);
}

/** An actor whose answers change `stored`, as they do in a node. Unless it `isWarm`, each turn loads the state anew. */
function open(state: Untyped, stored: Untyped = {}, { isWarm = false, input = undefined as Untyped } = {}) {
  let answered = (_: Untyped) => {};
  const send = (frame: object) => answered(JSON.parse(JSON.stringify(frame)));
  const type = define(state, {}, input);
  const link = { isDraining: false, send, log() {}, flush() {}, backlog: () => undefined };
  const activation = new Activation(link, { id: 1, actor: "things", path: "/things/1" }, type, () => {});
  let isLoaded = false;
  const call = async ($method: string, args = {}, kind = "ask") => {
    const message = { id: "m", kind, body: { $method, args } };
    const frame = await new Promise<Untyped>((resolve) => {
      answered = resolve;
      activation.receive({ type: "turn", message, state: isLoaded ? undefined : structuredClone(stored) } as Untyped);
    });
    isLoaded = isWarm;
    Object.assign(stored, frame.set);
    for (const key of frame.delete ?? []) delete stored[key];
    if (frame.answer.error) throw frame.answer.error;
    return frame;
  };
  const turn = (name: string) => (body: Script) => {
    script = body;
    return call(name);
  };
  const [act, look] = [turn("act"), turn("look")];
  const change = (body: Script) => act((...given) => void body(...given));
  const read = async () => {
    let seen: Untyped;
    await look((state) => {
      seen = state;
    });
    return seen;
  };
  return { type, stored, call, change, look, read };
}

const cents = z.codec(z.number(), z.int(), {
  decode: (euros: number) => Math.round(euros * 100),
  encode: (amount: number) => amount / 100,
});

const sorted = (items: unknown[]) => [...new Set(items)].sort();

test("a transform that leaves its own result unchanged applies once to a write", async () => {
  const escaped = z.codec(z.string(), z.string(), { decode: decodeURIComponent, encode: encodeURIComponent });
  const line = z.object({ count: z.int(), isNew: z.boolean().default(true) });
  const cases: [Untyped, unknown, unknown][] = [
    [z.url({ normalize: true }), "https://example.com", "https://example.com/"],
    [z.string().slugify(), "A b", "a-b"],
    [z.array(z.string().toLowerCase()).transform(sorted), ["b", "A", "a"], ["a", "b"]],
    [z.array(z.int()).transform(sorted), [3, 1, 3], [1, 3]],
    [
      z.array(line).transform((all: unknown[]) => all.slice(-1)),
      [{ count: 1 }, { count: 2 }],
      [{ count: 2, isNew: true }],
    ],
    [
      z
        .string()
        .nullable()
        .transform((text: unknown) => text ?? ""),
      null,
      "",
    ],
    [z.string().trim().catch("none"), " a ", "a"],
    [z.number().transform((sum: number) => Math.round(sum * 100) / 100), 0.1 + 0.2, 0.3],
    [escaped, "a%20b", "a%20b"],
  ];
  for (const [field, value, expected] of cases) {
    const { change, read, stored } = open(z.object({ f: field.optional() }));
    await change((state) => (state.f = value));
    assert.deepEqual([await read(), stored], [{ f: expected }, { f: field === escaped ? "a%2520b" : expected }]);
  }
});

test("unknown keys follow the items that a transform sorts", async () => {
  const byRank = (all: Untyped[]) => all.toSorted((one, other) => one.rank - other.rank);
  const schema = z.object({ all: z.array(z.object({ rank: z.int() })).transform(byRank) });
  const { change, stored } = open(schema, { all: [{ rank: 2, paid: true }, { rank: 3 }] });
  await change((state) => state.all.push({ rank: 1 }));
  assert.deepEqual(stored.all, [{ rank: 1 }, { rank: 2, paid: true }, { rank: 3 }]);
});

test("a new item does not get the unknown keys of one that a transform removes", async () => {
  const last = z.array(z.object({ name: z.string().trim() })).transform((all: unknown[]) => all.slice(-2));
  const { change, stored } = open(z.object({ last }), {
    last: [
      { name: "a", paid: true },
      { name: "b", paid: false },
    ],
  });
  await change((state) => state.last.push({ name: " c" }));
  assert.deepEqual(stored.last, [{ name: "b", paid: false }, { name: "c" }]);
});

test("unknown keys stay beside a codec and a default that a read stores", async () => {
  const line = z.object({ due: isoDate, id: z.string().default(() => crypto.randomUUID()) }).readonly();
  const due = new Date(0).toISOString();
  const { read, change, stored } = open(z.object({ line, count: z.int() }), { line: { due, paid: true }, count: 0 });
  const { id } = (await read()).line;
  await change((state) => state.count++);
  assert.deepEqual(stored, { line: { due, id, paid: true }, count: 1 });
});

test("a write that would be read back differently is refused with its field", async () => {
  const company = z.object({ company: z.string() });
  const cases: [Untyped, unknown, RegExp][] = [
    [z.number().transform((euros: number) => euros * 100), 250, /a number that would come back as another one at \/f;/],
    [z.number().transform(Math.round), 0.4, /another one at \/f;/],
    [z.array(z.number().transform(Math.round)).transform(sorted), [2, 0.4], /another one at \/f\/1;/],
    [z.array(z.string()).catch([]), ["a", 1], /at \/f\/0;/],
    [z.array(z.enum(["a", "b"]).catch("a")).transform(sorted), ["a", "c"], /at \/f\/1;/],
    [
      z.object({ id: z.string().default(() => crypto.randomUUID()), s: z.enum(["a"]).catch("a") }),
      { s: "b" },
      /at \/f\/s;/,
    ],
    [z.string().transform((text: string) => `#${text}`), "a", /another one at \/f;/],
    [z.enum(["open", "paid"]).catch("open"), "payed", /another one at \/f;/],
    [
      z.union([company, company.extend({ project: z.string() })]),
      { company: "a", project: "b" },
      /lose the field at \/f\/project;/,
    ],
    [z.array(z.strictObject({})), [{ typo: 1 }], /lose the field at \/f\/0\/typo;/],
    [z.union([z.string(), isoDate]), new Date(0), /instance of Date that would come back as a string at \/f;/],
    [z.any(), new Map(), /instance of Map .* at \/f;/],
    [z.any(), [Number.NaN], /NaN at \/f\/0;/],
    [z.any(), /a/.exec("a"), /at \/f;/],
  ];
  for (const [field, value, message] of cases) {
    const { change, stored } = open(z.object({ f: field.optional() }));
    await assert.rejects(
      change((state) => (state.f = value)),
      { code: "invalid_state", message },
    );
    assert.deepEqual(stored, {});
  }
});

test("a field that the state lacks and a Map with integer keys fail the turn, and an object keeps such a key", async () => {
  const { change, read } = open({ type: "object", properties: { items: { type: "object", default: {} } } });
  await assert.rejects(
    change((state) => (state.total = 5)),
    { message: /total/ },
  );
  await assert.rejects(
    change((state) => (state.items = new Map([[7, "tea"]]))),
    { message: /Map/ },
  );
  await change((state) => (state.items[7] = "tea"));
  assert.equal((await read()).items[7], "tea");
});

test("a type that JSON lacks is refused at the definition, with its field", () => {
  const state = z.object({ hold: z.object({ until: z.date() }) });
  assert.throws(() => define(state), /no JSON Schema at \/hold\/until: Date .*; use a codec/);
});

for (const isWarm of [false, true]) {
  test(`codecs, drawn defaults and trimming apply once, in a ${isWarm ? "kept" : "reloaded"} state`, async () => {
    const name = z.string().transform((text: string) => text.trim());
    const line = z.object({ id: z.string().default(() => crypto.randomUUID()), name, due: isoDate, price: cents });
    const { change, read, stored } = open(
      z.object({ lines: z.array(line).default([]), total: cents.default(0) }),
      {},
      { isWarm },
    );
    await change((state) => (state.total = 250));
    await change((state) => (state.total = 25_000));
    await change((state) => state.lines.push({ name: " tea ", due: new Date(5), price: 199 }));
    const { id } = stored.lines[0];
    await change((state) => state.lines[0].due.setTime(7));
    assert.deepEqual(await read(), { lines: [{ id, name: "tea", due: new Date(7), price: 199 }], total: 25_000 });
    assert.deepEqual(stored, {
      lines: [{ id, name: "tea", due: "1970-01-01T00:00:00.007Z", price: 1.99 }],
      total: 250,
    });
  });
}

test("a stored value that a transform cannot write again loads, and stays while other fields change", async () => {
  const state = z.object({ day: z.iso.date().transform((day: string) => new Date(day)), count: z.int() });
  const { change, stored } = open(standardOnly(state), { day: "2026-01-02", count: 0, $exact: { day: 1 } });
  await change((state) => (state.count = state.day.getUTCDate()));
  assert.deepEqual(stored, { day: "2026-01-02", count: 2, $exact: { day: 1 } });
});

test("a default that is drawn stays once a turn or a read has shown it, and a constant one is not stored", async () => {
  let count = 0;
  const draws = [() => crypto.randomUUID(), () => new Date().getFullYear(), () => Math.random() < 2, () => count++];
  for (const draw of draws) {
    const schema = z.object({ id: z.any().default(draw) });
    const [reader, writer] = [open(schema), open(schema)];
    const { answer, set, delete: deleted } = await reader.look((state) => state.id);
    assert.deepEqual([set, deleted], [{ id: answer.reply }, ["$version"]]);
    assert.equal((await reader.look(() => 0)).set, undefined);
    assert.deepEqual(Object.keys((await writer.change(() => {})).set), ["id"]);
  }
  const constant = open(z.object({ language: z.string().default("en"), since: isoDate.default(new Date(0)) }));
  await constant.change(() => {});
  assert.deepEqual([await constant.read(), constant.stored], [{ language: "en", since: new Date(0) }, {}]);
  const task = z.object({ title: z.string(), id: z.string().default(() => crypto.randomUUID()) });
  const old = open(z.object({ tasks: z.array(task) }), { tasks: [{ title: "a" }] });
  assert.deepEqual(await old.read(), await old.read());
});

test("a JSON Schema's defaults apply at any depth", async () => {
  const flag = { type: "object", properties: { on: { type: "boolean", default: true } } };
  const properties = {
    inner: { ...flag, default: {} },
    list: { type: "array", items: { $ref: "#/$defs/flag" } },
    map: { type: "object", additionalProperties: { anyOf: [{ type: "null" }, flag] } },
    named: { $ref: "#/$defs/name" },
    pair: { type: "array", prefixItems: [{}, { default: 2 }], default: [1] },
  };
  const $defs = { flag, name: { type: "string", default: "x" } };
  const { change, read, stored } = open({ type: "object", properties, $defs }, { list: [{}], map: { a: {}, b: null } });
  const on = { on: true };
  const whole = { inner: on, list: [on], map: { a: on, b: null }, named: "x", pair: [1, 2] };
  assert.deepEqual(await read(), whole);
  await change((state) => state.list.push({}, { on: false }));
  assert.deepEqual(stored, { ...whole, list: [on, on, { on: false }] });
});

test("a state loads although an inner default breaks its own schema", async () => {
  const owner = { type: "object", properties: { mail: { type: "string", default: null } } };
  assert.deepEqual(await open({ type: "object", properties: { owner } }, { owner: {} }).read(), { owner: {} });
});

test("a library's fallback is not shared between actors", async () => {
  const schema = z.object({ tags: z.array(z.string()).catch([]), due: isoDate });
  const broken = () => open(schema, { tags: 5, due: new Date(0).toISOString() });
  await broken().change((state) => state.tags.push("ann"));
  assert.deepEqual((await broken().read()).tags, []);
});

test("in a union of closed objects, an unknown key hides no field", async () => {
  const company = z.strictObject({ company: z.string() });
  const schema = z.object({ grant: z.union([company, company.extend({ project: z.string() })]) });
  const { look } = open(schema, { grant: { company: "a", project: "b", until: 1 } });
  assert.deepEqual((await look((state) => state.grant)).answer.reply, { company: "a", project: "b" });
});

test("a turn cannot lose an unlisted key of a JSON Schema by replacing its object", async () => {
  const named = { type: "object", properties: { name: {} } };
  const properties = { owner: named, lines: { items: named }, free: { ...named, additionalProperties: true } };
  const cart = () => ({
    owner: { name: "ann", vip: true },
    lines: [{ name: "tea", paid: true }, { name: "jam" }],
    free: { name: "a", note: 1 },
  });
  const cases: [Script, object | RegExp][] = [
    [(state) => (state.owner = { name: "bob" }), /unlisted key at \/owner\/vip; change its object in place/],
    [(state) => (state.lines = state.lines.map(({ name }: Untyped) => ({ name }))), /at \/lines\/0\/paid;/],
    [(state) => (state.owner = { ...state.owner, name: "bob" }), { owner: { name: "bob", vip: true } }],
    [(state) => (state.owner = { name: "bob", age: 3 }), { owner: { name: "bob", age: 3 } }],
    [(state) => delete state.owner.vip, { owner: { name: "ann" } }],
    [(state) => state.lines.shift() && state.lines.push({}), { lines: [{ name: "jam" }, {}] }],
    [(state) => state.lines.unshift({}), { lines: [{}, ...cart().lines] }],
    [(state, ctx) => (ctx.state = structuredClone(state)), {}],
    [(state) => (state.free = {}), { free: {} }],
  ];
  for (const [body, outcome] of cases) {
    const { change, stored } = open({ type: "object", properties }, cart(), { isWarm: true });
    await change(() => {});
    const isRefused = outcome instanceof RegExp;
    await (isRefused ? assert.rejects(change(body), { code: "invalid_state", message: outcome }) : change(body));
    assert.deepEqual(stored, { ...cart(), ...(!isRefused && outcome) }, String(body));
  }
});

const lineOf = (object: Untyped) => object({ name: z.string(), count: z.int() });
const cartOf = (object: Untyped) =>
  object({ lines: z.array(lineOf(object)), saved: z.array(lineOf(object)), owner: object({ name: z.string() }) });
const { $schema: _, ...closedCart } = z.toJSONSchema(cartOf(z.strictObject));

for (const [kind, schema] of Object.entries({
  object: cartOf(z.object),
  strict: cartOf(z.strictObject),
  closed: closedCart,
})) {
  test(`unknown keys follow their owners in a state of ${kind} schemas`, async () => {
    const [tea, jam] = [
      { name: "tea", count: 1, paid: true },
      { name: "jam", count: 1, paid: false },
    ];
    const [bun, owner] = [
      { name: "bun", count: 1 },
      { name: "ann", vip: true },
    ];
    const cart = () => structuredClone({ lines: [tea, jam], saved: [], owner, later: 1 });
    const cases: [Script, object][] = [
      [(state) => state.lines.unshift({ ...bun }), { lines: [bun, tea, jam] }],
      [(state) => state.lines.reverse()[0].count++, { lines: [{ ...jam, count: 2 }, tea] }],
      [(state) => state.lines.push({ ...bun }) && state.lines.shift(), { lines: [jam, bun] }],
      [(state) => state.saved.push(state.lines.shift()), { lines: [jam], saved: [tea] }],
      [(state) => (state.lines = [{ ...state.lines[1], count: 5 }]), { lines: [{ ...jam, count: 5 }] }],
      [(state, ctx) => (ctx.state = { ...state, saved: [{ ...bun }] }), { saved: [bun] }],
      [(state) => (state.lines = []), { lines: [] }],
      [(state) => (state.owner = { ...state.owner, name: "bob" }), { owner: { name: "bob", vip: true } }],
    ];
    for (const [body, changed] of cases) {
      const { change, stored, look } = open(schema, cart(), { isWarm: true });
      assert.deepEqual((await look((state) => state.owner)).answer.reply, { name: "ann" });
      await change(body);
      await change((state) => state.saved.push({ ...bun }));
      await change((state) => state.saved.pop());
      assert.deepEqual(stored, { ...cart(), ...changed }, String(body));
    }
    const replacements: [Script, RegExp][] = [
      [
        (state) => (state.lines = state.lines.map(({ name }: Untyped) => ({ name, count: 9 }))),
        /at \/lines\/0, .*: paid;/,
      ],
      [(state) => state.lines.pop() && state.lines.push({ name: "jam", count: 1 }), /at \/lines\/1, .*: paid;/],
      [(state) => (state.owner = { name: "bob" }), /replaces the object at \/owner, .*: vip; change it in place/],
      [(state) => (state.owner = { name: "ann" }), /at \/owner, .*: vip;/],
    ];
    for (const [body, message] of replacements) await assert.rejects(open(schema, cart()).change(body), { message });
  });
}

test("a schema gets a stored key that it reads under a former name, and that key cannot bring back its value", async () => {
  const renamed = ({ credit, ...others }: Untyped) => (credit === undefined ? others : { balance: credit, ...others });
  const schema = z.preprocess(renamed, z.object({ balance: z.int().optional() }));
  const { change, read, stored } = open(schema, { credit: 100, later: 1 });
  assert.deepEqual(await read(), { balance: 100 });
  await change((state) => delete state.balance);
  assert.deepEqual(stored, { later: 1 });
  assert.equal(define(schema).contract.state_schema["x-reads"], true);
});

test("a stored time that has passed still loads, and a new one is refused", async () => {
  const future = isoDate.refine((date: Date) => date.getTime() > Date.now(), "is over");
  const passed = new Date(Date.now() - 3_600_000);
  const { change, read } = open(z.object({ holds: z.array(future) }), { holds: [passed.toISOString()] });
  const soon = new Date(Date.now() + 3_600_000);
  await change((state) => state.holds.unshift(soon));
  assert.deepEqual(await read(), { holds: [soon, passed] });
  await assert.rejects(
    change((state) => state.holds.push(new Date(Date.now() - 1000))),
    { message: /holds\/2: is over/ },
  );
});

test("a stored time loads long after the short period in which it was valid", async () => {
  const DAY_MS = 86_400_000;
  const isSoon = (date: Date) => date.getTime() > Date.now() && date.getTime() < Date.now() + DAY_MS;
  const slot = new Date(Date.now() - 100 * DAY_MS);
  const { read } = open(z.object({ slot: isoDate.refine(isSoon) }), { slot: slot.toISOString() });
  assert.deepEqual(await read(), { slot });
});

test("a clock that a schema has kept tells the true time afterwards", () => {
  const [RealDate, before] = [Date, Date.now()];
  const { now } = observe(() => Date, 3_600_000).result;
  assert.ok(now() >= before && Date === RealDate);
});

test("a write after the turn is an error, and reaches no later turn", async () => {
  const tags = z.codec(z.array(z.string()), z.set(z.string()), {
    decode: (all: string[]) => new Set(all),
    encode: Array.from,
  });
  const stored = { total: 0, items: [{ count: 1 }], due: new Date(0).toISOString(), tags: [] };
  const schema = z.object({ total: z.int(), items: z.array(z.object({ count: z.int() })), due: isoDate, tags });
  const { change, read } = open(schema, stored, { isWarm: true });
  let [kept, context]: Untyped[] = [];
  let late: Promise<unknown> = Promise.resolve();
  await change((state, ctx) => {
    [kept, context] = [state, ctx];
    late = assert.rejects(
      pause(1).then(() => ctx.state.total++),
      /read-only once its method has returned/,
    );
  });
  await late;
  const writes = [
    () => kept.items.push({}),
    () => kept.items[0].count++,
    () => kept.due.setTime(1),
    () => kept.tags.add("a"),
    () => (context.state = {}),
  ];
  for (const write of writes)
    await assert.rejects(change(write), ({ message, hint }: Untyped) =>
      /from ctx.state in every turn/.test(message + hint),
    );
  assert.deepEqual(await read(), { ...stored, due: new Date(0), tags: new Set() });
});

test("a stored instance is sealed, and a refused one goes on working", async () => {
  class Money {
    amount = 0;
  }
  const money = z.codec(z.int(), z.instanceof(Money), {
    decode: (amount: number) => Object.assign(new Money(), { amount }),
    encode: ({ amount }: Money) => amount,
  });
  const { change } = open(z.object({ price: money.optional(), timer: z.any().optional() }));
  const price = new Money();
  await change((state) => (state.price = price));
  assert.throws(() => price.amount++, /read only/);
  const fired = Promise.withResolvers<void>();
  await assert.rejects(
    change((state) => (state.timer = setTimeout(fired.resolve, 20))),
    { code: "invalid_state", message: /at \/timer/ },
  );
  await fired.promise;
});

test("an argument that the schema would drop is refused, unless the schema has read it", async () => {
  const company = z.object({ company: z.string() });
  const input = z.object({
    grant: z.union([company, company.extend({ project: z.string() })]).optional(),
    user: z
      .object({ first_name: z.string() })
      .transform((user: Untyped) => ({ name: user.first_name }))
      .optional(),
  });
  const { call } = open(undefined, {}, { input });
  await assert.rejects(call("echo", { grant: { company: "a", project: "b" } }), {
    final: true,
    message: /\/grant\/project: .*drop/,
  });
  await assert.rejects(call("echo", { user: { first_name: "a", age: 1 } }), {
    code: "invalid_input",
    message: /\/user\/age/,
  });
  assert.deepEqual((await call("echo", { user: { first_name: "a" } })).answer.reply, { user: { name: "a" } });
});

test("a turn does not commit a call whose argument would be dropped, and a stored timer still fires", async () => {
  const input = z.object({ line: z.object({ name: z.string() }) });
  const { type, change, call, stored } = open(undefined, {}, { input });
  const args = { line: { name: "tea", price: 1 } };
  const other = remoteActor({ path: "/others/{id}", methods: { echo: { input } } }) as Untyped;
  const effects: Script[] = [
    (_, ctx) => ctx.send(type.at("2").echo(args)),
    (_, ctx) => ctx.setTimer("t", ctx.me(type).echo(args), { afterMs: 1 }),
    (_, ctx) => ctx.start("review", null, { onReply: ctx.me(type).echo(args) }),
  ];
  for (const effect of effects) {
    const turn = change((state, ctx) => effect(Object.assign(state, { isSent: true }), ctx));
    await assert.rejects(turn, { message: /input of echo .*\/line\/price: .*drop/ });
  }
  assert.deepEqual(stored, {});
  // The receiver judges these.
  for (const sent of [other.at("1").echo(args), type.at("2").echo({ line: 1 })])
    assert.equal((await change((_, ctx) => ctx.send(sent))).answer.send.length, 1);
  assert.deepEqual((await call("echo", args, "timer")).answer.reply, { line: { name: "tea" } });
});

test("a watcher of a stored state gets no default that the actor would draw differently", async () => {
  for (const draw of [() => crypto.randomUUID(), () => new Date().getFullYear()]) {
    const task = z.object({ id: z.any().default(draw), isDone: z.boolean().default(false) });
    const { parseState } = define(z.object({ task: task.prefault({}) })).at("1")["~actor"];
    await assert.rejects(parseState({ task: {} }), { code: "unmigrated_state", message: /default at \/task\/id/ });
    assert.deepEqual(await parseState({ task: { id: 1 } }), { task: { id: 1, isDone: false } });
    assert.equal((await parseState({})).task.isDone, false);
  }
});

test("a watcher gets no state that awaits its migration", async () => {
  const state = z.object({ cents: z.int().default(0) });
  const watched = async (options: ActorOptions, stored: object, storedBy?: string | null, versions?: string[]) =>
    define(state, options).at("1")["~actor"].parseState(stored, storedBy, versions);
  const migrating = { version: "2", migrate: ({ euros }: Untyped) => ({ cents: euros * 100 }) };
  const refusal = { code: "unmigrated_state", message: /state of another version.*, and this code has version 2/ };
  for (const storedBy of ["1", null])
    assert.deepEqual(await watched(migrating, { euros: 7 }, storedBy, ["1", "2"]), { cents: 700 });
  // The state is newer, or may be, or `migrate` fails.
  await assert.rejects(watched(migrating, { euros: 7 }, "10", ["2", "10"]), refusal);
  await assert.rejects(watched(migrating, { euros: 7 }, "1"), refusal);
  await assert.rejects(watched(migrating, { cents: 7 }, null), refusal);
  await assert.rejects(watched({}, { euros: 7 }, "1", ["1", "2"]), { message: /the mesh has version 2/ });
  await assert.rejects(watched({ version: "2" }, { euros: 7 }), refusal);
  assert.deepEqual(await watched({ version: "2" }, { cents: 7 }, "1"), { cents: 7 });
  for (const storedBy of ["2", undefined])
    assert.deepEqual(await watched(migrating, { cents: 7 }, storedBy), { cents: 7 });
  assert.deepEqual(await watched(migrating, {}, null), { cents: 0 });
  // The migration may change a value and keep its name.
  const { parseState } = define(state).at("1")["~actor"];
  for (const storedBy of ["1", null])
    await assert.rejects(parseState({ cents: 7 }, storedBy, undefined, true), { code: "unmigrated_state" });
  assert.deepEqual(await parseState({ cents: 7 }, "1", ["1", "2"], false), { cents: 7 });
});

test("the node enforces only the names of a library's schema", () => {
  const input = z.object({
    code: z
      .string()
      .trim()
      .regex(/^[a-z]+$/i),
  });
  const { hello } = serviceOf(
    [define(input.partial(), {}, input), agent({ name: "a", input, run() {} })],
    {},
  ) as Untyped;
  const [{ "x-declared": declared, ...rules }, { state_schema, methods }] = [
    hello.agents[0].input_schema,
    hello.actors[0],
  ];
  assert.deepEqual([rules, declared.properties.code.pattern], [{ properties: { code: {} } }, "^[a-z]+$"]);
  assert.deepEqual(methods[2].input_schema, {
    ...rules,
    type: "object",
    additionalProperties: false,
    "x-declared": { ...declared, additionalProperties: false },
  });
  assert.deepEqual(state_schema.properties, { code: { type: "string" } });
});
