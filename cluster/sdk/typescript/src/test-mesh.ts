// A temporary node with a scripted model and a worker.

import { Client } from "./client/client.ts";
import { type ChatRequest, type Replies, startModel } from "./scripted-model.ts";
import { skippingSleeps } from "./skipped-sleeps.ts";
import { startNode, type TemporaryNode, type TemporaryNodeOptions } from "./temporary-node.ts";
import type { Tap } from "./worker/connection.ts";
import { checkOptions } from "./worker/options.ts";
import { type Served, Worker } from "./worker/worker.ts";

export interface TestMeshOptions extends TemporaryNodeOptions {
  /** Agents and actors. A worker in this process serves them. */
  agents: Iterable<Served>;
  /** What the models `openai:`, `anthropic:` and `ollama:` answer. `env` can name a real endpoint instead. */
  replies?: Replies;
  /** A sleep ends as soon as its run waits for nothing but later sleeps and signals. */
  skipSleeps?: boolean;
}

/** A client of a temporary node. */
export interface TestMesh extends Client {
  readonly node: TemporaryNode;
  /** What the model has been asked. */
  readonly chats: readonly ChatRequest[];
  /** Drops the worker without draining, as a crash does, and attaches a new one. Open runs are replayed on it. */
  restartWorker(agents?: Iterable<Served>): Promise<void>;
  stop(): Promise<void>;
}

/**
 * Starts a node, a scripted model and a worker. The program is `$MESHNODE`, or else `meshnode` on the PATH.
 *
 * @example
 * const mesh = await startTestMesh({ agents: [support], replies: [{ tool: "look_up", input: { id: 7 } }, "Shipped."] });
 * t.after(() => mesh.stop());
 * assert.equal(await mesh.call(support, "Where is order 7?"), "Shipped.");
 */
export async function startTestMesh(options: TestMeshOptions): Promise<TestMesh> {
  checkOptions(options, "agents replies skipSleeps flags env", "startTestMesh");
  // No sleep ends before there is a client.
  let mesh: TestMesh | undefined;
  const sleeps = skippingSleeps(
    () => mesh as TestMesh,
    () => !mesh,
  );
  mesh = await startTappedMesh(options, options.skipSleeps ? sleeps.tap : undefined);
  sleeps.resume();
  return mesh;
}

/** @internal */
export async function startTappedMesh(options: TestMeshOptions, tap?: Tap, log?: () => void): Promise<TestMesh> {
  let agents = [...options.agents];
  const model = await startModel(options.replies ?? []);
  let node: TemporaryNode | undefined;
  let worker: Worker | undefined;
  const stop = async () => {
    await worker?.close({ drainTimeoutMs: 0 });
    await node?.stop();
    model.close();
  };
  try {
    node = await startNode({ flags: options.flags, env: { ...model.env, ...options.env } });
    const { url, token } = node;
    const restartWorker = async (others: Iterable<Served> = agents) => {
      agents = [...others];
      await worker?.close({ drainTimeoutMs: 0 });
      worker = new Worker(agents, { url, token, log }, tap);
      await worker.ready;
    };
    await restartWorker();
    return Object.assign(new Client({ url, token }), { node, chats: model.requests, restartWorker, stop });
  } catch (error) {
    await stop();
    throw error;
  }
}
