// A WebSocket client. Node's own cannot use a Unix socket or a CA file, and hides pings and the status of a refusal.

import { Buffer } from "node:buffer";
import { hash, randomInt } from "node:crypto";
import * as http from "node:http";
import * as https from "node:https";
import { MeshError } from "../errors.ts";
import { NO_NODE_HINT, type NodeAddress } from "../nodes.ts";

const [TEXT, CLOSE, PING, PONG] = [1, 8, 9, 10];
const MESSAGE_BYTES_MAX = 64 << 20;
const BACKLOG_BYTES_MAX = 1 << 20;

/** `url` may also be `unix:PATH`. */
export interface Address extends NodeAddress {
  /** The only certificates to trust. */
  ca?: string | undefined;
}

function get(node: Address, path: string, headers: Record<string, string>, timeout: number): http.ClientRequest {
  const socketPath = node.url.startsWith("unix:") ? node.url.slice("unix:".length) : undefined;
  if (node.token) headers.authorization = `Bearer ${node.token}`;
  const url = (socketPath ? "http://node" : node.url) + path;
  const options = { headers, socketPath, timeout, ca: node.ca, agent: false };
  const request = (url.startsWith("https:") ? https : http).request(url, options);
  request.on("timeout", () => request.destroy(new Error(`no answer within ${timeout / 1000} s`))).end();
  return request;
}

/** The status of a GET, or undefined without an answer. */
export function probe(node: Address, path: string): Promise<number | undefined> {
  return new Promise((resolve) => {
    const request = get(node, path, {}, 2000).on("error", () => resolve(undefined));
    request.on("response", (answer) => {
      resolve(answer.statusCode);
      answer.destroy();
    });
  });
}

export class Socket {
  onMessage: (text: string) => void = () => {};
  /** Counts arrivals, pings included. */
  heard = 0;
  readonly closed: Promise<void>;
  readonly #stream: http.Socket;
  #unread: Buffer[];
  /** How many more bytes the next frame needs. */
  #missing = 0;
  #fragments: Buffer[] = [];
  #room: PromiseWithResolvers<void> | undefined;

  /** Rejects with `connection_denied` or `connection_failed`. */
  static open(node: Address, path: string): Promise<Socket> {
    const key = Buffer.from(crypto.getRandomValues(new Uint8Array(16))).toString("base64");
    const accepted = hash("sha1", `${key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`, "base64");
    const headers = { connection: "Upgrade", upgrade: "websocket", "sec-websocket-version": "13" };
    return new Promise((resolve, reject) => {
      const fail = (code: string, problem: string, hint?: string) =>
        reject(new MeshError(code, `the node at ${node.url} ${problem}`, { hint }));
      const request = get(node, path, { ...headers, "sec-websocket-key": key }, 10_000);
      request.on("error", (error) => {
        fail("connection_failed", `is unreachable: ${error.message || error.code}`, NO_NODE_HINT);
      });
      request.on("upgrade", (answer, stream, rest) => {
        if (answer.headers["sec-websocket-accept"] === accepted) return resolve(new Socket(stream, rest));
        stream.destroy();
        fail("connection_failed", "does not speak WebSocket");
      });
      request.on("response", (answer) => {
        const status = answer.statusCode;
        answer.destroy();
        if (status !== 401 && status !== 403) return fail("connection_failed", `answered ${status} to a worker`);
        const reason = status === 401 ? "it is missing, unknown, revoked or expired" : "its role does not allow this";
        const role = path.endsWith("/check") ? "observer or admin" : "worker";
        fail(
          "connection_denied",
          `refused the token: ${reason}`,
          `set MESHNODE_API_KEY to a key with the role ${role}`,
        );
      });
    });
  }

  private constructor(stream: http.Socket, rest: Buffer) {
    this.#stream = stream.setNoDelay().setTimeout(0).setKeepAlive(true, 10_000);
    this.#unread = [rest];
    this.closed = new Promise((resolve) => stream.on("close", () => resolve()));
    const makeRoom = () => {
      this.#room?.resolve();
      this.#room = undefined;
    };
    stream.on("data", (data) => this.#read(data));
    stream.on("drain", makeRoom).on("close", makeRoom);
    stream.on("error", () => stream.destroy()).on("end", () => stream.destroy());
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
    const size = typeof payload === "string" ? Buffer.byteLength(payload) : payload.length;
    const start = size < 126 ? 6 : size < 65_536 ? 8 : 14;
    const frame = Buffer.allocUnsafe(start + size).fill(0, 0, start);
    frame[0] = 0x80 | opcode;
    frame[1] = 0x80 | (start === 6 ? size : start === 8 ? 126 : 127);
    if (start > 6) frame.writeUIntBE(size, start === 8 ? 2 : 6, start === 8 ? 2 : 4);
    frame.writeUIntBE(randomInt(2 ** 32), start - 4, 4);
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
    let bytes = this.#unread.length === 1 ? data : Buffer.concat(this.#unread);
    while (bytes.length >= 2) {
      const [first, short] = [bytes[0] as number, (bytes[1] as number) & 0x7f];
      const start = short < 126 ? 2 : short === 126 ? 4 : 10;
      if (bytes.length < start) break;
      const size = short < 126 ? short : short === 126 ? bytes.readUIntBE(2, 2) : bytes.readUIntBE(4, 6);
      const opcode = first & 0x0f;
      if (size > MESSAGE_BYTES_MAX || opcode === CLOSE) return void this.close();
      this.#missing = start + size - bytes.length;
      if (this.#missing > 0) break;
      const payload = bytes.subarray(start, start + size);
      bytes = bytes.subarray(start + size);
      if (opcode === PING) this.#write(PONG, payload);
      if (opcode > TEXT) continue;
      this.#fragments.push(payload);
      if (!(first & 0x80)) continue;
      const parts = this.#fragments.splice(0);
      this.onMessage((parts.length === 1 ? payload : Buffer.concat(parts)).toString());
    }
    this.#unread = bytes.length > 0 ? [bytes] : [];
  }
}
