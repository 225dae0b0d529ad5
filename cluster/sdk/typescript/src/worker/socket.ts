// A WebSocket client. Node's own cannot use a Unix socket or a CA file, and hides pings and the status of a refusal.

import { MeshError } from "../errors.ts";
import { connectionHint, type NodeAddress } from "../nodes.ts";
import { afterSilence } from "../silence.ts";

const [TEXT, CLOSE, PING, PONG] = [1, 8, 9, 10];
const MESSAGE_BYTES_MAX = 64 << 20;
const BACKLOG_BYTES_MAX = 1 << 20;
const HANDSHAKE_MS = 10_000;
const UPGRADE_HINT =
  "a proxy must pass on the headers Upgrade and Connection; in nginx, set them with proxy_set_header, " +
  "and set proxy_http_version 1.1";
const HEAD_BYTES_MAX = 64 << 10;

// A static import would keep the client, which uses this module too, out of browsers.
type Buffer = import("node:buffer").Buffer;
type Stream = import("node:net").Socket;
const buffers = () => process.getBuiltinModule("node:buffer").Buffer;
const hashing = () => process.getBuiltinModule("node:crypto");

function connect({ url, ca }: NodeAddress, target: URL): Stream {
  const net = process.getBuiltinModule("node:net");
  if (url.startsWith("unix:")) return net.connect({ path: url.slice("unix:".length) });
  const host = target.hostname.replace(/^\[|\]$/g, "");
  if (target.protocol === "http:") return net.connect({ host, port: Number(target.port || 80) });
  const tls = process.getBuiltinModule("node:tls");
  return tls.connect({ host, port: Number(target.port || 443), ca, servername: net.isIP(host) ? undefined : host });
}

/** A program's tests may replace the global timers. */
function realTimers(isBackground: boolean) {
  const { setTimeout, clearTimeout } = process.getBuiltinModule("node:timers");
  const inBackground = (action: () => void, ms: number) => setTimeout(action, ms).unref();
  return { setTimeout: isBackground ? inBackground : setTimeout, clearTimeout };
}

export class Socket {
  onMessage: (text: string) => void = () => {};
  /** Counts arrivals, pings included. */
  heard = 0;
  readonly closed: Promise<void>;
  readonly #stream: Stream;
  #unread: Buffer[];
  /** How many more bytes the next frame needs. */
  #missing = 0;
  #fragments: Buffer[] = [];
  #room: PromiseWithResolvers<void> | undefined;

  /** Rejects with `connection_denied` or `connection_failed`. A socket in the background lets the program exit. */
  static open(node: NodeAddress, path: string, isBackground = false): Promise<Socket> {
    const key = buffers()
      .from(crypto.getRandomValues(new Uint8Array(16)))
      .toString("base64");
    const accepted = hashing().hash("sha1", `${key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`, "base64");
    const target = new URL((node.url.startsWith("unix:") ? "http://node" : node.url) + path);
    const lines = [`GET ${target.pathname} HTTP/1.1`, `Host: ${target.host}`, "Connection: Upgrade"];
    lines.push("Upgrade: websocket", "Sec-WebSocket-Version: 13", `Sec-WebSocket-Key: ${key}`);
    if (node.token) lines.push(`Authorization: Bearer ${node.token}`);
    if (node.namespace) lines.push(`Meshnode-Namespace: ${node.namespace}`);
    const { promise, resolve, reject } = Promise.withResolvers<Socket>();
    const stream = connect(node, target);
    const details: { status?: number; is_silent?: boolean } = {};
    const fail = (problem: string, hint?: string, code = "connection_failed") => {
      reject(new MeshError(code, `the node at ${node.url} ${problem}`, { hint, details }));
      stream.destroy();
    };
    let bytes = buffers().from("");
    const readHead = (data: Buffer) => {
      bytes = buffers().concat([bytes, data]);
      const end = bytes.toString("latin1").indexOf("\r\n\r\n");
      if (end < 0 && bytes.length < HEAD_BYTES_MAX) return;
      stream.off("data", readHead);
      const head = bytes.subarray(0, end).toString();
      const status = /^HTTP\S+ (\d+)/.exec(head)?.[1] ?? "no HTTP";
      if (status === "101" && head.includes(accepted)) return resolve(new Socket(stream, bytes.subarray(end + 4)));
      details.status = Number(status);
      if (status === "400") return fail("answered 400 to a worker", UPGRADE_HINT);
      if (status !== "401" && status !== "403") return fail(`answered ${status} to a worker`);
      const reason = status === "401" ? "it is missing, unknown, revoked or expired" : "its role does not allow this";
      const role = path.endsWith("/check") ? "observer or admin" : "worker";
      fail(`refused the token: ${reason}`, `set MESHNODE_API_KEY to a key with the role ${role}`, "connection_denied");
    };
    stream.on("data", readHead).on("close", () => fail("has closed the connection"));
    stream.on("error", ({ message, code }) => fail(`is unreachable: ${message || code}`, connectionHint(message)));
    stream.write(`${lines.join("\r\n")}\r\n\r\n`);
    const giveUp = () => {
      details.is_silent = true;
      fail(`has not answered within ${HANDSHAKE_MS / 1000} s`);
    };
    if (isBackground) stream.unref();
    return promise.finally(afterSilence(HANDSHAKE_MS, giveUp, realTimers(isBackground)));
  }

