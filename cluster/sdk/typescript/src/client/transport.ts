// HTTP and server-sent events to a list of nodes, with failover.

import { fromActor, fromWire, MeshError, sdkError } from "../errors.ts";
import { connectionHint, findNodes, NO_NODE_HINT, type NodeAddress, type NodeOptions } from "../nodes.ts";
import { decode } from "../values.ts";
import type { Deadline } from "./deadline.ts";
import { fetchFrom, isStream } from "./fetch.ts";
import { recorded } from "./keys.ts";
import type { RenewedToken } from "./token.ts";
import type { RunEvent } from "./types.ts";

export interface Request {
  method?: "POST" | "PUT" | "PATCH" | "DELETE";
  /** Already percent-encoded. */
  path: string;
  /** JSON, or bytes. A stream can be read only once, so its request is never sent again. */
  body?: string | Uint8Array | AsyncIterable<Uint8Array>;
  headers?: Record<string, string>;
  /** It is sent again only if it cannot have taken effect. */
  once?: boolean;
  /** The node answers only when a run has ended. */
  waits?: boolean;
  /** Whether a stream that keeps ending without an event has none left. */
  isExhausted?: () => Promise<boolean>;
  /** Gets the headers of a successful response. */
  onHeaders?: (headers: Headers) => void;
  /** Is called if the request fails because a node has not accepted it, for another reason than a timeout. */
  onRefusal?: (() => void) | undefined;
  /** Is called if the request was accepted, and an actor has refused it or its turn or its run has failed. */
  onFailure?: ((isContinued?: boolean) => void) | undefined;
  /** Is called with the error's message if the key belongs to an accepted request that has no outcome to repeat. */
  onConflict?: (message: string) => void;
}

/** A node sends a comment after 15 s of silence. */
const STREAM_SILENCE_MS = 45_000;
const ANSWER_MS = 10_000;
const UPLOAD_BYTES_PER_MS = 20;
const NOT_CONNECTED =
  /ECONNREFUSED|ENOENT|ENOTFOUND|EAI_AGAIN|E(HOST|NET)UNREACH|CONNECT_TIMEOUT|Connection ?refused|certificate|before secure TLS/i;
const BROWSER_HINT = "check the URL, and that the node was started with --cors-origin and this page's origin";

/** A failure after which another node, or a later request, may succeed. */
class Setback extends Error {
  readonly error: MeshError;
  readonly kind: "busy" | "unreachable" | "silent";
  /** The request has certainly had no effect. */
  readonly wasRefused: boolean;

  constructor(error: MeshError, kind: Setback["kind"], wasRefused: boolean) {
    super();
    this.error = error;
    this.kind = kind;
    this.wasRefused = wasRefused;
  }
}

/** Stays with a node until it fails. */
export class Transport {
  readonly #options: NodeOptions;
  readonly #token: RenewedToken | undefined;
  /** The preferred node first. */
  #nodes: NodeAddress[];
  #hasConnected = false;

  constructor(options: NodeOptions, token?: RenewedToken) {
    this.#options = options;
    this.#token = token;
    this.#nodes = findNodes(options);
  }

  async json<T>(request: Request, deadline: Deadline): Promise<T> {
    const text = await this.request(request, deadline, (response) => response.text());
    try {
      return decode(text) as T;
    } catch {
      const message = `${this.#nodes[0]?.url} did not answer with JSON: ${text.slice(0, 200)}`;
      throw sdkError("mesh_error", message, { hint: "check that this is the URL of a node" });
    }
  }

  /** Like `json`, for a request that changes something. No replay of a run sends it again. */
  change<T>(name: string, request: Request, deadline: Deadline): Promise<T> {
    return recorded(name, request, () => this.json<T>(request, deadline));
  }

  /** Like `change`, for a response without content. */
  async remove(name: string, request: Request, deadline: Deadline): Promise<void> {
    await recorded(name, request, () => this.request(request, deadline, (response) => response.text()));
  }

