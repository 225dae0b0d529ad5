// The worker of upgrade_tills.py in TypeScript. It may use only what the previous release has.

import { appendFileSync } from "node:fs";
import { actor, agent, type Context, MeshError, method, serve } from "meshnode/worker";

const number = { type: "integer" } as const;
const numbers = { type: "array", items: number, default: [] } as const;
const field = { enum: ["fired", "called", "replied", "doubted"] } as const;

const till = actor({
  path: "/tills/typescript/{name}",
  name: "typescript-till",
  state: {
    type: "object",
    properties: { sold: numbers, fired: numbers, called: numbers, replied: numbers, doubted: numbers },
  },
  methods: {
    sell: method({
      input: { type: "object", properties: { number }, required: ["number"] },
      run({ number }, ctx): number {
        const me = ctx.me(till);
        ctx.setTimer(`timer-${number}`, me.note({ field: "fired", number }), { afterMs: 3000 });
        ctx.start(
          "typescript-receipt",
          { name: ctx.params.name, number },
          { onReply: me.note({ field: "replied", number }) },
        );
        return ctx.state.sold.push(number);
      },
    }),
    note: method({
      input: { type: "object", properties: { field, number }, required: ["field", "number"] },
      run: ({ field, number }, ctx) => void ctx.state[field].push(number),
    }),
    read: method({ readonly: true, run: (_, ctx) => ctx.state }),
  },
});

async function receipt({ name, number }: { name: string; number: number }, ctx: Context): Promise<void> {
  try {
    await ctx.step("charge", () => appendFileSync("charges", `typescript/${name}/${number}\n`), { once: true });
  } catch (error) {
    if (!(error instanceof MeshError && error.code === "outcome_unknown")) throw error;
    await ctx.call(till.at(name).note({ field: "doubted", number }));
  }
  await ctx.sleep(3000);
  await ctx.call(till.at(name).note({ field: "called", number }));
}

const input = {
  type: "object",
  properties: { name: { type: "string" }, number },
  required: ["name", "number"],
} as const;
await serve([till, agent({ name: "typescript-receipt", input, run: receipt })]);