  private constructor(stream: Stream, rest: Buffer) {
    this.#stream = stream.setNoDelay().setKeepAlive(true, 10_000);
    this.#unread = [rest];
    this.closed = new Promise((resolve) => stream.on("close", () => resolve()));
    const makeRoom = () => {
      this.#room?.resolve();
      this.#room = undefined;
    };
    stream.on("data", (data) => this.#read(data));
    stream.on("drain", makeRoom).on("close", makeRoom);
    stream.on("end", () => stream.destroy());
  }

  send(text: string): void {
    this.#write(TEXT, text);
  }

  /** A promise to wait for if too much is unsent. */
  backlog(): Promise<void> | undefined {
    if (this.#stream.writableLength > BACKLOG_BYTES_MAX) this.#room ??= Promise.withResolvers();
    return this.#room?.promise;
  }

  /** Gives what is unsent a second to leave. */
  close(): Promise<void> {
    this.#write(CLOSE, Uint8Array.of(0x03, 0xe8));
    this.#stream.end();
    const timer = setTimeout(() => this.#stream.destroy(), 1000);
    return this.closed.then(() => clearTimeout(timer));
  }

  #write(opcode: number, payload: string | Uint8Array): void {
    const size = typeof payload === "string" ? buffers().byteLength(payload) : payload.length;
    const start = size < 126 ? 6 : size < 65_536 ? 8 : 14;
    const frame = buffers()
      .allocUnsafe(start + size)
      .fill(0, 0, start);
    frame[0] = 0x80 | opcode;
    frame[1] = 0x80 | (start === 6 ? size : start === 8 ? 126 : 127);
    if (start > 6) frame.writeUIntBE(size, start === 8 ? 2 : 6, start === 8 ? 2 : 4);
    frame.writeUIntBE(hashing().randomInt(2 ** 32), start - 4, 4);
    if (typeof payload === "string") frame.write(payload, start);
    else frame.set(payload, start);
    for (let index = 0; index < size; index++) {
      frame[start + index] = (frame[start + index] as number) ^ (frame[start - 4 + (index & 3)] as number);
    }
    this.#stream.write(frame);
  }

  #read(data: Buffer): void {
    this.heard++;
    this.#unread.push(data);
    this.#missing -= data.length;
    if (this.#missing > 0) return;
    let bytes = this.#unread.length === 1 ? data : buffers().concat(this.#unread);
    while (bytes.length >= 2) {
      const [first, short] = [bytes[0] as number, (bytes[1] as number) & 0x7f];
      const start = short < 126 ? 2 : short === 126 ? 4 : 10;
      if (bytes.length < start) break;
      const size = short < 126 ? short : short === 126 ? bytes.readUIntBE(2, 2) : bytes.readUIntBE(4, 6);
      const opcode = first & 0x0f;
      if (size > MESSAGE_BYTES_MAX || opcode === CLOSE) return void this.#stream.destroy();
      this.#missing = start + size - bytes.length;
      if (this.#missing > 0) break;
      const payload = bytes.subarray(start, start + size);
      bytes = bytes.subarray(start + size);
      if (opcode === PING) this.#write(PONG, payload);
      if (opcode > TEXT) continue;
      this.#fragments.push(payload);
      if (!(first & 0x80)) continue;
      const parts = this.#fragments.splice(0);
      this.onMessage((parts.length === 1 ? payload : buffers().concat(parts)).toString());
    }
    this.#unread = bytes.length > 0 ? [bytes] : [];
  }
}
