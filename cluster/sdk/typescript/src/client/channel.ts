// The WebSocket that carries a client's requests to one node (docs/reference/connection.md).

import type { MeshError } from "../errors.ts";
import type { NodeAddress } from "../nodes.ts";
import { type Attempt, type Outgoing, type Reply, Unanswered } from "./attempt.ts";
import { type Frame, FrameReply, framesIn, lineOf } from "./frames.ts";
import { type Entry, sharesOf, Window } from "./window.ts";
import type { Platform, Wire } from "./wire.ts";

const [WINDOW, WAITING, PLACE_BYTES] = [2048, 16_384, 16 << 10];
// A unit of UTF-16 takes up to three bytes. With one more frame, a message stays below the node's limit of 1 MiB.
const BATCH_UNITS = 160 << 10;
const UNREAD_BYTES_MAX = 1 << 20;
/** The node sends at most 16 frames of a body ahead. */
const CONFIRMED_FRAMES = 8;
const SILENCE_SECONDS = 10;
/** A browser sends a probe after so long a silence. The first applies while a call is open. */
const [PROBE_CALL_MS, PROBE_MS] = [2000, 15_000];
/** Each connection takes one of the node's limited slots. */
const IDLE_MS = 15_000;
const [REFUSED_MS, UNAVAILABLE_MS] = [60_000, 1000];

interface Exchange extends Entry {
  readonly outgoing: Outgoing;
  readonly head: PromiseWithResolvers<Reply | undefined>;
  /** Its frames have this id, once it has room. */
  id: number;
  reply: FrameReply | undefined;
  unconfirmedFrames: number;
}

/** One connection, from the upgrade to its end. It takes requests at once, and sends them when it is open. */
export class Channel {
  readonly node: NodeAddress;
  /** Until then, requests to this node use HTTP. */
  refusedUntil = 0;
  readonly #platform: Platform;
  readonly #windows = [new Window(WINDOW), new Window(WAITING)] as const;
  readonly #exchanges = new Set<Exchange>();
  readonly #started = new Map<number, Exchange>();
  /** A request's frame is under its id, and any other under a negative number. */
  readonly #outbox = new Map<number, string>();
  readonly #stopTicking: () => void;
  #wire: Wire | undefined;
  #isUsable = true;
  #isFlushDue = false;
  #lastId = 0;
  #reason = "it has closed the connection";
  #usedAt = Date.now();
  #heard = 0;
  /** Time in which the event loop is blocked counts as one second at most. */
  #silentSeconds = 0;
  #heardAt = Date.now();
  #isProbing = false;

  constructor(platform: Platform, node: NodeAddress, onOpen: () => void, renew?: () => Promise<string>) {
    this.node = node;
    this.#platform = platform;
    this.#stopTicking = platform.everySecond(() => this.#tick());
    platform.open(node, "/v1/connect", renew).then(
      (wire) => {
        onOpen();
        this.#open(wire);
      },
      (error) => this.#refuse(error),
    );
  }

  get isUsable(): boolean {
    // While its process was frozen, an idle connection may have been dropped unnoticed.
    return this.#isUsable && (this.#exchanges.size > 0 || Date.now() - this.#usedAt < IDLE_MS);
  }

  /** Resolves to `undefined` if nothing was sent, and the request must take another way to the same node. */
  send(outgoing: Outgoing, bodyBytes: number, attempt: Attempt): Promise<Reply | undefined> {
    const exchange: Exchange = {
      outgoing,
      head: Promise.withResolvers(),
      id: 0,
      reply: undefined,
      unconfirmedFrames: 0,
      shares: sharesOf(outgoing.actor),
      places: 1 + Math.floor(bodyBytes / PLACE_BYTES),
      held: 0,
      start: () => this.#start(exchange),
    };
    attempt.leave = () => this.#fail(exchange, "the client has stopped waiting", true);
    this.#exchanges.add(exchange);
    this.#windows[outgoing.waits ? 1 : 0].enter(exchange);
    return exchange.head.promise;
  }

  #open(wire: Wire): void {
    this.#wire = wire;
    wire.onMessage = (message) => {
      try {
        for (const frame of framesIn(message)) this.#receive(frame);
      } catch (error) {
        this.#reason = `it has sent a frame that this client cannot read: ${error}`;
        this.#shut();
      }
    };
    wire.closed.then(() => this.#shut());
    this.#flush();
  }

  /** HTTP reports why a node cannot be reached, and may get through a proxy that the program has set for `fetch`. */
  #refuse({ details = {} }: Partial<MeshError>): void {
    if (details.is_unreachable) {
      this.#isUsable = false;
      for (const exchange of this.#exchanges) this.#fail(exchange, "it does not answer");
      return void this.#shut();
    }
    const isLasting = details.is_silent || (details.status && ![429, 502, 503, 504].includes(details.status as number));
    this.refusedUntil = performance.now() + (isLasting ? REFUSED_MS : UNAVAILABLE_MS);
    if (details.is_silent) this.#leaveSilentNode();
    this.#shut();
  }

