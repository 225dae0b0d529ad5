// The options of an agent, and what a worker knows of it.

import type { OutputSchema } from "../round-trip/write.ts";
import type { Schema } from "./schema.ts";

export type ErrorClass = abstract new (...values: never[]) => Error;

export interface AgentOptions {
  /** Letters, digits, `_` and `-`, with single dots between its parts. */
  name: string;
  description?: string;
  tags?: readonly string[];
  /** Runs stay with the version that started them. Unless one is given, they use a digest of the agent's source. */
  version?: string;
  /** What an open run does while no worker has its version: replay on other code, which is the default, or wait. */
  onNewVersion?: "replay" | "wait";
  namespace?: string;
  labels?: Record<string, string>;
  /** How long a run may take, without the time that it waits in a queue or for a person. */
  timeoutMs?: number;
  /** Runs at once in the whole mesh. */
  maxConcurrency?: number;
  /** Each value of this key has its own `maxConcurrency`. */
  concurrencyKey?: "user" | "session" | "owner" | `label.${string}`;
  /** How many runs may begin in a period in the whole mesh, such as `100/m` or `5/10s`. Further runs wait. */
  rate?: string;
  /** Whether a run counts against `maxConcurrency` also while it waits for a person or sleeps. */
  holdSlot?: boolean;
  /** How long a run is kept after its end, from a second to 365 days. The default is the node's setting. */
  runRetentionMs?: number;
  /** How long a session is kept after its last run, from a second to 365 days. The default is the node's setting. */
  sessionRetentionMs?: number;
  /** Whether `undo` functions also execute when a run fails, and include those of its completed children. */
  undoOnFailure?: boolean;
  /**
   * Whether the function's `await` also rejects when its run parks or leaves the worker, as it does for a cancel.
   * Its `finally` blocks then release what it holds, and its `catch` blocks see the code `suspended`.
   */
  unwind?: boolean;
  /** A cron expression that starts the agent without input. */
  schedule?: string;
  /** The IANA time zone of `schedule`. The default is UTC. */
  timezone?: string;
  /** Webhooks that start the agent. */
  channels?: readonly Record<string, unknown>[];
  /** Whether the MCP server offers the agent as a tool. It does by default. */
  mcp?: boolean;
  /** Whether its steps show their input and output. They do by default. */
  recordSteps?: boolean;
  /** A step's error has these classes at once. It gets any other `class` back only when `instanceof` asks for it. */
  errors?: readonly ErrorClass[];
}

/** An agent as a worker sees it. */
export interface Definition extends AgentOptions {
  input?: Schema;
  output?: OutputSchema | undefined;
  chunk?: Schema;
  run(input: unknown, ctx: object): unknown;
  /** Its element of `hello`, without `source`. */
  contract: Record<string, unknown> & { streaming: boolean };
  hasTextChunks: boolean;
  /** The stack at the definition, which names its file. */
  stack: string;
}
