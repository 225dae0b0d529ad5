// The TypeScript worker of `scripts/bench workers --only languages`. worker_agents.py has the same agents.

import { agent, serve } from "../../cluster/sdk/typescript/src/worker/index.ts";

const STEPS = 10;
const integer = { type: "integer" } as const;

const increment = agent({ name: "increment", input: integer, output: integer, run: (value) => value + 1 });

const chain = agent({
  name: "chain",
  output: integer,
  async run(_, ctx) {
    let value = 0;
    for (let step = 0; step < STEPS; step++) value = await ctx.step("increment", () => value + 1, { input: value });
    return value;
  },
});

const parent = agent({
  name: "parent",
  output: integer,
  async run(_, ctx) {
    let value = 0;
    for (let child = 0; child < STEPS; child++) value = await ctx.call(increment, value);
    return value;
  },
});

await serve([increment, chain, parent], { slots: 200 });
