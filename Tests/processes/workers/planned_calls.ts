// The TypeScript client of test_client_connections.py, like `follow_in_python`. It reads a plan, and prints the outcomes.

import { readFileSync } from "node:fs";
import { type Slot, Slots } from "../../../cluster/sdk/typescript/src/client/slots.ts";
import { Client, type MeshError, rawCall } from "../../../cluster/sdk/typescript/src/index.ts";

type Call = { verb: "ask" | "tell"; path: string; entry: string; timeout: number };
const plan: { urls: string[]; token: string; callers: Call[][]; is_planted: boolean } = JSON.parse(
  readFileSync(process.argv[2] as string, "utf8"),
);
const client = new Client({ url: plan.urls, token: plan.token });
const outcomes: Record<string, unknown> = {};

if (plan.is_planted) {
  const { finish } = Slots.prototype;
  Slots.prototype.finish = function (slot: Slot, isAnswered: boolean) {
    if (!isAnswered) slot.number--;
    finish.call(this, slot, true);
  };
}

async function follow(calls: Call[]): Promise<void> {
  for (const { verb, path, entry, timeout } of calls) {
    const send = (options: object) => client[verb](rawCall(path, { entry }), options);
    outcomes[entry] = await send({ timeoutMs: timeout * 1000 })
      .catch(async (error: MeshError) => {
        if (error.code !== "timeout" || timeout > 1) throw error;
        // Another call goes first, and would take the slot if that were free.
        await client.ask(rawCall(path, { entry: `${entry} between` }));
        return await send({ idempotencyKey: error.details.idempotency_key });
      })
      .catch((error: MeshError) => `failed: ${error.message}`);
  }
}

await Promise.all(plan.callers.map(follow));
console.log(JSON.stringify(outcomes));
