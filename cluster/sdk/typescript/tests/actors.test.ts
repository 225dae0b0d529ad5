// Actors on a real node: with clients, with each other, with runs, and with Python.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { after, test } from "node:test";
import { Client, rawCall, remoteActor } from "../src/index.ts";
import { type Reply, startTestMesh } from "../src/testing.ts";
import { type ActorOptions, actor, agent, check, MeshError, method, Worker } from "../src/worker/index.ts";
import { until } from "./helpers.ts";

const amount = { type: "integer" } as const;
const money = { type: "object", properties: { amount }, required: ["amount"] } as const;
const payment = { type: "object", properties: { to: { type: "string" }, amount }, required: ["to", "amount"] } as const;
const labelled = { type: "object", properties: { label: { type: "string" } }, required: ["label"] } as const;

/** How many more tries of each actor's `credit` fail. */
const faults = new Map<string, number>();
const signals: AbortSignal[] = [];

const account = actor({
  path: "/accounts/{user}",
  state: {
    type: "object",
    properties: { balance: { type: "integer", default: 0 }, log: { type: "array", default: [] } },
  },
  retry: { attempts: 3, delayMs: 5 },
  watchable: true,
  methods: {
    get: method({ readonly: true, run: (_, ctx) => ({ user: ctx.params.user, ...ctx.state }) }),
    credit: method({
      description: "Adds money.",
      input: money,
      run({ amount }, ctx) {
        ctx.state.balance += amount;
        const { user } = ctx.params;
        if (user === "closed") throw new MeshError("forbidden", "it is closed", { hint: "open it", details: { user } });
        const left = faults.get(user) ?? 0;
        faults.set(user, left - 1);
        if (left > 0) throw new RangeError("the ledger is down");
        return ctx.state.balance;
      },
    }),
    pay: method({
      input: payment,
      run({ to, amount }, ctx) {
        ctx.state.balance -= amount;
        const me = ctx.me(account);
        ctx.send(account.at(to).credit({ amount }), {
          onReply: me.note({ label: to }),
          onError: me.refund({ amount }),
        });
      },
    }),
    remind: method({
      run(_, ctx) {
        const me = ctx.me(account);
        ctx.setTimer("kept", me.note({ label: "first" }), { afterMs: 3_600_000 });
        ctx.setTimer("moved", me.note({ label: "first" }), { afterMs: 3_600_000 });
        ctx.setTimer("again", me.remindAgain(), { afterMs: 0 });
      },
    }),
    remindAgain: method({
      private: true,
      run(_, ctx) {
        const me = ctx.me(account);
        ctx.setTimer("kept", me.note({ label: "kept" }), { afterMs: 0, replace: false });
        ctx.setTimer("absent", me.note({ label: "absent" }), { afterMs: 10, replace: false });
        ctx.setTimer("moved", me.note({ label: "moved" }), { afterMs: 200 });
      },
    }),
    review: method({
      input: money,
      run({ amount }, ctx): string {
        const note = ctx.me(account).note({ label: "review" });
        return ctx.start(review, amount, { onReply: note, onError: note });
      },
    }),
    order: method({
      run(_, ctx) {
        ctx.send(stock.at("a/é").take_out({ amount: 1 }), { onReply: ctx.me(account).note({ label: "stock" }) });
      },
    }),
    note: method({
      private: true,
      input: labelled,
      run: ({ label }, ctx) => ctx.state.log.push([label, ctx.error?.code ?? ctx.reply ?? null]),
    }),
    refund: method({
      private: true,
      input: money,
      run({ amount }, ctx) {
        ctx.state.balance += amount;
        ctx.state.log.push(["refund", ctx.error?.code]);
      },
    }),
  },
});

const sleeper = actor({
  path: "/sleepers/{id}",
  timeoutMs: 1000,
  retry: { delayMs: 5 },
  methods: {
    nap: method({
      async run(_, ctx) {
        ctx.state.naps = Number(ctx.state.naps ?? 0) + 1;
        if (signals.push(ctx.signal) === 1) await new Promise(() => {});
        return ctx.state.naps;
      },
    }),
  },
});

const stock = remoteActor({
  path: "/stock/{item}",
  methods: { take_out: { input: money, output: { type: "array" } } },
});

const review = agent({
  name: "review",
  input: amount,
  run(amount) {
    if (amount > 100) throw new MeshError("too_much");
    return amount * 2;
  },
});

const teller = agent({
  name: "teller",
  async run(_, ctx) {
    const first = await ctx.actor(account, "run").credit({ amount: 1 });
    await ctx.tell(account.at("run").credit({ amount: 10 }));
    const refused = await ctx.call(account.at("closed").credit({ amount: 1 })).catch((error: MeshError) => error.code);
    await ctx.step("wait", () => hang(ctx.attempt));
    return [first, refused, await ctx.actor(account, "run").credit({ amount: 100 })];
  },
});

