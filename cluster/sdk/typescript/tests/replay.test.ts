// Every execution of a run must see what the one before it has seen, in the same order, wherever that one was cut off.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Client } from "../src/index.ts";
import { startModel } from "../src/scripted-model.ts";
import { Worker } from "../src/worker/index.ts";
import { startNode, until } from "./helpers.ts";
import { echo, mixUps, observer, program, seeded, traces } from "./programs.ts";

const FIRST = Number(process.env.MESHNODE_FIRST_SEED ?? 0);
const SEEDS = Number(process.env.MESHNODE_SEEDS ?? 12);
const BATCH = 12;
// The node fails a run whose workers keep dying before it has recorded anything.
const CUTS = 3;

test("random concurrent programs replay exactly", async (context) => {
  const model = await startModel(({ messages }) =>
    messages.length === 1 ? [{ tool: "help" }, { tool: "help" }] : `${messages[0]?.content}=${Math.random()}`,
  );
  const node = await startNode({ env: model.env });
  const options = { url: node.url, token: node.token, log: () => {} };
  const children = new Worker([echo], options);
  let worker = new Worker([program], options);
  context.after(async () => {
    await Promise.all([worker.close({ drainTimeoutMs: 0 }), children.close({ drainTimeoutMs: 0 })]);
    await node.stop();
    model.close();
  });
  await Promise.all([children.ready, worker.ready]);
  const client = new Client({ url: node.url, token: node.token });
  const replace = async () => {
    await pause(0); // A connection breaks between two macrotasks.
    await worker.close({ drainTimeoutMs: 0 });
    worker = new Worker([program], options);
  };

  for (let first = FIRST; first < FIRST + SEEDS; first += BATCH) {
    const seeds = Array.from({ length: Math.min(BATCH, FIRST + SEEDS - first) }, (_, index) => `${first + index}`);
    const random = seeded(`cuts ${first}`);
    const progress = () =>
      [...traces.values()].reduce((sum, all) => sum + Math.max(...all.map((one) => one.length)), 0);
    let [cuts, nextCut, replaced] = [0, 1 + random(5 * seeds.length), Promise.resolve()];
    traces.clear();
    observer.onEvent = () => {
      if (cuts === CUTS || progress() < nextCut) return;
      [cuts, nextCut] = [cuts + 1, nextCut + 1 + random(5 * seeds.length)];
      replaced = replaced.then(replace);
    };
    const runs = await Promise.all(seeds.map((seed) => client.start(program, seed)));
    const isDone = async (run: (typeof runs)[number]) => {
      const { stalled, error, input, status } = await run.get();
      assert.deepEqual([stalled ?? null, error], [null, null], `seed ${input}: ${JSON.stringify(stalled ?? error)}`);
      return status === "completed" || traces.get(run.id)?.at(-1)?.includes("done");
    };
    for (const run of runs) await until("the program is done", () => isDone(run));
    observer.onEvent = () => {};
    await replaced.then(replace);
    for (const run of runs) await run.signal("end");
    for (const run of runs) await until("the run ends", async () => (await isDone(run)) && (await run.get()).ended);

    assert.ok(cuts > 0);
    assert.deepEqual(mixUps, []);
    for (const run of runs) assert.ok((traces.get(run.id)?.length ?? 0) > 1, "every run is replayed");
    for (const [name, executions] of traces) {
      const longest = executions.reduce((one, other) => (other.length > one.length ? other : one));
      for (const trace of executions) assert.deepEqual(trace, longest.slice(0, trace.length), `${name} has diverged`);
      assert.ok(!longest.join().includes("handler_error"), `${name} has taken a loser for a forgotten await`);
    }
  }
});
