// Through a real node, each generated value comes back equal or is refused. Equality is that of `node:util`.
// MESHNODE_FIRST_SEED and MESHNODE_TYPES choose another search.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { inspect, isDeepStrictEqual } from "node:util";
import { StateSchema } from "../src/actors/state-schema.ts";
import { OutputSchema } from "../src/round-trip/write.ts";
import { startTestMesh } from "../src/testing.ts";
import { actor, agent, MeshError, method, Worker } from "../src/worker/index.ts";
import { generate, oddValues, Random, type Sample } from "./generated-types.ts";
import { until } from "./helpers.ts";
import { isoDate, standardOnly, type Untyped, z } from "./zod.ts";

const SEED = Number(process.env.MESHNODE_FIRST_SEED ?? 1);
const TYPES = Number(process.env.MESHNODE_TYPES ?? 40);

const mesh = await startTestMesh({ agents: [agent({ name: "idle", run() {} })] });
after(() => mesh.stop());

const clientOf = (type: Untyped, id: string): Untyped => mesh.actor(type, id);

async function serving(served: Untyped[]): Promise<Worker> {
  const worker = new Worker(served, { url: mesh.node.url, token: mesh.node.token, log() {} });
  await worker.ready;
  return worker;
}

/** An actor and an agent for one type. Their code shares its values with the test, so that only one way is tested at a time. */
class Subject {
  readonly actor: Untyped;
  readonly agent: Untyped;
  /** What the code stores or returns. */
  given: unknown;
  /** What the code has got. */
  seen: Untyped;

  constructor(name: string, schema: Untyped) {
    const see = (value: unknown) => {
      this.seen = value;
    };
    const callback = (args: Untyped, ctx: Untyped) => ctx.setTimer("t", ctx.me(this.actor).take(args), { afterMs: 0 });
    const methods = {
      put: method({ run: (_, ctx: Untyped) => void Object.assign(ctx.state, { f: this.given }) }),
      get: method({ readonly: true, run: (_, ctx: Untyped) => see(ctx.state) }),
      take: method({ input: schema, run: see }),
      give: method({ output: schema, run: () => ({ f: this.given }) }),
      later: method({ run: (_, ctx) => callback({ f: this.given }, ctx) }),
    };
    this.actor = actor({ path: `/${name}/{id}`, state: schema, retry: 1, methods } as Untyped);
    const run = async (input: unknown, ctx: Untyped) => {
      see({ input, step: await ctx.step("keep", () => ({ f: this.given })) });
      return { f: this.given };
    };
    this.agent = agent({ name, input: schema, output: schema, run } as Untyped);
  }
}

class Search {
  readonly failures: string[] = [];
  readonly counts = { equal: 0, refused: 0 };

  /** Returns whether the value has arrived. A refusal must name the field. */
  async check(way: string, expected: unknown, mustPass: boolean, travel: () => Promise<unknown>): Promise<boolean> {
    const fail = (problem: string) => this.failures.push(`${way}: ${inspect(expected, { depth: 9 })} ${problem}`);
    try {
      const back = await travel();
      if (isDeepStrictEqual(back, expected)) this.counts.equal++;
      else fail(`came back as ${inspect(back, { depth: 9 })}`);
      return true;
    } catch (error) {
      if (!mustPass && error instanceof MeshError && /\/f\b/.test(error.message)) this.counts.refused++;
      else fail(`failed with ${error}`);
      return false;
    }
  }
}

