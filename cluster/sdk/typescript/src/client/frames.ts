// The frames of a client's connection (docs/reference/connection.md).

import { decode } from "../values.ts";
import type { Outgoing, Reply } from "./attempt.ts";
import { base64Of, contentOf } from "./bytes.ts";

export interface Frame {
  id?: number;
  window?: number;
  authorized?: boolean;
  expires_in_ms?: number;
  error?: unknown;
  status?: number;
  headers?: Record<string, string>;
  body?: unknown;
  text?: string;
  base64?: string;
  more?: boolean;
  broken?: boolean;
}

/** `body` is not a stream. */
export function lineOf(id: number, { method, path, body, headers, waits }: Outgoing): string {
  const head = { id, method, path, headers: headers(), waits: waits || undefined };
  if (typeof body === "string" && body && !body.includes("\n")) {
    delete head.headers["Content-Type"]; // A `body` implies it.
    return `${JSON.stringify(head).slice(0, -1)},"body":${body}}`;
  }
  const bytes = typeof body === "string" ? new TextEncoder().encode(body) : (body as Uint8Array | undefined);
  return JSON.stringify({ ...head, base64: bytes && base64Of(bytes) });
}

export const framesIn = (message: string): Frame[] => decode(`[${message.trim().replaceAll("\n", ",")}]`) as Frame[];

/** A response that begins with its first frame. */
export class FrameReply implements Reply {
  readonly status: number;
  readonly value: unknown;
  readonly headers: Pick<Headers, "get">;
  unreadBytes = 0;
  /** Is called when the reader has caught up. */
  onRead: (() => void) | undefined;
  #parts: Uint8Array[] = [];
  #end: Error | true | undefined;
  #change: PromiseWithResolvers<void> | undefined;

  constructor({ status = 0, headers = {}, body }: Frame) {
    this.status = status;
    this.value = body;
    this.headers = { get: (name) => headers[name.toLowerCase()] ?? null };
  }

  get body(): Reply["body"] {
    return { getReader: () => ({ read: async () => ({ value: await this.#read() }) }) };
  }

  add(frame: Frame): void {
    const part = contentOf(frame);
    if (part?.length) this.#parts.push(part);
    this.unreadBytes += part?.length ?? 0;
    if (!frame.more) this.#end = true;
    this.#change?.resolve();
  }

  fail(error: Error): void {
    this.#end ??= error;
    this.#change?.resolve();
  }

  async text(): Promise<string> {
    if (this.value === undefined) return new TextDecoder().decode(await this.arrayBuffer());
    return JSON.stringify(this.value, (_, part) => (typeof part === "bigint" ? Number(part) : part));
  }

  async arrayBuffer(): Promise<ArrayBuffer> {
    const parts = this.value === undefined ? [] : [new TextEncoder().encode(await this.text()) as Uint8Array];
    for (let part = await this.#read(); part; part = await this.#read()) parts.push(part);
    const whole = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
    let offset = 0;
    for (const part of parts) {
      whole.set(part, offset);
      offset += part.length;
    }
    return whole.buffer;
  }

  async #read(): Promise<Uint8Array | undefined> {
    while (this.#parts.length === 0 && !this.#end) {
      this.#change = Promise.withResolvers();
      await this.#change.promise;
    }
    const part = this.#parts.shift();
    if (!part && this.#end instanceof Error) throw this.#end;
    this.unreadBytes -= part?.length ?? 0;
    this.onRead?.();
    return part;
  }
}
