// The TypeScript worker of `scripts/bench tables`. table_actors.py has the same actors.
// With the argument `list`, it lists the small actors instead, and prints their number, their sum and the seconds.

import { Client } from "../../cluster/sdk/typescript/src/index.ts";
import { actor, method, serve, table } from "../../cluster/sdk/typescript/src/worker/index.ts";

const state = { type: "object", properties: { count: { type: "integer", default: 0 } } } as const;

const log = actor({
  path: "/typescript-logs/{key}",
  state,
  tables: { entries: table({ key: "integer", value: { type: "string" } }) },
  methods: {
    append: method({
      input: { type: "object", properties: { text: { type: "string" } }, required: ["text"] },
      run: ({ text }, ctx) => {
        ctx.tables.entries.put(++ctx.state.count, text);
        return ctx.state.count;
      },
    }),
    newest: method({ readonly: true, run: (_, ctx) => ctx.tables.entries.list({ reverse: true, limit: 50 }) }),
    size: method({ readonly: true, run: (_, ctx) => ctx.state.count }),
  },
});

const small = actor({
  path: "/typescript-smalls/{key}",
  state,
  methods: { size: method({ readonly: true, run: (_, ctx) => ctx.state.count }) },
});

if (process.argv[2] === "list") {
  const client = new Client({ url: process.argv[3], token: process.env.MESHNODE_API_KEY });
  const began = performance.now();
  let [count, sum] = [0, 0];
  for await (const { state: found } of client.actors(small)) [count, sum] = [count + 1, sum + found.count];
  console.log(JSON.stringify([count, sum, (performance.now() - began) / 1000]));
  process.exit(0);
}

await serve([log, small]);