  /** What `read` makes of a successful response. */
  async request<T>(request: Request, deadline: Deadline, read: (response: Response) => Promise<T>): Promise<T> {
    for (let failures = 1; ; failures++) {
      const [node, connection] = [this.#preferred(), new AbortController()];
      // A frozen node keeps its connections open. The limit grows, so that a slow answer arrives in the end.
      const limit = request.once ? Infinity : (request.waits ? STREAM_SILENCE_MS : ANSWER_MS) * failures;
      try {
        const response = await this.#send(node, request, deadline, connection, limit);
        return await deadline.watch(read(response), limit, () => connection.abort());
      } catch (error) {
        const setback = setbackOf(error, node, connection);
        await this.#recover(node, setback, failures, deadline, request.once);
        if (isStream(request.body)) throw setback.error;
      } finally {
        // The node may have refused an upload that is still being sent.
        if (isStream(request.body)) connection.abort();
      }
    }
  }

  /**
   * Events until the caller stops reading. A stream that ends or breaks is resumed after its last event. `resumed`
   * gives the path for that if `request` starts a run.
   */
  async *events(
    request: Request,
    deadline: Deadline,
    after?: string,
    resumed?: () => string,
  ): AsyncGenerator<RunEvent> {
    for (let failures = 1; ; failures++) {
      const [node, connection] = [this.#preferred(), new AbortController()];
      const next: Request = after && resumed ? { path: resumed() } : request;
      const headers = { ...next.headers, Accept: "text/event-stream", ...(after && { "Last-Event-ID": after }) };
      try {
        const response = await this.#send(node, { ...next, headers }, deadline, connection, STREAM_SILENCE_MS);
        if (!response.body || !response.headers.get("Content-Type")?.startsWith("text/event-stream")) {
          throw sdkError("mesh_error", `${node?.url} did not answer with events`, { hint: "check the URL" });
        }
        const [reader, parser] = [response.body.getReader(), new EventParser()];
        while (true) {
          const { value } = await deadline.watch(reader.read(), STREAM_SILENCE_MS, () => connection.abort());
          if (!value && failures > 2 && (await request.isExhausted?.())) return;
          if (!value) throw new Error("the event stream ended early");
          for (const event of parser.feed(value)) {
            [after, failures, deadline.cause, deadline.wasRefused] = [event.id ?? after, 1, undefined, false];
            deadline.check();
            yield event;
          }
        }
      } catch (error) {
        await this.#recover(node, setbackOf(error, node, connection), failures, deadline);
      } finally {
        connection.abort();
      }
    }
  }

  #preferred(): NodeAddress | undefined {
    if (this.#nodes.length === 0) this.#nodes = findNodes(this.#options);
    return this.#nodes[0];
  }

  async #send(
    node: NodeAddress | undefined,
    request: Request,
    deadline: Deadline,
    connection: AbortController,
    limitMs: number,
    isRenewed = false,
  ): Promise<Response> {
    const { method, path, body, headers: own, onHeaders } = request;
    deadline.check();
    if (!node) {
      const error = sdkError("connection_failed", "no node is running here", { hint: NO_NODE_HINT });
      throw new Setback(error, "unreachable", true);
    }
    const headers = { ...own };
    const renewed = this.#token?.current();
    const token = renewed ? await deadline.within(renewed) : node.token;
    if (token) headers.Authorization = `Bearer ${token}`;
    if (node.namespace) headers["Meshnode-Namespace"] = node.namespace;
    if (body !== undefined)
      headers["Content-Type"] = `application/${typeof body === "string" ? "json" : "octet-stream"}`;
    const interrupt = () => connection.abort();
    const sent = fetchFrom(node, path, { method, body, headers, signal: connection.signal });
    const size = isStream(body) ? Infinity : (body?.length ?? 0);
    const response = await deadline.watch(sent, limitMs + size / UPLOAD_BYTES_PER_MS, interrupt);
    this.#hasConnected = true;
    if (response.ok) {
      onHeaders?.(response.headers);
      return response;
    }
    const { status } = response;
    const problem = problemIn(
      await deadline.watch(response.text(), ANSWER_MS, interrupt),
      `${node.url} answered ${status}`,
    );
    if (status === 401 && renewed) {
      this.#token?.discard(renewed);
      if (!isRenewed && !isStream(body)) return this.#send(node, request, deadline, connection, limitMs, true);
    }
    if ([422, 429, 502].includes(status) && problem.accepted === "yes") request.onFailure?.();
    if (status === 422 && problem.accepted === "yes") throw fromActor(problem);
    if (status === 409 && problem.accepted === "yes") request.onConflict?.(problem.message);
    const isBusy = status === 429 && problem.accepted !== "yes" && problem.code !== "budget_exceeded";
    // A proxy answers 502 for a node that has died.
    const isDown = status === 503 || status === 504 || (status === 502 && !problem.accepted);
    if (!isBusy && !isDown && status !== 408 && problem.accepted === "no") request.onRefusal?.();
    throw isBusy || isDown ? new Setback(fromWire(problem), "busy", problem.accepted === "no") : fromWire(problem);
  }

  /** Moves on to the next node and waits before the next request, or throws if there must be none. */
  async #recover(node: NodeAddress | undefined, setback: Setback, failures: number, deadline: Deadline, once = false) {
    const { error, kind, wasRefused } = setback;
    deadline.wasRefused = wasRefused && deadline.wasRefused !== false;
    if (node === this.#nodes[0] && !deadline.isAborted) {
      // The list is looked up again, since a local node may have started meanwhile.
      const nodes = findNodes(this.#options);
      const after = nodes.findIndex(({ url }) => url === node?.url) + 1;
      this.#nodes = [...nodes.slice(after), ...nodes.slice(0, after)];
    }
    // A refusal says more than that another node is down.
    if (kind === "busy" || (kind === "unreachable" && (deadline.cause?.code ?? error.code) === error.code)) {
      deadline.cause = error;
    }
    deadline.check();
    const rounds = Math.floor(failures / Math.max(this.#nodes.length, 1));
    if (once && (rounds > 0 || !wasRefused)) throw error;
    // A mesh that was never reached is more likely misconfigured than restarting. It gets a few more tries if
    // the request may have arrived.
    if (kind === "unreachable" && rounds > (deadline.wasRefused ? 0 : 3) && !this.#hasConnected) throw error;
    if (kind !== "silent" && rounds > 0)
      await deadline.sleep(Math.min(50 * 2 ** rounds, 2000) * (0.5 + Math.random() / 2));
  }
}

/** Rethrows an error that another request would not cure. */
function setbackOf(error: unknown, node: NodeAddress | undefined, connection: AbortController): Setback {
  if (error instanceof Setback) return error;
  if (error instanceof MeshError) throw error;
  const inner = ((error as Error | undefined)?.cause ?? error ?? {}) as { code?: string; message?: string };
  const reason = inner.message || inner.code;
  const hint = typeof process === "undefined" ? BROWSER_HINT : connectionHint(`${reason}`);
  const failed = sdkError("connection_failed", `cannot reach the node at ${node?.url}: ${reason}`, { hint });
  const kind = connection.signal.aborted ? "silent" : "unreachable";
  return new Setback(failed, kind, NOT_CONNECTED.test(`${inner.code} ${reason}`));
}

function problemIn(text: string, summary: string): { code: string; message: string; accepted?: string } {
  try {
    const { error } = JSON.parse(text);
    if (typeof error.code === "string") return error;
  } catch {
    // A proxy has answered, or another kind of server.
  }
  return { code: "mesh_error", message: `${summary}: ${text.slice(0, 200)}` };
}

/** Reads a node's server-sent events from pieces that may end anywhere, also within a character. */
class EventParser {
  readonly #decoder = new TextDecoder();
  #line = "";
  #fields: Record<string, string> = {};

  *feed(bytes: Uint8Array): Generator<RunEvent> {
    const lines = this.#decoder.decode(bytes, { stream: true }).split("\n");
    lines[0] = this.#line + lines[0];
    this.#line = lines.pop() ?? "";
    for (const line of lines) {
      const colon = line.indexOf(":");
      if (colon > 0) this.#fields[line.slice(0, colon)] = line.slice(colon + 1).trim();
      if (colon >= 0) continue;
      const { event, id, data } = this.#fields;
      this.#fields = {};
      if (data) yield { ...(decode(data) as object), name: event, id } as RunEvent;
    }
  }
}

/** Text as one segment of a path. `URL` would resolve the dots, and the request would go to another route. */
export function segment(text: string, what: string): string {
  if (typeof text !== "string" || /^\.{0,2}$/.test(text)) throw new TypeError(`${what} cannot be '${text}'`);
  return encodeURIComponent(text);
}

/** Adds the parameters that have a value. */
export function withQuery(path: string, query: Record<string, string | undefined>): string {
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : `${name}=${encodeURIComponent(value)}`,
  );
  return pairs.length > 0 ? `${path}?${pairs.join("&")}` : path;
}
