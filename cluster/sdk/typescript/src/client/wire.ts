// What a client's connection needs of its platform.

import type { NodeAddress } from "../nodes.ts";
import { Socket } from "../worker/socket.ts";
import { BrowserWire } from "./browser-wire.ts";

/** An open WebSocket. It does not keep a program running; the deadlines of its requests do. */
export interface Wire {
  onMessage: (text: string) => void;
  /** Counts arrivals, and pings if the platform shows them. */
  readonly heard: number;
  readonly closed: Promise<void>;
  send(text: string): void;
  close(): Promise<void>;
}

export interface Platform {
  /** Its connections renew their tokens, and see no pings. */
  readonly isBrowser?: boolean;
  /** Rejects with a `MeshError`, whose details have the `status` of a refusal, `is_silent` or `is_unreachable`. */
  open(node: NodeAddress, path: string, renew?: () => Promise<string>): Promise<Wire>;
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

const browsers: Platform = {
  isBrowser: true,
  open: (node, path, renew) => BrowserWire.open(node, path, renew),
  soon: (action) => queueMicrotask(action),
  everySecond(action) {
    const timer = setInterval(action, 1000);
    return () => clearInterval(timer);
  },
};

const IS_BROWSER = globalThis.navigator?.userAgent?.startsWith("Mozilla") === true && "WebSocket" in globalThis;
const ORIGINAL_FETCH = globalThis.fetch;
/** Where `fetch` keeps its dispatcher. Node 26 uses the second key, and has a wrapper of that dispatcher under the first. */
const DISPATCHERS = [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`));
const DEFAULT_DISPATCHERS = [undefined, "Agent", "Dispatcher1Wrapper"];
// Edge runtimes imitate Node's modules, but cannot share a socket among their requests. In Deno and Bun, `fetch`
// takes a proxy from the environment.
const HAS_SOCKETS = globalThis.navigator?.userAgent?.startsWith("Node") === true;

/** Whether the program has replaced `fetch`, or has given it a proxy or a mock, which a socket would pass by. */
function hasOwnFetch(): boolean {
  const isDefault = (key: symbol) => DEFAULT_DISPATCHERS.includes(Reflect.get(globalThis, key)?.constructor.name);
  return globalThis.fetch !== ORIGINAL_FETCH || !DISPATCHERS.every(isDefault);
}

/** Undefined if requests to this node need HTTP. */
export function platform({ token, namespace }: NodeAddress): Platform | undefined {
  // A browser's first frame has a token, and no frame can name a namespace.
  if (IS_BROWSER) return token && !namespace ? browsers : undefined;
  return HAS_SOCKETS && !hasOwnFetch() ? servers : undefined;
}
