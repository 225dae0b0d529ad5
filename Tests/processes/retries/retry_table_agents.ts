// The TypeScript worker of test_retry_table.py. No step has an `input`, so all inputs are hidden.

import { appendFileSync, existsSync } from "node:fs";
import { agent, type Context, serve } from "meshnode/worker";

const orders = ["A", "B", "C", "D"];

function check(tag: string, order: string): void {
  if (order === "B" && !existsSync(tag)) throw new Error("the check of B is down");
}

function pay(tag: string, order: string): string {
  appendFileSync("notes", `${tag}.${order}\n`);
  return order;
}

async function bill(tag: string, order: string, ctx: Context): Promise<string> {
  await ctx.step("check", () => check(tag, order));
  return await ctx.step("pay", () => pay(tag, order), { once: true });
}

async function together(tag: string, ctx: Context): Promise<string[]> {
  const outcomes = await Promise.allSettled(orders.map((order) => bill(tag, order, ctx)));
  return outcomes.map((outcome) => {
    if (outcome.status === "rejected") throw outcome.reason;
    return outcome.value;
  });
}

async function inTurn(tag: string, ctx: Context): Promise<string[]> {
  const receipts: string[] = [];
  const errors: unknown[] = [];
  for (const order of orders) {
    try {
      receipts.push(await bill(tag, order, ctx));
    } catch (error) {
      errors.push(error);
    }
  }
  if (errors.length > 0) throw errors[0];
  return receipts;
}

await serve([
  agent({ name: "together", input: { type: "string" }, run: together }),
  agent({ name: "in_turn", input: { type: "string" }, run: inTurn }),
]);
