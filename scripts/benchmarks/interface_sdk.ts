// The TypeScript side of `scripts/bench interfaces`. Without arguments it is the worker.
// With a node's URL it is the client: it performs the request on each line of its input, and prints the outcome.

import { createInterface } from "node:readline";
import { Client } from "../../cluster/sdk/typescript/src/index.ts";
import { actor, agent, method, serve, table } from "../../cluster/sdk/typescript/src/worker/index.ts";

const text = { type: "string" } as const;
const order = {
  type: "object",
  properties: {
    id: { type: "integer" },
    customer: text,
    note: text,
    price: { type: "number" },
    paid: { type: "boolean" },
    tags: { type: "array", items: text },
  },
  required: ["id", "customer", "note", "price", "paid", "tags"],
} as const;
const list = { type: "array", items: order } as const;
const input = { type: "object", properties: { orders: list }, required: ["orders"] } as const;

const book = actor({
  path: "/typescript-books/{shelf}/{key}",
  state: { type: "object", properties: { orders: { ...list, default: [] }, count: { type: "integer", default: 0 } } },
  tables: { rows: table({ key: "integer", value: order }) },
  methods: {
    echo: method({ input, output: list, run: ({ orders }) => orders }),
    save: method({
      input,
      run: ({ orders }, ctx) => {
        ctx.state.orders = orders;
        return ctx.state.orders.length;
      },
    }),
    touch: method({ run: (_, ctx) => ++ctx.state.count }),
    insert: method({
      input,
      run: ({ orders }, ctx) => {
        for (const each of orders) ctx.tables.rows.put(each.id, each);
        return orders.length;
      },
    }),
    select: method({
      readonly: true,
      output: list,
      run: async (_, ctx) => (await ctx.tables.rows.list({ limit: 1000 })).map(([, row]) => row),
    }),
  },
});

const echo = agent({ name: "typescript-echo", input, output: input, run: (given) => given });

const steps = agent({
  name: "typescript-steps",
  input,
  output: input,
  async run(given, ctx) {
    const orders = [];
    for (const each of given.orders) orders.push(await ctx.step("keep", () => each, { input: each }));
    return { orders };
  },
});

const stream = agent({
  name: "typescript-stream",
  input,
  async *run({ orders }) {
    for (const each of orders) yield each.note;
  },
});

const talk = agent({
  name: "typescript-talk",
  input: text,
  output: text,
  async run(message, ctx) {
    await ctx.history();
    return message;
  },
});

function operationsOf(client: Client): Record<string, (key: string, given: never) => Promise<unknown>> {
  const bookAt = (key: string) => client.actor(book, "main", key);
  const workspace = (key: string) => client.session("python-talk", key).workspace();
  return {
    echo: (key, given) => bookAt(key).echo(given),
    save: (key, given) => bookAt(key).save(given),
    touch: (key) => bookAt(key).touch(),
    async state(key) {
      for await (const state of client.watch(book.at("main", key))) return state.orders;
    },
    states: (key) => Array.fromAsync(client.actors(book, { shelf: key }), ({ state }) => state.count),
    insert: (key, given) => bookAt(key).insert(given),
    select: (key) => bookAt(key).select(),
    run: (_, given) => client.call(echo, given),
    steps: (_, given) => client.call(steps, given),
    stream: async (_, given) => (await Array.fromAsync(client.stream(stream, given))).join(""),
    show: async (key) => (await client.run(key).get()).steps.length,
    list_runs: (key) => Array.fromAsync(client.runs({ labels: { batch: key } }), ({ id }) => id),
    talk: (key, given) => client.call(talk, given, { session: key }),
    messages: async (key) => (await client.session("python-talk", key).get()).messages.map(({ content }) => content),
    list_sessions: (key) => Array.fromAsync(client.sessions({ user: key }), ({ session }) => session),
    put_files: async (key, given) => void (await workspace(key).put(given)),
    list_files: (key) => Array.fromAsync(workspace(key).list(), ({ path }) => path),
    put: async (key, given) => void (await client.kv.put(key, given)),
    get: (key) => client.kv.get(key),
    entries: async (key) => (await client.kv.list(`${key}.>`)).map(({ value }) => new TextDecoder().decode(value)),
  };
}

if (process.argv[2]) {
  const operations = operationsOf(new Client({ url: process.argv[2], token: process.env.MESHNODE_API_KEY }));
  for await (const line of createInterface({ input: process.stdin })) {
    const { operation, key, given } = JSON.parse(line);
    const [began, usage] = [performance.now(), process.cpuUsage()];
    const result = (await operations[operation](key, given as never)) ?? null;
    const [seconds, { user, system }] = [(performance.now() - began) / 1000, process.cpuUsage(usage)];
    console.log(JSON.stringify({ seconds, cpu: (user + system) / 1e6, result }));
  }
  process.exit(0);
}

await serve([book, echo, steps, stream, talk]);
