// The TypeScript worker of test_descendants.py. No step has an `input`, so all inputs are hidden.

import { appendFileSync, existsSync } from "node:fs";
import { agent, type Context, type Step, serve } from "meshnode/worker";

interface Job {
  tag: string;
}

function effect(job: Job, name: string, step: Step): string {
  appendFileSync("notes", `${job.tag}.${name}.${step.idempotencyKey}\n`);
  return step.idempotencyKey;
}

async function order(job: Job, ctx: Context): Promise<void> {
  await ctx.step("checkout", () => ctx.call("payment", job));
  await ctx.step("check", () => {
    if (!existsSync(job.tag)) throw new Error("the carrier is down");
  });
  await ctx.step("ship", (step) => effect(job, "ship", step));
}

await serve([agent({ name: "script_order", undoOnFailure: true, run: order })]);
