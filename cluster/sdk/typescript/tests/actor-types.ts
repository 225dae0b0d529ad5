// What the compiler accepts and refuses in code that uses actors. `tsc` checks this file, and nothing executes it.

import { ActorStore, type Client } from "../src/index.ts";
import {
  type ActorContext,
  actor,
  agent,
  method,
  remoteActor,
  type StandardSchema,
  table,
} from "../src/worker/index.ts";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
/** Unlike an assignment, this also refuses `any`. */
declare function is<Expected>(): <Actual>(
  value: Actual,
  ...same: Same<Actual, Expected> extends true ? [] : [never]
) => void;

declare const client: Client;
declare const wallet: StandardSchema<{ balance?: number }, { balance: number }>;
declare const money: StandardSchema<{ amount: number; note?: string }, { amount: number; note: string }>;
const payment = {
  type: "object",
  properties: { to: { type: "string" }, amount: { type: "number" } },
  required: ["to", "amount"],
} as const;

const audit = method({ run: (_, ctx: ActorContext<{ balance: number }>) => ctx.state.balance >= 0 });

// This actor refers to itself, to `bank`, which refers back, and to an agent that calls it.
const account = actor({
  path: "/accounts/{user}",
  state: wallet,
  version: "2",
  migrate: (stored, from) => (from ? stored : { balance: stored.cents }),
  methods: {
    audit,
    credit: method({ input: money, run: ({ amount }, ctx) => (ctx.state.balance += amount) }),
    pay: method({
      input: payment,
      async run({ to, amount }, ctx) {
        is<{ balance: number }>()(ctx.state);
        is<string>()(ctx.params.user);
        // @ts-expect-error: the path has no such placeholder
        ctx.params.shop;
        // @ts-expect-error: the state has no such field
        ctx.state.credit = 1;
        ctx.send(account.at(to).credit({ amount }), { onError: ctx.me(account).refund({ amount }) });
        // @ts-expect-error: a wrong argument of its own method
        ctx.send(account.at(to).credit({ amount: "5" }));
        // @ts-expect-error: a missing argument of a private method
        ctx.setTimer("t", ctx.me(account).refund(), { afterMs: 1 });
        // @ts-expect-error: another account's method is private
        ctx.send(account.at(to).refund({ amount }));
        ctx.send(bank.at("eu", "1").note({ amount }));
        // @ts-expect-error: a wrong argument of the other actor
        ctx.send(bank.at("eu", "1").note({ sum: amount }));
        ctx.start(review, amount, { onReply: ctx.me(account).audit() });
        // @ts-expect-error: a wrong input of the agent
        ctx.start(review, to);
        return { left: ctx.state.balance };
      },
    }),
    review: method({ run: (_, ctx): string => ctx.start(review, 1, { onReply: ctx.me(account).audit() }) }),
    refund: method({ private: true, input: money, run: ({ amount }, ctx) => (ctx.state.balance += amount) }),
  },
});

const bank = actor({
  path: "/banks/{region}/{id}",
  state: { type: "object", properties: { total: { type: "number", default: 0 }, name: { type: "string" } } },
  methods: {
    note: method({
      input: money,
      run({ amount, note }, ctx) {
        is<string>()(note);
        is<{ total: number; name?: string }>()(ctx.state);
        ctx.send(account.at("fees").credit({ amount }));
        // @ts-expect-error: the other actor has no such method
        ctx.send(account.at("fees").debit({ amount }));
      },
    }),
    total: method({
      readonly: true,
      run(_, ctx) {
        is<string>()(ctx.params.region);
        // @ts-expect-error: the method is read-only
        ctx.state.total = 0;
        return ctx.state.total;
      },
    }),
    name: method({ readonly: true, run: (_, ctx: ActorContext<{ name?: string }>) => ctx.state.name ?? "" }),
    rating: method({ output: { enum: ["good", "bad"] }, run: (_, ctx) => (ctx.state.total > 0 ? "good" : "bad") }),
    // @ts-expect-error: the reply does not match `output`
    wrong: method({ output: { type: "number" }, run: () => "1" }),
  },
});