const stepper = agent({
  name: "stepper",
  run: (_, ctx) =>
    ctx.step("credit", async () => {
      const credit = () => client.actor(account, "step").credit({ amount: 1 });
      const balances = [await credit(), await credit()];
      await client.tell(account.at("step").credit({ amount: 10 }));
      // The first execution's fault leaves this message without an effect, and the second sends it again.
      balances.push(await client.ask(account.at("shaky").credit({ amount: 7 })).catch(() => -1));
      await hang(ctx.attempt);
      return [...balances, await credit()];
    }),
});

const hasty = agent({
  name: "hasty",
  async run(verb): Promise<void> {
    await client[verb as "ask"](account.at("hasty").credit({ amount: 1 }));
  },
});

const forgetful = agent({
  name: "forgetful",
  async run(_, ctx): Promise<void> {
    const prepared = account.at("forgetful").credit({ amount: 1 });
    account.at("forgetful").credit({ amount: 10 });
    await ctx.step("credit", () => client.ask(prepared));
    await ctx.actor(account, "forgetful").get();
  },
});

const gate = Promise.withResolvers<void>();
const till = actor({
  path: "/tills/{id}",
  state: { type: "object", properties: { sum: { type: "integer", default: 0 } } },
  methods: {
    add: method({ input: money, run: ({ amount }, ctx) => gate.promise.then(() => (ctx.state.sum += amount)) }),
  },
});

const insisting = agent({
  name: "insisting",
  async run(_, ctx) {
    const retry = { attempts: 2, delayMs: 5 };
    const add = (amount: number, timeoutMs?: number) => ctx.actor(till, "a").add({ amount }, { timeoutMs });
    const disguised = () => ctx.step("inner", () => add(4, 50)).catch(() => Promise.reject(new MeshError("other")));
    const answered = async () => {
      throw new MeshError(`has_${await ctx.actor(account, "tries").credit({ amount: 1 })}`);
    };
    const code = (error: MeshError) => error.code;
    const codes = [
      await ctx.step("a", () => add(1, 50), { retry }).catch(code),
      await ctx.step("b", () => add(2), { retry, timeoutMs: 500 }).catch(code),
      await ctx.step("c", disguised, { retry }).catch(code),
      await ctx.step("d", answered, { retry }).catch(code),
    ];
    await ctx.step("wait", () => hang(ctx.attempt).then(gate.resolve));
    return [...codes, await add(0)];
  },
});

const clerk = agent({
  name: "clerk",
  input: { type: "string" },
  run: (user, ctx) => ctx.chat("openai:any", "Add five.", { tools: [account.at(user).credit] }),
});

let reached = Promise.withResolvers<void>();
async function hang(attempt: number): Promise<void> {
  if (attempt === 1) await new Promise(() => reached.resolve());
}

async function crashOnce<Output>(result: Promise<Output>): Promise<Output> {
  await Promise.race([reached.promise, result]);
  reached = Promise.withResolvers();
  await mesh.restartWorker();
  return await result;
}

const replies: Reply[] = [];
const mesh = await startTestMesh({
  agents: [account, sleeper, review, teller, stepper, clerk, till, insisting, hasty, forgetful],
  replies,
});
const { url, token } = mesh.node;
const client: Client = new Client({ url, token });
after(() => mesh.stop());

const logOf = (user: string, length: number) =>
  until(`${user} has ${length} entries`, async () => {
    const { log } = await mesh.actor(account, user).get();
    return log.length >= length ? log : undefined;
  });

test("a client calls an actor, whose state outlives its worker", async () => {
  const user = "a/é %41?#";
  const ann = mesh.actor(account, user);
  assert.equal(await ann.credit({ amount: 5 }), 5);
  for (const _ of [1, 2]) assert.equal(await ann.credit({ amount: 1 }, { idempotencyKey: "once" }), 6);
  await mesh.restartWorker();
  assert.deepEqual(await ann.get(), { user, balance: 6, log: [] });
});

test("a refusal reaches the caller with its own code, and commits nothing", async () => {
  const closed = mesh.actor(account, "closed");
  const refusal = { code: "forbidden", message: "it is closed", hint: "open it", details: { user: "closed" } };
  await assert.rejects(closed.credit({ amount: 1 }), refusal);
  await assert.rejects(closed.credit({ amount: 0.5 }), { code: "invalid_input", message: /amount/ });
  const forged = remoteActor({ path: "/accounts/{user}", methods: { refund: { input: money } } });
  await assert.rejects(mesh.actor(forged, "closed").refund({ amount: 1 }), { code: "unknown_method" });
  const raw = rawCall("/accounts/closed", { $method: "refund", args: { amount: 1 } });
  await assert.rejects(mesh.ask(raw), { code: "unknown_method" });
  assert.equal((await closed.get()).balance, 0);
});

