// Messages on subjects, with the headers of OpenAgentMesh.

import { fromWire, sdkError, type WireError } from "../errors.ts";
import { decode } from "../values.ts";
import { checkOptions, duration } from "../worker/options.ts";
import { contentOf } from "./bytes.ts";
import type { WaitOptions } from "./deadline.ts";
import { idempotencyKey } from "./keys.ts";
import { bytesOf, hasWildcard, type Row, type Store, textOf } from "./store.ts";
import { segment } from "./transport.ts";

export interface PublishOptions extends WaitOptions {
  headers?: Record<string, string>;
}

/** It needs one of `subject`, `agent` and `channel`. */
export interface SubscribeOptions {
  /** A subject, or a pattern with `*` and `>`. */
  subject?: string;
  /** The name of a publisher. */
  agent?: string;
  /** All publishers whose names start with this and a dot. */
  channel?: string;
  /** Each message goes to one subscriber of a group. */
  queueGroup?: string;
  /** Is called when messages may have been lost, by a slow loop or a lost connection. Without it, that is only logged. */
  onGap?: () => unknown;
  /** How long to wait for each event. By default there is no limit. */
  timeoutMs?: number;
  signal?: AbortSignal;
}

export async function publish(store: Store, subject: string, payload: unknown, options: PublishOptions): Promise<void> {
  checkOptions(options, "headers signal timeoutMs", "publish");
  const path = `/v1/subjects/${segment(subject, "a subject")}`;
  if (hasWildcard(subject)) throw new TypeError(`cannot publish to '${subject}', which has a wildcard`);
  const what = `the message on ${subject}`;
  const plain = typeof payload === "string" ? "text/plain" : "application/json";
  const own = {
    "X-Mesh-Request-Id": idempotencyKey(undefined),
    "X-Mesh-Content-Type": payload instanceof Uint8Array ? "application/octet-stream" : plain,
  };
  // The value of an HTTP header is ASCII.
  const escaped = (letter: string) => `\\u${letter.charCodeAt(0).toString(16).padStart(4, "0")}`;
  const headers = { "Meshnode-Headers": JSON.stringify({ ...own, ...options.headers }).replace(/[^ -~]/g, escaped) };
  await store.write(
    "publish",
    what,
    { method: "POST", path, body: bytesOf(payload, what), headers, once: true },
    options,
  );
}

export async function* subscribe(store: Store, options: SubscribeOptions): AsyncGenerator<unknown> {
  checkOptions(options, "subject agent channel queueGroup onGap timeoutMs signal", "subscribe");
  const { agent, channel, queueGroup, onGap } = options;
  if (onGap !== undefined && typeof onGap !== "function") throw new TypeError("`onGap` is a function");
  if ([options.subject, agent, channel].filter((each) => each !== undefined).length !== 1) {
    throw new TypeError("subscribe needs one of `subject`, `agent` and `channel`");
  }
  const subject = options.subject ?? (agent === undefined ? `mesh.agent.${channel}.>` : `mesh.agent.${agent}.events`);
  const path = `/v1/subjects/${segment(subject, "a subject")}${queueGroup ? `?group=${encodeURIComponent(queueGroup)}` : ""}`;
  const timeoutMs = options.timeoutMs === Infinity ? undefined : duration(options.timeoutMs, "timeoutMs");
  const silence = new AbortController();
  const expire = () => silence.abort(sdkError("timeout", `no message on ${subject} within ${timeoutMs} ms`));
  const arm = () => timeoutMs && setTimeout(expire, Math.min(timeoutMs, 2 ** 31 - 1));
  const signal = options.signal ? AbortSignal.any([options.signal, silence.signal]) : silence.signal;
  let [timer, previous] = [arm(), ""];
  try {
    for await (const event of store.listen<Row & { headers: Record<string, string> }>(path, signal)) {
      // A node of 0.7.0 sends only `dropped`, and a later one a `gap` behind it. `ready` begins each connection.
      const isGap =
        event.name === "dropped" ||
        (event.name === "gap" ? previous !== "dropped" : event.name === "ready" && !!previous);
      previous = event.name;
      if (isGap && onGap) {
        clearTimeout(timer);
        await onGap();
        timer = arm();
      } else if (isGap) {
        const problem = event.name === "dropped" ? "is too slow, and lost" : "was cut off, and may have lost";
        console.warn(`meshnode: a subscriber of ${subject} ${problem} messages`);
      }
      if (event.name !== "message") continue;
      clearTimeout(timer);
      const payload = contentOf(event) ?? new Uint8Array();
      const value = decoded(payload);
      if (event.headers["X-Mesh-Status"] === "error") {
        const error = value as WireError & { agent?: string };
        throw error?.code ? fromWire(error, { agent: error.agent }) : sdkError("mesh_error", String(value));
      }
      if (payload.length > 0) yield value;
      if (event.headers["X-Mesh-Stream-End"] === "true") return;
      timer = arm();
    }
  } finally {
    clearTimeout(timer);
  }
}

/** JSON data, or else text, or else the bytes. */
function decoded(payload: Uint8Array): unknown {
  let value: unknown = payload;
  try {
    value = textOf(payload);
    return decode(value as string);
  } catch {
    return value;
  }
}