async function search(seed: number, count: number): Promise<Search> {
  const [random, found] = [new Random(seed), new Search()];
  const cases = Array.from({ length: count }, (_, index) => {
    const kind = random.pick(["zod", "zod", "standard", "json"]);
    const type = generate(random, kind !== "json", random.below(4));
    const object =
      kind === "json" ? { type: "object", properties: { f: type.schema } } : z.object({ f: type.schema.optional() });
    const subject = new Subject(`t${seed}-${index}`, kind === "standard" ? standardOnly(object) : object);
    const mustPass = type.isEveryday && (kind === "zod" || !type.needsEncoder);
    return {
      subject,
      name: `seed ${seed}, ${kind} ${type.name}`,
      mustPass,
      samples: [type.sample(), type.sample()],
      odd: random.below(oddValues().length),
    };
  });
  const served = cases.flatMap(({ subject }) => [subject.actor, subject.agent]);
  const rereads: (() => Promise<unknown>)[] = [];
  let worker = await serving(served);
  for (const { subject, name, mustPass, samples, odd } of cases) {
    const spoiled = { written: oddValues()[odd], expected: oddValues()[odd] };
    for (const [index, { written, expected }] of [...samples, spoiled].entries()) {
      const client = clientOf(subject.actor, `${index}`);
      const read = async () => (await client.get()) ?? subject.seen;
      subject.given = written;
      const put = async () => (await client.put()) ?? read();
      if (await found.check(`${name}, state`, { f: expected }, mustPass && index < 2, put)) {
        rereads.push(() => found.check(`${name}, stored state`, { f: expected }, true, read));
      }
    }
    await sendEveryWay(found, subject, name, mustPass, samples[0] as Sample);
  }
  await worker.close({ drainTimeoutMs: 0 });
  worker = await serving(served);
  for (const reread of rereads) await reread();
  await worker.close({ drainTimeoutMs: 0 });
  return found;
}

async function sendEveryWay(found: Search, subject: Subject, name: string, mustPass: boolean, sample: Sample) {
  const client = clientOf(subject.actor, "calls");
  const [input, expected] = [{ f: sample.input }, { f: sample.expected }];
  const check = (way: string, value: unknown, travel: () => Promise<unknown>) =>
    found.check(`${name}, ${way}`, value, mustPass, travel);
  const take = (args: unknown) => async () => (await client.take(args)) ?? subject.seen;
  subject.given = sample.input;
  if (await check("arguments", expected, take(input))) {
    subject.seen = undefined;
    await check("callback", expected, async () => (await client.later()) ?? until("it is called", () => subject.seen));
  }
  // A value that is no JSON stands for what the schema produces.
  const isJson = isDeepStrictEqual(
    expected,
    JSON.parse(JSON.stringify(expected, (_, part) => (typeof part === "bigint" ? null : part))),
  );
  if (!isJson) await check("decoded arguments", expected, take(expected));
  await check("reply", expected, () => client.give());
  await check("run", [{ input: expected, step: input }, expected], async () => {
    const output = await mesh.call(subject.agent, input);
    return [subject.seen, output];
  });
}

test("a generated value comes back equal, or is refused with its field", async () => {
  const { failures, counts } = await search(SEED, TYPES);
  assert.deepEqual(failures, []);
  assert.ok(counts.equal > 5 * TYPES && counts.refused > TYPES / 2, inspect(counts));
});

test("the search finds a state that is stored without being read back", async (context) => {
  const { isSettled } = StateSchema.prototype;
  context.after(() => Object.assign(StateSchema.prototype, { isSettled }));
  StateSchema.prototype.isSettled = () => true;
  assert.match((await search(1002, 8)).failures.join("\n"), /stored state: .* came back as/s);
});

test("the search finds an output that is converted twice", async (context) => {
  const { write } = OutputSchema.prototype;
  context.after(() => Object.assign(OutputSchema.prototype, { write }));
  OutputSchema.prototype.write = async function (this: OutputSchema, result, what) {
    return write.call(Object.assign(this, { reader: undefined }), await write.call(this, result, what), what);
  };
  assert.match((await search(1003, 6)).failures.join("\n"), /reply: .* came back as/s);
});

test("a step's result, a child's input and an output without schemas come back equal, or are refused", async () => {
  let value: unknown;
  let seen: unknown;
  const step = agent({
    name: "odd-step",
    run: async (_, ctx) => {
      seen = await ctx.step("keep", () => ({ f: value }));
    },
  });
  const output = agent({ name: "odd-output", run: (input) => input ?? { f: value } });
  await mesh.restartWorker([step, output]);
  const found = new Search();
  for (const [index, odd] of oddValues().entries()) {
    value = odd;
    // The function of `toJSON` differs between two calls of `oddValues`, and is refused anyway.
    const expected = { f: oddValues()[index] };
    await found.check("step", expected, false, async () => (await mesh.call(step, null)) ?? seen);
    await found.check("input", expected, false, () => mesh.call(output, { f: odd }));
    await found.check("output", expected, false, () => mesh.call(output, null));
  }
  assert.deepEqual(found.failures, []);
});