test("a busy actor keeps its order through faults, and a read waits behind its sends", async () => {
  const busy = mesh.actor(account, "busy");
  const amounts = Array.from({ length: 40 }, (_, index) => index + 1);
  faults.set("busy", 2);
  const balances = await Promise.all(amounts.map(() => busy.credit({ amount: 1 })));
  assert.deepEqual(
    balances.sort((a, b) => a - b),
    amounts,
  );
  faults.set("busy", 2);
  await Promise.all(amounts.map(() => mesh.tell(account.at("busy").credit({ amount: 1 }))));
  assert.equal((await busy.get()).balance, 80);
});

test("a fault is retried, and after the last try it frees its key", async () => {
  const credit = (idempotencyKey: string) => mesh.actor(account, "flaky").credit({ amount: 1 }, { idempotencyKey });
  faults.set("flaky", 2);
  assert.equal(await credit("a"), 1);
  faults.set("flaky", 3);
  await assert.rejects(credit("b"), { code: "handler_error", details: { code: "handler_error", type: "RangeError" } });
  assert.equal(await credit("b"), 2);
});

test("a turn that outlasts its timeout is aborted, and tried again", async () => {
  assert.equal(await mesh.actor(sleeper, "a").nap(), 1);
  assert.deepEqual([signals[0]?.aborted, signals.at(-1)?.aborted], [true, false]);
});

test("the outcome of a message comes back to a private method", async () => {
  faults.set("down", Infinity);
  for (const [index, to] of ["bob", "closed", "down"].entries()) {
    await mesh.actor(account, "payer").pay({ to, amount: 3 });
    await logOf("payer", index + 1);
  }
  const { balance, log } = await mesh.actor(account, "payer").get();
  assert.deepEqual([balance, ...log], [-3, ["bob", 3], ["refund", "forbidden"], ["refund", "handler_error"]]);
});

test("a timer replaces another, unless it says not to", async () => {
  await mesh.actor(account, "timed").remind();
  assert.deepEqual((await logOf("timed", 2)).flat(), ["absent", null, "moved", null]);
});

test("a one-way message waits for its delay", async () => {
  await mesh.tell(account.at("later").credit({ amount: 100 }), { delayMs: 3_600_000 });
  await mesh.tell(account.at("later").credit({ amount: 10 }), { delayMs: 50 });
  assert.match(await mesh.tell(account.at("later").credit({ amount: 1 }), { delayMs: 0 }), /^[0-9a-f]{32}$/);
  await until("two have arrived", async () => (await mesh.actor(account, "later").get()).balance === 11);
});

test("a watch begins with the defaults, and follows the changes", async () => {
  const seen: number[] = [];
  for await (const { balance } of mesh.watch(account.at("seen"), { timeoutMs: 60_000 })) {
    if (seen.push(balance) === 3) break;
    await mesh.actor(account, "seen").get();
    await mesh.actor(account, "seen").credit({ amount: 2 });
  }
  assert.deepEqual(seen, [0, 2, 4]);
});

test("a turn starts a run, and hears its outcome", async () => {
  const id = await mesh.actor(account, "starter").review({ amount: 4 });
  await logOf("starter", 1);
  assert.equal(await mesh.run(id).result(), 8);
  await mesh.actor(account, "starter").review({ amount: 400 });
  assert.deepEqual((await logOf("starter", 2)).flat(), ["review", 8, "review", "too_much"]);
});

test("a run's calls have their effects once across a crash", async () => {
  assert.deepEqual(await crashOnce(mesh.call(teller, null)), [1, "forbidden", 111]);
});

test("a step is not tried again while its call is unanswered, also in a replay", async () => {
  assert.deepEqual(await crashOnce(mesh.call(insisting, null)), ["step_timeout", "step_timeout", "other", "has_1", 7]);
});

test("the calls of a client in a step have their effects once, by derived keys", async () => {
  faults.set("shaky", 3);
  assert.deepEqual(await crashOnce(mesh.call(stepper, null)), [1, 2, 7, 13]);
});

test("a client's call in a run outside its steps is a step", async () => {
  const run = await mesh.start(hasty, "ask");
  await run.result();
  assert.deepEqual(
    (await run.get()).steps.map(({ name }) => name),
    ["mesh.ask"],
  );
  assert.equal((await mesh.actor(account, "hasty").get()).balance, 1);
});

