// Takes one attempt to its node: over the node's WebSocket if possible, and otherwise over HTTP.

import type { NodeAddress } from "../nodes.ts";
import { attempt as orElse } from "../values.ts";
import { type Attempt, type Outgoing, type Reply, Unanswered } from "./attempt.ts";
import { Channel } from "./channel.ts";
import type { Deadline } from "./deadline.ts";
import { fetchFrom, isStream } from "./fetch.ts";
import { sharesOf, Window } from "./window.ts";
import { platform } from "./wire.ts";

const FRAME_BODY_BYTES_MAX = 256 << 10;
const FRAME_HEAD_UNITS_MAX = 4 << 10;
const SHORT_REQUESTS_MAX = 512;
const USUAL_FILES_MAX = 10_240;
const UPLOAD_BYTES_PER_MS = 20;

export class Carrier {
  /** Whether any node has answered. */
  hasConnected = false;
  readonly #channels = new Map<string, Channel>();
  #httpWindows: readonly [short: Window, long: Window] | undefined;
  readonly #renew: (() => Promise<string>) | undefined;

  /** `renew` gets the next token for an open connection. */
  constructor(renew?: () => Promise<string>) {
    this.#renew = renew;
  }

  /** Resolves to `undefined` if the request needs HTTP. `headUnits` is the length of its path and its headers. */
  async overSocket(
    node: NodeAddress,
    outgoing: Outgoing,
    headUnits: number,
    deadline: Deadline,
    attempt: Attempt,
  ): Promise<Reply | undefined> {
    const bytes = sizeOf(outgoing.body);
    if (bytes > FRAME_BODY_BYTES_MAX || headUnits > FRAME_HEAD_UNITS_MAX) return undefined;
    for (let channel = this.#channelTo(node); channel && !attempt.isAborted; channel = this.#channelTo(node)) {
      const reply = await deadline.watch(channel.send(outgoing, bytes, attempt), Infinity, attempt.abort);
      attempt.isPinged = reply !== undefined;
      if (reply) return reply;
    }
    return undefined;
  }

  /** It keeps a place until `attempt.leave`, and gives the node `limitMs` from the moment at which it has one. */
  async overHttp(
    node: NodeAddress,
    outgoing: Outgoing,
    limitMs: number,
    deadline: Deadline,
    attempt: Attempt,
  ): Promise<Response> {
    attempt.isPinged = false;
    if (!attempt.isAborted) await deadline.watch(this.#httpPlace(outgoing, attempt), Infinity, attempt.abort);
    const { method, path, body } = outgoing;
    const headers = outgoing.headers();
    if (node.token) headers.Authorization = `Bearer ${node.token}`;
    if (node.namespace) headers["Meshnode-Namespace"] = node.namespace;
    const sent = fetchFrom(node, path, { method, body, headers, signal: attempt.signal });
    const size = isStream(body) ? Infinity : (body?.length ?? 0);
    const response = await deadline.watch(sent, limitMs + size / UPLOAD_BYTES_PER_MS, attempt.abort);
    this.hasConnected = true;
    return response;
  }

  #channelTo(node: NodeAddress): Channel | undefined {
    const sockets = platform(node);
    if (!sockets) return undefined;
    const known = this.#channels.get(node.url);
    if (sockets.isBrowser && known?.isUsable) return known;
    if (known && known.node.token === node.token && known.node.namespace === node.namespace) {
      if (known.isUsable) return known;
      if (performance.now() < known.refusedUntil) return undefined;
    }
    const onOpen = () => {
      this.hasConnected = true;
    };
    const channel = new Channel(sockets, node, onOpen, this.#renew);
    this.#channels.set(node.url, channel);
    return channel;
  }

  #httpPlace({ actor, waits }: Outgoing, attempt: Attempt): Promise<void> {
    this.#httpWindows ??= httpWindows();
    const window = this.#httpWindows[waits ? 1 : 0];
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const entry = { shares: sharesOf(actor), places: 1, held: 0, start: resolve };
    attempt.leave = () => {
      attempt.leave = () => {};
      if (entry.held < entry.shares.length) reject(new Unanswered("the client has stopped waiting", false, true));
      window.leave(entry);
    };
    window.enter(entry);
    return promise;
  }
}

/** They leave an eighth of the open files to the rest of the program. */
function httpWindows(): [Window, Window] {
  const limits = orElse(() => process.getBuiltinModule("node:fs").readFileSync("/proc/self/limits", "utf8"), "");
  const files = Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? USUAL_FILES_MAX);
  return [new Window(Math.min(files / 4, SHORT_REQUESTS_MAX)), new Window((files * 5) / 8)];
}

/** In bytes, or less for a text that takes no further place either way. */
function sizeOf(body: Outgoing["body"]): number {
  if (typeof body !== "string") return isStream(body) ? Infinity : (body?.length ?? 0);
  return body.length < 4096 || body.length > FRAME_BODY_BYTES_MAX ? body.length : new TextEncoder().encode(body).length;
}
