import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { findNodes } from "./nodes.ts";

const START_MS = 60_000;

export interface TemporaryNodeOptions {
  /** More flags for `meshnode start`. */
  flags?: readonly string[];
  /** More environment variables for the node, such as a provider's key. */
  env?: Record<string, string>;
}

/** A real node with data of its own. Clients and workers find it by `{ data }`, or by `{ url, token }`. */
export interface TemporaryNode {
  readonly url: string;
  readonly token: string;
  /** The node's data directory. */
  readonly data: string;
  /** Kills the node and deletes its data. */
  stop(): Promise<void>;
}

/** Starts the program `$MESHNODE`, or else `meshnode` on the PATH, on free ports of the loopback interface. */
export async function startNode(options: TemporaryNodeOptions = {}): Promise<TemporaryNode> {
  const program = process.env.MESHNODE || "meshnode";
  const data = mkdtempSync(`${tmpdir()}/meshnode-`);
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith("MESHNODE_"));
  const words = ["start", "--data", data, "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", ...(options.flags ?? [])];
  const child = spawn(program, words, { env: { ...Object.fromEntries(inherited), ...options.env } });
  let [output, log] = ["", ""];
  const ended = new Promise<void>((resolve) => {
    child.on("close", () => resolve());
    child.on("error", (error) => {
      log = `${error.message}; put the program \`meshnode\` on the PATH, or set MESHNODE to its path`;
      resolve();
    });
  });
  const remove = () => rmSync(data, { recursive: true, force: true, maxRetries: 5 });
  const abandon = () => {
    child.kill("SIGKILL");
    remove();
  };
  const stop = async () => {
    process.off("exit", abandon);
    child.kill("SIGKILL");
    await ended;
    remove();
  };
  process.on("exit", abandon);
  child.stderr.on("data", (bytes) => {
    log = `${log}${bytes}`.slice(-2000);
  });
  const isReady = await new Promise<boolean>((resolve) => {
    AbortSignal.timeout(START_MS).addEventListener("abort", () => resolve(false));
    ended.then(() => resolve(false));
    child.stdout.on("data", (bytes) => {
      output = `${output}${bytes}`.slice(-2000);
      if (/^ready/m.test(output)) resolve(true);
    });
  });
  const [node] = isReady ? findNodes({ data }) : [];
  if (!node?.token) {
    await stop();
    throw new Error(`the temporary node did not start: ${log}`);
  }
  return { url: node.url, token: node.token, data, stop };
}
