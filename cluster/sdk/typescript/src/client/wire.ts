// What a client's connection needs of its platform.

import type { NodeAddress } from "../nodes.ts";
import { Socket } from "../worker/socket.ts";

/** An open WebSocket. It does not keep a program running; the deadlines of its requests do. */
export interface Wire {
  onMessage: (text: string) => void;
  /** Counts arrivals, pings included. */
  readonly heard: number;
  readonly closed: Promise<void>;
  send(text: string): void;
  close(): Promise<void>;
}

export interface Platform {
  /** Rejects with a `MeshError`, whose details have the `status` of a refusal, or `is_silent`. */
  open(node: NodeAddress, path: string): Promise<Wire>;
  /** Calls `action` at the end of this turn of the event loop. */
  soon(action: () => void): void;
  /** Returns a function that stops it. */
  everySecond(action: () => void): () => void;
}

const servers: Platform = {
  open: (node, path) => Socket.open(node, path, true),
  soon: (action) => void process.getBuiltinModule("node:timers").setImmediate(action),
  everySecond(action) {
    const { setInterval, clearInterval } = process.getBuiltinModule("node:timers");
    const timer = setInterval(action, 1000).unref();
    return () => clearInterval(timer);
  },
};

const ORIGINAL_FETCH = globalThis.fetch;
const DISPATCHER = Symbol.for("undici.globalDispatcher.1");
// Edge runtimes imitate Node's modules, but cannot share a socket among their requests. In Deno and Bun, `fetch`
// takes a proxy from the environment.
const HAS_SOCKETS = globalThis.navigator?.userAgent?.startsWith("Node") === true;

/** Whether the program has replaced `fetch`, or has given it a proxy or a mock, which a socket would pass by. */
function hasOwnFetch(): boolean {
  const dispatcher = (globalThis as Record<symbol, object | undefined>)[DISPATCHER];
  return globalThis.fetch !== ORIGINAL_FETCH || (dispatcher !== undefined && dispatcher.constructor.name !== "Agent");
}

/** Only Node has one so far. */
export const platform = (): Platform | undefined => (HAS_SOCKETS && !hasOwnFetch() ? servers : undefined);