test("a date passes through codecs from a client to a run, its child and an actor, and back", async () => {
  const dated = z.object({ at: isoDate });
  const next = ({ at }: Untyped) => ({ at: new Date(at.getTime() + 1) });
  const clock: Untyped = actor({
    path: "/clocks/{id}",
    methods: { next: method({ input: dated, output: dated, run: next }) },
  });
  const child: Untyped = agent({ name: "dated-child", input: dated, output: dated, run: next } as Untyped);
  const run = async (input: unknown, ctx: Untyped) => {
    const [traversed] = await ctx.traverse([await ctx.call(child, input)], child);
    return await ctx.actor(clock, "a").next(traversed);
  };
  const parent: Untyped = agent({ name: "dated", input: dated, output: dated, run } as Untyped);
  await mesh.restartWorker([clock, child, parent]);
  const started = await mesh.start(parent, { at: new Date(0) });
  assert.deepEqual([await started.result(), (await started.get()).output], [{ at: new Date(3) }, { at: new Date(3) }]);
});

test("the node passes what a library converts, and a read commits a drawn default", async () => {
  const input = z.object({
    mail: z.string().trim().toLowerCase().pipe(z.email()),
    count: z.coerce.number(),
    code: z.string().regex(/^[a-z]+$/i),
  });
  const state = z.object({ id: z.string().default(() => crypto.randomUUID()) });
  const methods = {
    echo: method({ input, output: input, run: (args) => args }),
    id: method({ readonly: true, run: (_, ctx: Untyped) => ctx.state.id }),
  };
  const forms: Untyped = actor({ path: "/forms/{id}", state, methods } as Untyped);
  await mesh.restartWorker([forms, agent({ name: "form", input, run: (given) => given })]);
  const [given, parsed] = [
    { mail: " Ann@example.com", count: "3", code: "Ab" },
    { mail: "ann@example.com", count: 3, code: "Ab" },
  ];
  const form = clientOf(forms, "a");
  const id = await form.id();
  await mesh.restartWorker();
  assert.deepEqual([await form.id(), await form.echo(given), await mesh.call("form", given)], [id, parsed, parsed]);
  await assert.rejects(mesh.call("form", { ...given, code: "1" }), { code: "invalid_input", message: /\/code/ });
});

test("a watch fails until the state is migrated, and a rollback does not touch the migrated state", async () => {
  const wallet = (field: string, options: object): Untyped => {
    const add = method({ run: (_, ctx: Untyped) => ++ctx.state[field] });
    return actor({
      path: "/wallets/{id}",
      state: z.object({ [field]: z.int().default(0) }),
      methods: { add },
      ...options,
    } as Untyped);
  };
  const first = wallet("euros", { version: "1" });
  const second = wallet("cents", { version: "2", migrate: ({ euros }: Untyped) => ({ cents: euros * 100 }) });
  const watched = async () => {
    for await (const state of mesh.watch(second.at("a"))) return state;
  };
  await mesh.restartWorker([first]);
  await clientOf(first, "a").add();
  await mesh.restartWorker([second]);
  assert.deepEqual(await watched(), { cents: 100 });
  await clientOf(second, "a").add();
  assert.deepEqual(await watched(), { cents: 101 });

  const logged: string[] = [];
  await mesh.restartWorker([agent({ name: "idle", run() {} })]);
  const old = new Worker([first], { url: mesh.node.url, token: mesh.node.token, log: (line) => logged.push(line) });
  await old.ready;
  await mesh.tell(first.at("a").add());
  await until("the old code refuses", () => logged.some((line) => /stored by the newer version 2/.test(line)));
  await old.close();
  await mesh.restartWorker([second]);
  assert.equal(await clientOf(second, "a").add(), 103);
});

test("a question whose answer the library refuses is asked again, and replays so", async () => {
  const schema = z.int().refine((count: number) => count % 2 === 0, "must be even");
  const asking = agent({ name: "asking", run: async (_, ctx) => (await ctx.ask("How many?", { schema })).value });
  await mesh.restartWorker([asking]);
  const run = await mesh.start(asking, null);
  await run.wait();
  await run.resume(3);
  const again = await until("it asks again", async () =>
    (await run.questions()).find(({ prompt }) => prompt !== "How many?"),
  );
  assert.match(again.prompt, /^How many\?\n\nThe last answer was invalid: .*must be even/);
  await mesh.restartWorker();
  await run.resume(4);
  assert.equal(await run.result(), 4);
});
