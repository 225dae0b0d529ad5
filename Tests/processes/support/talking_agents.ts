// The TypeScript worker of conversation_support.py, like talking_agents.py.

import { agent, type Context, serve, tool } from "meshnode/worker";

const description = "A tool.";
const properties = { order: { type: "integer" }, note: { type: "string" } } as const;
const input = { type: "object", properties, required: ["order"] } as const;

async function post({ session, signal }: Context, name: string, given: object): Promise<string> {
  const url = `${process.env.TOOLS_URL}/${session}/${name}`;
  return await (await fetch(url, { method: "POST", body: JSON.stringify(given), signal })).text();
}

const pay = tool({
  name: "pay",
  description,
  input,
  run: (given, ctx) => ctx.step("transfer", () => post(ctx, "pay", given), { once: true }),
});

const look = tool({ name: "look", description, input, run: (given, ctx) => post(ctx, "look", given) });

const risky = tool({
  name: "risky",
  description,
  input,
  async run(given, ctx) {
    await ctx.ask("Go on?", { schema: { type: "boolean" } });
    return await post(ctx, "risky", given);
  },
});

async function run(text: string, ctx: Context) {
  const model = ctx.session as string;
  if (text === "history") return await ctx.history();
  if (text === "aside") return await ctx.chat(model, text, { tools: [look] });
  return await ctx.chat(model, text, { tools: [pay, look, risky], history: true, steer: true, maxTurns: 1000 });
}

await serve([
  agent({ name: "typescript", input: { type: "string" }, run }),
  agent({ name: "typescript_hasty", input: { type: "string" }, timeoutMs: 3000, run }),
]);
