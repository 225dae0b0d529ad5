// The requests that a step sends without a key have their effects once.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "../src/index.ts";
import { startTestMesh } from "../src/testing.ts";
import { DerivedKeys } from "../src/worker/derived-keys.ts";
import { agent } from "../src/worker/index.ts";

test("the keys are those of the worker protocol", () => {
  const keys = new DerivedKeys(() => ["step", "r1", "pay#0", "k1"]);
  const take = () => keys.take("/v1/agents/echo/run", '{"input":"é"}')?.key;
  assert.deepEqual([take(), take()], ["ba45e210b0f5eddd717be287c8fcedb1", "e31f1a1420c7fb2db42d8a30d7eed636"]);
});

test("a step that executes again repeats no request, and loses none", async (context) => {
  const runs: string[] = [];
  const [reached, ended] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const late: Promise<string>[] = [];
  const noted = (name: string) =>
    agent({ name, run: (_, ctx) => ctx.step("note", () => runs.push(name) && ctx.runId) });
  const receiver = agent({
    name: "receiver",
    run: async (_, ctx) => [await ctx.receive("go"), await ctx.receive("go")],
  });
  const sender = agent({
    name: "sender",
    run: (_, ctx) =>
      ctx.step("send", async () => {
        const ids = await Promise.all([client.call("child", null), client.call("child", null)]);
        for await (const _ of client.stream("streamed", null));
        await ctx.step("inner", () => client.call("child", null));
        const run = await client.start(receiver, null);
        await run.signal("go", 1);
        late.push(ended.promise.then(() => client.call<string>("late", null)));
        if (ctx.attempt === 1) {
          reached.resolve();
          await new Promise(() => {});
        }
        await run.signal("go", 2);
        ids.push(await client.call("child", null));
        return [new Set(ids).size, await run.result()];
      }),
  });
  const agents = [sender, receiver, ...["child", "streamed", "late"].map(noted)];
  const mesh = await startTestMesh({ agents });
  context.after(() => mesh.stop());
  const client: Client = new Client({ url: mesh.node.url, token: mesh.node.token });

  const run = await mesh.start(sender, null);
  await reached.promise;
  await mesh.restartWorker();
  assert.deepEqual(await run.result(), [3, [1, 2]]);
  assert.deepEqual(runs, ["child", "child", "streamed", "child", "child"]);
  // The second task has outlived its step's function, so it has a random key.
  ended.resolve();
  assert.equal(new Set(await Promise.all(late)).size, 2);
});

test("a request that the node has refused leaves its key to the next", async (context) => {
  const keys: (string | undefined)[] = [];
  const insisting = agent({
    name: "insisting",
    run: (_, ctx) => ctx.step("send", () => send()),
  });
  const mesh = await startTestMesh({ agents: [insisting] });
  context.after(() => mesh.stop());
  const { take } = DerivedKeys.prototype;
  context.after(() => Object.assign(DerivedKeys.prototype, { take }));
  DerivedKeys.prototype.take = function (path, body) {
    const taken = take.call(this, path, body);
    keys.push(taken?.key);
    return taken;
  };
  const send = async () => {
    for (const _ of [1, 2]) await assert.rejects(mesh.call("missing", null), { code: "not_found" });
  };
  await mesh.call(insisting, null);
  assert.deepEqual([keys.length, new Set(keys).size], [2, 1]);
});
