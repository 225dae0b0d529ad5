// Requests and server-sent events to a list of nodes, with failover.

import { fromActor, fromWire, MeshError, sdkError, type WireError } from "../errors.ts";
import { connectionHint, findNodes, NO_NODE_HINT, type NodeAddress, type NodeOptions } from "../nodes.ts";
import { decode } from "../values.ts";
import { Attempt, type Outgoing, type Reply, Unanswered } from "./attempt.ts";
import { Carrier } from "./carrier.ts";
import type { Deadline } from "./deadline.ts";
import { isStream } from "./fetch.ts";
import { recorded } from "./keys.ts";
import { EventParser, type ServerEvent } from "./server-events.ts";
import { Slots } from "./slots.ts";
import { isPassingTokenFailure, type RenewedToken } from "./token.ts";
import type { RunEvent } from "./types.ts";

export interface Request {
  method?: "POST" | "PUT" | "PATCH" | "DELETE";
  /** Already percent-encoded. */
  path: string;
  /** JSON, or bytes. A stream can be read only once, so its request is never sent again. */
  body?: string | Uint8Array | AsyncIterable<Uint8Array>;
  headers?: Record<string, string>;
  /** Gives further headers for each attempt, once it has room. */
  lateHeaders?: () => Record<string, string>;
  /** The path of the actor that gets the message. */
  actor?: string;
  /** It is sent again only if it cannot have taken effect. */
  once?: boolean;
  /** The node answers only when a run or a turn has ended. */
  waits?: boolean;
  /** It is for a file, or for a header that only HTTP has. */
  needsHttp?: boolean;
  /** It follows an actor for as long as its caller reads. The node may end it with an event `error`. */
  isListener?: boolean;
  /** Whether a stream that keeps ending without an event has none left. */
  isExhausted?: () => Promise<boolean>;
  /** Gets the headers of a successful response. */
  onHeaders?: (headers: Reply["headers"]) => void;
  /** Is called if the request fails because a node has not accepted it, for another reason than a timeout. */
  onRefusal?: (() => void) | undefined;
  /** Is called if the request was accepted, and an actor has refused it or its turn or its run has failed. */
  onFailure?: ((isContinued?: boolean) => void) | undefined;
  /** Is called with the error's message if the key belongs to an accepted request that has no outcome to repeat. */
  onConflict?: (message: string) => void;
}

/** Over HTTP, a node sends a comment after 15 s of silence. */
const STREAM_SILENCE_MS = 45_000;
const ANSWER_MS = 10_000;
const LOOKUP_MS = 20;
const NOT_CONNECTED =
  /ECONNREFUSED|ENOENT|ENOTFOUND|EAI_AGAIN|E(HOST|NET)UNREACH|CONNECT_TIMEOUT|Connection ?refused|certificate|before secure TLS/i;