test("a call that a run never sends is a warning of the run", async () => {
  const run = await mesh.start(forgetful, null);
  await run.result();
  const { warnings = [] } = await run.get();
  assert.equal(warnings.length, 1);
  assert.match(
    warnings[0]?.message ?? "",
    /^the call of credit at .*actors.test.ts:\d+ was never sent; give it to ctx/,
  );
  assert.equal((await mesh.actor(account, "forgetful").get()).balance, 1);
});

test("a model chooses a method's arguments, and not its actor", async () => {
  replies.push(
    { tool: "credit", input: { amount: 5, user: "eve" } },
    { tool: "credit", input: { amount: 5 } },
    "Done.",
  );
  assert.equal(await mesh.call(clerk, "chatty"), "Done.");
  const offered = { name: "credit", description: "Adds money.", parameters: { ...money, additionalProperties: false } };
  assert.deepEqual(mesh.chats[0]?.tools, [{ type: "function", function: offered }]);
  const results = mesh.chats.at(-1)?.messages.filter(({ role }) => role === "tool") ?? [];
  assert.match(results.map(({ content }) => content).join("|"), /^Error: .*user.*\|5$/);
  assert.equal((await mesh.actor(account, "chatty").get()).balance, 5);
});

test("a new version takes over between turns, and migrates the state", async () => {
  const version = (field: string, options: ActorOptions) =>
    actor({
      ...options,
      path: "/meters/{id}",
      state: { type: "object", properties: { [field]: { type: "integer", default: 0 } } },
      methods: {
        add: method({ run: (_, ctx) => Object.assign(ctx.state, { [field]: Number(ctx.state[field]) + 1 }) }),
      },
    });
  const old = version("metres", { version: "1" });
  await using first = new Worker([old], { url, token });
  await first.ready;
  assert.deepEqual(await mesh.actor(old, "a").add(), { metres: 1 });
  const next = version("cm", {
    version: "2",
    migrate: ({ metres }, from) => ({ cm: from === "1" && Number(metres) * 100 }),
  });
  await using second = new Worker([next], { url, token });
  await second.ready;
  await first.close();
  assert.deepEqual(await mesh.actor(next, "a").add(), { cm: 101 });
  assert.deepEqual(await check([next], { url, token }), []);
});

const PYTHON = `
from pydantic import BaseModel
from meshnode import Actor, Context, Mesh, MeshError, method
mesh = Mesh()

class Shelf(BaseModel):
    left: int = 10

@mesh.actor("/stock/{item}")
class Stock(Actor[Shelf]):
    @method
    async def take_out(self, amount: int) -> tuple[str, int]:
        if amount > self.state.left:
            raise MeshError("sold_out", "too few are left")
        self.state.left -= amount
        return self.ctx.params["item"], self.state.left

# The actor in TypeScript, which this worker does not serve.
class Account(Actor[Shelf], path="/accounts/{user}"):
    @method
    async def credit(self, amount: int) -> int: ...

@mesh.agent
async def donor(user: str, ctx: Context) -> int | str:
    try:
        return await ctx.call(Account.at(user).credit(5))
    except MeshError as error:
        return error.code

mesh.run()
`;
const python = process.env.MESHNODE_TEST_PYTHON;
const skip = !python && "it needs the Python of scripts/test";

test("TypeScript calls an actor in Python, and the reverse", { skip }, async (context) => {
  const env = { ...process.env, MESHNODE_NODE: url, MESHNODE_API_KEY: token };
  const cwd = `${import.meta.dirname}/../../python`;
  const worker = spawn(python as string, ["-c", PYTHON], { env, cwd, stdio: "inherit" });
  context.after(() => worker.kill("SIGKILL"));
  await until("the worker serves", () => {
    assert.equal(worker.exitCode, null);
    return mesh.contract("donor").catch(() => undefined);
  });
  assert.deepEqual(await mesh.actor(stock, "a/é").take_out({ amount: 2 }), ["a/é", 8]);
  await assert.rejects(mesh.actor(stock, "a/é").take_out({ amount: 9 }), { code: "sold_out" });
  const mistaken = remoteActor({ path: stock.path, methods: { take_out: { input: money, output: amount } } });
  await assert.rejects(mesh.actor(mistaken, "b").take_out({ amount: 1 }), { code: "invalid_output" });
  await mesh.actor(account, "buyer").order();
  assert.deepEqual(await logOf("buyer", 1), [["stock", ["a/é", 7]]]);

  const user = "o'hara (é)/*";
  await mesh.actor(account, user).credit({ amount: 1 });
  const donate = (to: string) => mesh.call("donor", to, { timeoutMs: 30_000 });
  assert.deepEqual([await donate(user), await donate("closed")], [6, "forbidden"]);
});