  #start(exchange: Exchange): void {
    if (!this.#isUsable) return;
    exchange.id = ++this.#lastId;
    this.#started.set(exchange.id, exchange);
    this.#queue(exchange.id, lineOf(exchange.id, exchange.outgoing));
  }

  #queue(key: number, line: string): void {
    this.#outbox.set(key, line);
    if (this.#isFlushDue || !this.#wire) return;
    this.#isFlushDue = true;
    this.#platform.soon(() => this.#flush());
  }

  #flush(): void {
    this.#isFlushDue = false;
    let message = "";
    for (const line of this.#outbox.values()) {
      message += message ? `\n${line}` : line;
      if (message.length < BATCH_UNITS) continue;
      this.#wire?.send(message);
      message = "";
    }
    if (message) this.#wire?.send(message);
    this.#outbox.clear();
  }

  #wasSent({ id }: Exchange): boolean {
    return this.#started.has(id) && !this.#outbox.has(id);
  }

  #remove(exchange: Exchange): void {
    this.#outbox.delete(exchange.id);
    this.#started.delete(exchange.id);
    this.#exchanges.delete(exchange);
    this.#windows[exchange.outgoing.waits ? 1 : 0].leave(exchange);
    if (this.#exchanges.size === 0) this.#usedAt = Date.now();
  }

  #fail(exchange: Exchange, reason: string, isSilence = false): void {
    if (!this.#exchanges.has(exchange)) return;
    const error = new Unanswered(reason, this.#wasSent(exchange), isSilence);
    if (error.wasSent) this.#queue(-++this.#lastId, `{"id":${exchange.id},"cancel":true}`);
    this.#remove(exchange);
    if (exchange.reply) exchange.reply.fail(error);
    else exchange.head.reject(error);
  }

  #beginAgain(exchange: Exchange): void {
    this.#remove(exchange);
    exchange.head.resolve(undefined);
  }

  #shut(): void {
    const wire = this.#wire;
    [this.#isUsable, this.#wire] = [false, undefined];
    this.#stopTicking();
    for (const exchange of this.#exchanges) {
      if (this.#wasSent(exchange)) this.#fail(exchange, this.#reason);
      else this.#beginAgain(exchange);
    }
    this.#outbox.clear();
    void wire?.close();
  }

  #tick(): void {
    if (!this.#wire) return;
    if (this.#wire.heard !== this.#heard) {
      [this.#heard, this.#heardAt, this.#silentSeconds, this.#isProbing] = [this.#wire.heard, Date.now(), 0, false];
    } else if (this.#isProbing || !this.#platform.isBrowser) this.#silentSeconds++;
    else this.#probe();
    if (this.#silentSeconds >= SILENCE_SECONDS - 1) this.#leaveSilentNode();
    if (!this.isUsable && this.#exchanges.size === 0) this.#shut();
  }

  /** Any answer shows that the node is there, also a refusal. */
  #probe(): void {
    const hasCall = [...this.#exchanges].some(({ outgoing }) => !outgoing.waits);
    if (this.#exchanges.size === 0 || Date.now() - this.#heardAt < (hasCall ? PROBE_CALL_MS : PROBE_MS)) return;
    this.#isProbing = true;
    this.#queue(-++this.#lastId, `{"id":${this.#lastId},"method":"GET","path":"/healthz"}`);
  }

  /** A request that cannot be sent again is better off waiting for a frozen node. */
  #leaveSilentNode(): void {
    this.#isUsable = false;
    for (const exchange of this.#exchanges) {
      if (!exchange.outgoing.once) this.#fail(exchange, `it has been silent for ${SILENCE_SECONDS} s`, true);
      else if (!this.#wasSent(exchange)) this.#beginAgain(exchange);
    }
  }

  #receive(frame: Frame): void {
    const exchange = this.#started.get(frame.id ?? 0);
    if (!exchange) {
      if (!frame.id && !frame.window && !frame.authorized)
        this.#reason = `it has closed the connection with ${JSON.stringify(frame)}`;
      return;
    }
    if (frame.broken) return void this.#fail(exchange, "it has broken the response off");
    // The token has expired or is revoked, and the next one needs a new connection.
    if (frame.status === 401 && this.#platform.isBrowser) this.#isUsable = false;
    if (!exchange.reply) {
      exchange.reply = new FrameReply(frame);
      if (frame.more) exchange.reply.onRead = () => this.#confirm(exchange);
      exchange.head.resolve(exchange.reply);
    }
    exchange.reply.add(frame);
    if (!frame.more) return void this.#remove(exchange);
    if ("text" in frame || "base64" in frame) exchange.unconfirmedFrames++;
    this.#confirm(exchange);
  }

  /** Like a socket's buffer, this lets a reader fall behind for a while. */
  #confirm(exchange: Exchange): void {
    if (exchange.unconfirmedFrames < CONFIRMED_FRAMES || (exchange.reply?.unreadBytes ?? 0) > UNREAD_BYTES_MAX) return;
    this.#queue(-++this.#lastId, `{"id":${exchange.id},"read":${exchange.unconfirmedFrames}}`);
    exchange.unconfirmedFrames = 0;
  }
}
