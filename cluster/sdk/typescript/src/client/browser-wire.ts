// A browser's own WebSocket. It can send no header, and shows neither pings nor the status of a refusal.

import { sdkError } from "../errors.ts";
import type { NodeAddress } from "../nodes.ts";
import { afterSilence, untilSilence } from "../silence.ts";
import { attempt } from "../values.ts";
import { framesIn } from "./frames.ts";

const HANDSHAKE_MS = 10_000;
const HEALTH_MS = 5000;
/** A token is renewed when this share of its remaining time has passed. */
const RENEWAL_SHARE = 0.75;
const [RENEWAL_MS_MIN, RENEWAL_MS_MAX] = [1000, 86_400_000];

/** A connection whose first frame has carried the token, and whose later ones renew it. */
export class BrowserWire {
  onMessage: (text: string) => void = () => {};
  heard = 0;
  readonly closed: Promise<void>;
  readonly #socket: WebSocket;
  readonly #renew: (() => Promise<string>) | undefined;
  /** Whether the node has accepted the first token. It is undefined if the connection has ended without an answer. */
  readonly #verdict = Promise.withResolvers<boolean | undefined>();
  readonly #closing = Promise.withResolvers<void>();
  #isAuthorized = false;
  #isClosed = false;
  #renewal: ReturnType<typeof setTimeout> | undefined;

  /**
   * Rejects like `Socket.open`. HTTP then reports why a token is refused, or gets past a proxy. But a page has few HTTP
   * connections, so a node that does not answer at all is `is_unreachable`, and is tried over a WebSocket again.
   */
  static async open(node: NodeAddress, path: string, renew?: () => Promise<string>): Promise<BrowserWire> {
    const failure = (details: Record<string, unknown>) => sdkError("connection_failed", node.url, { details });
    for (let isReachable = false; ; isReachable = true) {
      // A page's policy may forbid the WebSocket, and some browsers then throw.
      const wire = attempt(() => new BrowserWire(node, path, renew), undefined);
      const isAuthorized = wire && (await wire.#verdict.promise);
      if (wire && isAuthorized) return wire;
      if (isAuthorized === false) throw failure({});
      // The node may have come back just after the first try.
      if (isReachable) throw failure({ status: 400 });
      if (!(await answers(node))) throw failure({ is_unreachable: true });
    }
  }

  private constructor({ url, token }: NodeAddress, path: string, renew: (() => Promise<string>) | undefined) {
    [this.#renew, this.closed] = [renew, this.#closing.promise];
    this.#socket = new WebSocket(url.replace(/^http/, "ws") + path);
    this.#socket.onopen = () => this.send(JSON.stringify({ token }));
    this.#socket.onmessage = ({ data }) => this.#receive(data);
    this.#socket.onclose = () => this.close();
    this.#verdict.promise.then(afterSilence(HANDSHAKE_MS, () => this.close()));
  }

  send(text: string): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(text);
  }

  /** It does not wait for the node, since a dead network would not answer. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#renewal);
    this.#socket.close();
    this.#verdict.resolve(undefined);
    this.#closing.resolve();
  }

  #receive(message: string): void {
    if (this.#isClosed) return;
    this.heard++;
    const wasAuthorized = this.#isAuthorized;
    for (const frame of !wasAuthorized || message.includes('"authorized"')
      ? attempt(() => framesIn(message), [])
      : []) {
      if (frame.authorized) {
        this.#isAuthorized = true;
        this.#verdict.resolve(true);
        this.#renewBefore(Date.now() + (frame.expires_in_ms ?? Infinity));
      } else if (frame.error && !this.#isAuthorized) {
        this.#verdict.resolve(false);
        return void this.close();
      }
    }
    if (wasAuthorized) this.onMessage(message);
  }

  /** If that never succeeds, the node closes the connection, and the next one asks for a token. */
  #renewBefore(expiry: number): void {
    clearTimeout(this.#renewal);
    const [renew, leftMs] = [this.#renew, expiry - Date.now()];
    if (!renew || this.#isClosed || leftMs === Infinity) return;
    const send = () =>
      renew().then(
        (token) => this.send(JSON.stringify({ token })),
        () => this.#renewBefore(expiry),
      );
    this.#renewal = setTimeout(send, Math.min(Math.max(leftMs * RENEWAL_SHARE, RENEWAL_MS_MIN), RENEWAL_MS_MAX));
  }
}

/** A proxy answers with a status from 500 on for a node that is down. */
async function answers({ url }: NodeAddress): Promise<boolean> {
  const response = untilSilence(HEALTH_MS, (signal) => fetch(`${url}/healthz`, { cache: "no-store", signal }));
  return await response.then(
    ({ status }) => status < 500,
    () => false,
  );
}
