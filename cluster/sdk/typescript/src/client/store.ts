// What the key-value store and the subjects have in common.

import { encode } from "../values.ts";
import { Deadline, type WaitOptions } from "./deadline.ts";
import { recorded } from "./keys.ts";
import type { Request, Transport } from "./transport.ts";

/** An entry or a message as the node sends it. A value of more than 8 KiB is not in its entry. */
export interface Row {
  text?: string;
  base64?: string;
}

const OPENING_MS = 5000;

/** Orders a client's writes after its watches and subscriptions, so that these see them. */
export class Store {
  readonly transport: Transport;
  /** The streams that the node has not confirmed yet. */
  readonly #opening = new Set<Promise<void>>();

  constructor(transport: Transport) {
    this.transport = transport;
  }

  /** Events until the caller stops reading. The stream begins anew after a lost connection. */
  async *listen<T>(path: string, signal: AbortSignal | undefined): AsyncGenerator<T & { name: string }> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#opening.add(promise);
    promise.then(() => this.#opening.delete(promise));
    try {
      for await (const event of this.transport.events({ path }, new Deadline(path, { signal }, Infinity))) {
        if ((event.name as string) === "ready") resolve();
        yield event as unknown as T & { name: string };
      }
    } finally {
      resolve();
    }
  }

  /** Returns the text of the answer. */
  async write(name: string, what: string, request: Request, options: WaitOptions): Promise<string> {
    const deadline = new Deadline(what, options);
    return await recorded(name, request, () => this.#write(request, deadline));
  }

  async #write(request: Request, deadline: Deadline): Promise<string> {
    if (this.#opening.size > 0) {
      const { promise, resolve } = Promise.withResolvers<void>();
      await deadline.watch(Promise.race([Promise.all(this.#opening), promise]), OPENING_MS, () => resolve());
    }
    return await this.transport.request(request, deadline, (response) => response.text());
  }
}

/** Bytes and text stay as they are, and anything else becomes JSON. */
export function bytesOf(value: unknown, what: string): Uint8Array {
  if (value instanceof Uint8Array) return new Uint8Array(value);
  const json = encode(value, what);
  return new TextEncoder().encode(typeof value === "string" ? value : json);
}

export const textOf = (bytes: Uint8Array): string =>
  new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);

export const hasWildcard = (name: string): boolean => name.split(".").some((part) => part === "*" || part === ">");