const review = agent({
  name: "review",
  input: { type: "number" },
  async run(amount, ctx) {
    await ctx.chat("small", "Pay Bob.", { tools: [account.at("ann").pay] });
    // @ts-expect-error: a private method is no tool
    await ctx.chat("small", "Pay Bob.", { tools: [account.at("ann").refund] });
    await ctx.tell(account.at("ann").credit({ amount }), { delayMs: 5 });
    is<boolean>()(await ctx.call(account.at("ann").audit()));
    // @ts-expect-error: a run's call needs no key
    await ctx.actor(account, "ann").credit({ amount }, { idempotencyKey: "k" });
    return await ctx.actor(account, "ann").credit({ amount });
  },
});

const stock = remoteActor({
  path: "/stock/{item}",
  methods: { take_out: { input: money, output: { type: "integer" } }, clear: {} },
});

const ann = client.actor(account, "ann");
is<number>()(await ann.credit({ amount: 5 }, { idempotencyKey: "k" }));
is<{ left: number }>()(await ann.pay({ to: "bob", amount: 5 }));
is<boolean>()(await ann.audit());
is<string>()(await ann.review());
is<number>()(await client.call(review, 1));
is<null>()(await client.actor(bank, "eu", "1").note({ amount: 1 }));
is<number>()(await client.actor(bank, "eu", "1").total());
is<"good" | "bad">()(await client.ask(bank.at("eu", "1").rating()));
is<number>()(await client.actor(stock, "tea").take_out({ amount: 1 }));
is<unknown>()(await client.actor(stock, "tea").clear());
for await (const state of client.watch(account.at("ann"))) is<{ balance: number }>()(state);
// @ts-expect-error: the check itself can fail
is<string>()(await ann.audit());
// @ts-expect-error: a wrong type
await ann.credit({ amount: "5" });
// @ts-expect-error: a missing argument
await ann.pay({ amount: 5 });
// @ts-expect-error: an unknown argument
await ann.audit({ deep: true });
// @ts-expect-error: a private method
await ann.refund({ amount: 5 });
// @ts-expect-error: the path has two placeholders
client.actor(bank, "eu");
// @ts-expect-error: a wrong argument of a remote actor
await client.actor(stock, "tea").take_out({});
// @ts-expect-error: an actor is no agent
await client.call(account, null);

const room = actor({
  path: "/rooms/{tenant}/{name}",
  tables: {
    lines: table({ key: "integer", value: money }),
    tags: table({ key: ["string", "integer"], value: { type: "string" } }),
  },
  methods: {
    post: method({
      browser: true,
      async run(_, ctx) {
        ctx.tables.lines.put(1, { amount: 1 });
        is<{ amount: number; note: string } | undefined>()(await ctx.tables.lines.get(1));
        is<[[string, number], string][]>()(await ctx.tables.tags.list({ prefix: ["a"], after: ["a", 1], before: "b" }));
        // @ts-expect-error: a wrong key
        ctx.tables.tags.delete([1, "a"]);
        // @ts-expect-error: a wrong value
        ctx.tables.lines.put(1, { amount: "1" });
        // @ts-expect-error: no such table
        ctx.tables.notes;
      },
    }),
    page: method({
      readonly: true,
      async run(_, ctx) {
        // @ts-expect-error: the method is read-only
        ctx.tables.lines.delete(1);
        return (await ctx.tables.lines.list({ reverse: true })).map(([, { note }]) => note);
      },
    }),
  },
});

const lobby = client.actor(room, "acme", "lobby");
is<string[]>()((await lobby.page({}, { withPosition: true })).value);
const store = new ActorStore(client, lobby, {
  load: (options) => lobby.page({}, options),
  reduce: (all, { name }) => [...all, name],
});
is<string[] | undefined>()(store.getSnapshot().value);
for await (const { state } of client.actors(account)) is<{ balance: number }>()(state);
for await (const { params } of client.actors(room, { tenant: "acme" })) is<string>()(params.name);
// @ts-expect-error: the path has no such placeholder
client.actors(room, { shop: "acme" });
await client.createToken({ actors: [room.at("acme", "lobby"), room.all({ tenant: "acme" }), lobby], user: "ann" });
is<unknown>()(await client.actor("/rooms/{tenant}/{name}", "acme", "lobby").post?.({ text: "Hello" }));
