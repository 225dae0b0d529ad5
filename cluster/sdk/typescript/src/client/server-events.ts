// Server-sent events.

import { decode } from "../values.ts";

export interface ServerEvent {
  name: string | undefined;
  id: string | undefined;
  data: unknown;
}

/** Reads a node's server-sent events from pieces that may end anywhere, also within a character. */
export class EventParser {
  readonly #decoder = new TextDecoder();
  #line = "";
  #fields: Record<string, string> = {};

  *feed(bytes: Uint8Array): Generator<ServerEvent> {
    const lines = this.#decoder.decode(bytes, { stream: true }).split("\n");
    lines[0] = this.#line + lines[0];
    this.#line = lines.pop() ?? "";
    for (const line of lines) {
      const colon = line.indexOf(":");
      if (colon > 0) this.#fields[line.slice(0, colon)] = line.slice(colon + 1).trim();
      if (colon >= 0) continue;
      const { event, id, data } = this.#fields;
      this.#fields = {};
      if (data) yield { name: event, id, data: decode(data) };
    }
  }
}