/** The codes with which a node ends a stream that another request may resume. */
const PASSING_CODES = ["unavailable", "overloaded", "deadline_exceeded", "internal", "unauthenticated"];
const RESUME_MS = 250;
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
  readonly slots = new Slots();
  /** Whether its latest request had a browser's token. */
  isEndUser = false;
  readonly #carrier: Carrier;
  readonly #options: NodeOptions;
  readonly #token: RenewedToken | undefined;
  /** The preferred node first. */
  #nodes: NodeAddress[];
  #lookedUpAt = -Infinity;
  /** The URLs that have had a token. A data directory gives none while its node restarts. */
  readonly #hadToken = new Set<string>();

  constructor(options: NodeOptions, token?: RenewedToken) {
    this.#options = options;
    this.#token = token;
    this.#carrier = new Carrier(token && (() => token.renew()));
    this.#nodes = findNodes(options);
  }

  json<T>(request: Request, deadline: Deadline): Promise<T> {
    return this.request(request, deadline, async (reply) => {
      if (reply.value !== undefined) return reply.value as T;
      const text = await reply.text();
      try {
        return decode(text) as T;
      } catch {
        const message = `${this.#nodes[0]?.url} did not answer with JSON: ${text.slice(0, 200)}`;
        throw sdkError("mesh_error", message, { hint: "check that this is the URL of a node" });
      }
    });
  }

  /** Like `request`, for a file. */
  download<T>(path: string, deadline: Deadline, read: (response: Response) => Promise<T>): Promise<T> {
    return this.request({ path, waits: true, needsHttp: true }, deadline, (reply) => read(reply as Response));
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
  async request<T>(request: Request, deadline: Deadline, read: (reply: Reply) => Promise<T>): Promise<T> {
    for (let failures = 1; ; failures++) {
      const [node, attempt] = [this.#preferred(), new Attempt()];
      // A frozen node keeps its connections open. The limit grows, so that a slow answer arrives in the end.
      const limit = request.once ? Infinity : (request.waits ? STREAM_SILENCE_MS : ANSWER_MS) * failures;
      try {
        const response = await this.#send(node, request, deadline, attempt, limit);
        if (response.value !== undefined) return await read(response);
        return await deadline.watch(read(response), attempt.limit(limit), attempt.abort);
      } catch (error) {
        const setback = setbackOf(error, node, attempt);
        await this.#recover(node, setback, failures, deadline, request.once);
        if (isStream(request.body)) throw setback.error;
      } finally {
        // The node may have refused an upload that is still being sent.
        if (isStream(request.body)) attempt.abort();
        attempt.leave();
      }
    }
  }

  /**
   * Events until the caller stops reading. A stream that ends or breaks is resumed after its last event. `resumed`
   * gives the path for that if `request` starts a run.
   */
  events(request: Request, deadline: Deadline, after?: string, resumed?: () => string): AsyncGenerator<RunEvent> {
    const flat = ({ name, id, data }: ServerEvent) => ({ ...(data as object), name, id }) as RunEvent;
    return this.#stream(request, deadline, flat, after, resumed);
  }

  /** Like `events`, for an actor. */
  listen(path: string, deadline: Deadline, after?: string): AsyncGenerator<ServerEvent> {
    return this.#stream({ path, isListener: true }, deadline, (event) => event, after);
  }

  async *#stream<T>(
    request: Request,
    deadline: Deadline,
    shape: (event: ServerEvent) => T,
    after?: string,
    resumed?: () => string,
  ): AsyncGenerator<T> {
    for (let failures = 1; ; failures++) {
      const [node, attempt] = [this.#preferred(), new Attempt()];
      const next: Request = after && resumed ? { path: resumed() } : request;
      const headers = { ...next.headers, Accept: "text/event-stream", ...(after && { "Last-Event-ID": after }) };
      try {
        const response = await this.#send(
          node,
          { ...next, headers, waits: true },
          deadline,
          attempt,
          STREAM_SILENCE_MS,
        );
        if (!response.body || !response.headers.get("Content-Type")?.startsWith("text/event-stream")) {
          throw sdkError("mesh_error", `${node?.url} did not answer with events`, { hint: "check the URL" });
        }
        const [reader, parser] = [response.body.getReader(), new EventParser()];
        while (true) {
          const { value } = await deadline.watch(reader.read(), attempt.limit(STREAM_SILENCE_MS), attempt.abort);
          if (!value && failures > 2 && (await request.isExhausted?.())) return;
          if (!value) throw new Error("the event stream ended early");
          for (const event of parser.feed(value)) {
            if (request.isListener && event.name === "error") await endListener(event.data as WireError, deadline);
            [after, failures, deadline.cause, deadline.wasRefused] = [event.id ?? after, 1, undefined, false];
            deadline.check();
            yield shape(event);
          }
        }
      } catch (error) {
        await this.#recover(node, setbackOf(error, node, attempt), failures, deadline);
      } finally {
        attempt.abort();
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
    attempt: Attempt,
    limitMs: number,
    isRenewed = false,
  ): Promise<Reply> {
    deadline.check();
    if (!node) {
      const error = sdkError("connection_failed", "no node is running here", { hint: NO_NODE_HINT });
      throw new Setback(error, "unreachable", true);
    }
    const renewed = this.#token?.current();
    const address = renewed ? { ...node, token: await this.#awaitToken(renewed, request, deadline) } : node;
    this.isEndUser = address.token?.startsWith("mnb_") === true;
    const outgoing = outgoingOf(request);
    const headUnits = Object.values(request.headers ?? {}).join("").length + request.path.length;
    const response =
      (!request.needsHttp && (await this.#carrier.overSocket(address, outgoing, headUnits, deadline, attempt))) ||
      (await this.#carrier.overHttp(address, outgoing, limitMs, deadline, attempt));
    const { status } = response;
    if (status >= 200 && status < 300) {
      request.onHeaders?.(response.headers);
      return response;
    }
    const problem = problemIn(
      await deadline.watch(response.text(), attempt.limit(ANSWER_MS), attempt.abort),
      node.url,
      status,
    );
    attempt.leave();
    if (status === 401 && renewed) {
      this.#token?.discard(renewed);
      if (!isRenewed && !isStream(request.body)) return this.#send(node, request, deadline, attempt, limitMs, true);
    }
    if (status === 401 && !address.token && this.#hadToken.has(node.url)) {
      throw new Setback(fromWire(problem), "busy", true);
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

  /** A listener outlasts a backend that is down. Only a `MeshError` of the function `token` itself ends it. */
  #awaitToken(token: Promise<string>, { isListener }: Request, deadline: Deadline): Promise<string> {
    if (!isListener) return deadline.within(token);
    const failed = (error: MeshError) => {
      if (!isPassingTokenFailure(error)) throw error;
      // A function that has never worked may be wrong, so the listener reports its error after a few tries.
      throw this.#carrier.hasConnected ? new Setback(error, "busy", true) : new Setback(error, "unreachable", false);
    };
    return deadline.within(token.catch(failed));
  }

  /** Moves on to the next node and waits before the next request, or throws if there must be none. */
  async #recover(node: NodeAddress | undefined, setback: Setback, failures: number, deadline: Deadline, once = false) {
    const { error, kind, wasRefused } = setback;
    deadline.wasRefused = wasRefused && deadline.wasRefused !== false;
    if (node === this.#nodes[0] && !deadline.isAborted) {
      for (const { url, token } of this.#nodes) if (token) this.#hadToken.add(url);
      // A local node may have started meanwhile. All requests of a broken connection get here at once.
      const isStale = performance.now() - this.#lookedUpAt > LOOKUP_MS;
      const nodes = isStale ? findNodes(this.#options) : this.#nodes;
      if (isStale) this.#lookedUpAt = performance.now();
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
    if (kind === "unreachable" && rounds > (deadline.wasRefused ? 0 : 3) && !this.#carrier.hasConnected) throw error;
    if (kind !== "silent" && rounds > 0)
      await deadline.sleep(Math.min(50 * 2 ** rounds, 2000) * (0.5 + Math.random() / 2));
  }
}

async function endListener(problem: WireError, deadline: Deadline): Promise<never> {
  if (!PASSING_CODES.includes(problem.code)) throw fromWire(problem);
  await deadline.sleep(RESUME_MS * (0.5 + Math.random()));
  throw new Setback(fromWire(problem), "busy", true);
}

function outgoingOf({ method, path, body, headers, lateHeaders, actor, waits, once }: Request): Outgoing {
  const type = body !== undefined && `application/${typeof body === "string" ? "json" : "octet-stream"}`;
  return {
    method: method ?? "GET",
    path,
    body,
    headers: () => ({ ...headers, ...lateHeaders?.(), ...(type && { "Content-Type": type }) }),
    actor,
    waits: waits === true && !actor,
    once: once === true,
  };
}

/** Rethrows an error that another request would not cure. */
function setbackOf(error: unknown, node: NodeAddress | undefined, attempt: Attempt): Setback {
  if (error instanceof Setback) return error;
  if (error instanceof MeshError) throw error;
  const inner = ((error as Error | undefined)?.cause ?? error ?? {}) as { code?: string; message?: string };
  const reason = inner.message || inner.code;
  const hint = typeof process === "undefined" ? BROWSER_HINT : connectionHint(`${reason}`);
  const failed = sdkError("connection_failed", `cannot reach the node at ${node?.url}: ${reason}`, { hint });
  if (error instanceof Unanswered)
    return new Setback(failed, error.isSilence ? "silent" : "unreachable", !error.wasSent);
  const kind = attempt.isAborted ? "silent" : "unreachable";
  return new Setback(failed, kind, NOT_CONNECTED.test(`${inner.code} ${reason}`));
}

function problemIn(
  text: string,
  url: string,
  status: number,
): { code: string; message: string; hint?: string; accepted?: string } {
  try {
    const { error } = JSON.parse(text);
    if (typeof error.code === "string") return error;
  } catch {
    // A proxy has answered, or another kind of server.
  }
  const problem = { code: "mesh_error", message: `${url} answered ${status}: ${text.slice(0, 200)}` };
  if (status !== 413) return problem;
  return { ...problem, hint: "a proxy limits the size of a request; in nginx, raise client_max_body_size" };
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
