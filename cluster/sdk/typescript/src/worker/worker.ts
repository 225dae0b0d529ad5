// Keeps a set of agents and actors attached to the mesh.

import { hostname } from "node:os";
import { watchEventLoop } from "../actors/blocking.ts";
import { ActorDefinition } from "../actors/definition.ts";
import type { AnyActor } from "../actors/types.ts";
import { fetchFrom } from "../client/fetch.ts";
import { MeshError } from "../errors.ts";
import { findNodes, NO_NODE_HINT, type NodeAddress, type NodeOptions } from "../nodes.ts";
import { untilSilence } from "../silence.ts";
import type { Agent } from "./agent.ts";
import { Connection, type Service, type Tap } from "./connection.ts";
import type { Definition } from "./definition.ts";
import { within } from "./execution.ts";
import type { Fields } from "./frames.ts";
import { defaultLog, markConsole } from "./log.ts";
import { checkOptions, count, duration } from "./options.ts";
import { Socket } from "./socket.ts";
import { sourceDigest } from "./source.ts";

const WELCOME_SECONDS = 30;
const SILENCE_SECONDS = 12;
const PROBE_MS = 2000;
const UNREADY_DRAIN_MS = 30_000;
const CONNECTED = "/readyz?connected=true";

/** What `agent` or `actor` returns. */
export type Served = Agent | AnyActor;

export interface WorkerOptions extends NodeOptions {
  /** How many runs this process executes at once. A run that only waits takes no slot. The default is 64. */
  slots?: number;
  /** How long the steps in progress may take when the worker stops. The default is 30,000. */
  drainTimeoutMs?: number;
  /** Gets the worker's messages. By default they go to standard error. */
  log?: (message: string) => void;
}

/** Like `findNodes`, but the Unix socket of a named data directory comes first. */
export function addressesOf(options: WorkerOptions): NodeAddress[] {
  const { MESHNODE_NODE, MESHNODE_DATA } = process.env;
  const data = options.data ?? (MESHNODE_NODE ? undefined : MESHNODE_DATA);
  const found = findNodes(options);
  return data && options.url === undefined && !options.token ? [{ url: `unix:${data}/api.sock` }, ...found] : found;
}

/** The status of one health check, or undefined if the node gives no response. */
async function probe(node: NodeAddress, path: string): Promise<number | undefined> {
  const ask = async (signal: AbortSignal) => {
    const response = await fetchFrom(node, path, { signal });
    await response.text();
    return response.status;
  };
  return await untilSilence(PROBE_MS, ask).catch(() => undefined);
}

export function serviceOf(agents: Iterable<Served>, options: WorkerOptions): Service {
  checkOptions(options, "url token data caFile namespace slots drainTimeoutMs log", "a worker");
  const definitions = new Map<string, Definition>();
  const actors = new Map<string, ActorDefinition>();
  for (const definition of (Symbol.iterator in Object(agents) ? agents : []) as Iterable<
    Definition | ActorDefinition
  >) {
    if (!definition?.contract) throw new TypeError("a worker serves a list of what `agent` and `actor` return");
    if (definition instanceof ActorDefinition) {
      const known = actors.get(definition.name) ?? definition;
      if (known !== definition)
        throw new TypeError(`two actors have the name '${known.name}'; give one another \`name\``);
      actors.set(definition.name, definition);
      continue;
    }
    const known = definitions.get(definition.name) ?? definition;
    if (known !== definition) throw new TypeError(`two agents have the name '${definition.name}'; rename one of them`);
    definitions.set(definition.name, definition);
  }
  if (definitions.size + actors.size === 0)
    throw new TypeError("a worker needs a list of agents or actors, as in serve([shout])");
  const hello = {
    type: "hello",
    protocol: 1,
    instance: `${hostname()}-${process.pid}-${crypto.randomUUID().slice(0, 8)}`,
    slots: count(options.slots ?? 64, "slots"),
    features: ["order", "diagnostics", "retries", "actor_methods", "kept_answers"],
    agents: [...definitions.values()].map((each) => ({ ...each.contract, source: sourceDigest(each) })),
    actors: [...actors.values()].map((each) => each.contract),
    worker: process.env.MESHNODE_WORKER || undefined,
    replica: process.env.MESHNODE_REPLICA || undefined,
  };
  markConsole();
  return { definitions, actors, hello, log: options.log ?? defaultLog };
}

/**
 * Serves agents and actors from now on, and moves to the next node whenever its connection ends. `serve` does the same for a
 * whole process.
 *
 * @example
 * await using worker = new Worker([shout], { url: "http://localhost:7950", token });
 * await worker.ready;
 */
export class Worker {
  /** Resolves when a node has stored the contracts. The worker waits for a node for as long as that takes. */
  readonly ready: Promise<void>;
  /** Resolves after `close`. Rejects for an error that another attempt cannot fix, such as a refused token. */
  readonly closed: Promise<void>;
  readonly #service: Service;
  readonly #options: WorkerOptions;
  readonly #connections = new Set<Connection>();
  readonly #welcome = Promise.withResolvers<void>();
  readonly #closing = Promise.withResolvers<void>();
  /** The nodes whose upgrade it waits for. It offers them nothing, or they would send it work to drop. */
  readonly #outdated = new Set<string>();
  #isClosing = false;
  #wasWelcomed = false;
  /** The welcomes in a row that have lacked a feature. */
  #unfitWelcomes = 0;

  constructor(agents: Iterable<Served>, options?: WorkerOptions);
  /** @internal */
  constructor(agents: Iterable<Served>, options: WorkerOptions, tap: Tap | undefined);
  constructor(agents: Iterable<Served>, options: WorkerOptions = {}, tap?: Tap) {
    this.#service = { ...serviceOf(agents, options), tap };
    this.#options = options;
    duration(options.drainTimeoutMs, "drainTimeoutMs", 0);
    addressesOf(options);
    const endWatch = this.#service.actors.size > 0 ? watchEventLoop(this.#service.log) : undefined;
    this.closed = this.#run().finally(endWatch);
    const closedEarly = async () => {
      await this.closed;
      throw new MeshError("connection_failed", "the worker was closed before it reached a node");
    };
    this.ready = Promise.race([this.#welcome.promise, closedEarly()]);
    this.ready.catch(() => {});
    // Once `ready` has resolved, nobody may be waiting for the error.
    this.closed.catch((error) => this.#wasWelcomed && this.#service.log(`the worker has stopped: ${error}`));
  }

  /** Takes no more runs, lets the steps in progress end, and disconnects. Open runs continue on other workers. */
  async close(options: Pick<WorkerOptions, "drainTimeoutMs"> = {}): Promise<void> {
    const timeoutMs = duration(options.drainTimeoutMs, "drainTimeoutMs", 0) ?? this.#options.drainTimeoutMs ?? 30_000;
    this.#isClosing = true;
    const drained = [...this.#connections].map((connection) => {
      if (timeoutMs === 0) return connection.leave("was left");
      connection.send({ type: "drain" });
      return connection.drain(timeoutMs, "was left");
    });
    await Promise.all(drained);
    this.#closing.resolve();
    await this.closed.catch(() => {});
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(): Promise<void> {
    const reported = new Set<string>();
    for (let [turn, failures] = [0, 0]; !this.#isClosing; turn++) {
      // A restarted local node may have another port.
      const nodes = addressesOf(this.#options);
      const [node, began] = [nodes[turn % nodes.length], performance.now()];
      const error = node
        ? await this.#attach(node, nodes)
        : new MeshError("connection_failed", "no node runs on this machine", { hint: NO_NODE_HINT });
      if (this.#isClosing) break;
      if (performance.now() - began > 5000) failures = 0;
      if (failures === 0) reported.clear();
      const message = `${error.message}${error.hint ? ` (${error.hint})` : ""}; trying again`;
      if (!reported.has(message)) this.#service.log(message);
      reported.add(message);
      const rounds = Math.floor(++failures / (nodes.length || 1));
      if (rounds > 0) await within(Math.min(50 * 2 ** rounds, 2000) * (0.5 + Math.random() / 2), this.#closing.promise);
    }
    await this.#closing.promise;
  }

  /** Serves through one node, and returns why that ended. */
  async #attach(node: NodeAddress, nodes: NodeAddress[]): Promise<MeshError> {
    let socket: Socket;
    try {
      socket = await Socket.open(node, "/v1/workers/connect");
    } catch (error) {
      // A key may be unknown only to a node that is catching up.
      if (error instanceof MeshError && (error.code !== "connection_denied" || this.#wasWelcomed)) return error;
      throw error;
    }
    if (this.#isClosing) return await socket.close().then(() => new MeshError("canceled"));
    const { type, protocol, instance, slots } = this.#service.hello;
    const empty = { type, protocol, instance, slots, agents: [], actors: [] };
    const hello = this.#outdated.has(node.url) ? empty : this.#service.hello;
    const connection = new Connection(socket, node.url, { ...this.#service, hello });
    this.#connections.add(connection);
    connection.onFrame = (frame) => frame.type === "welcome" && this.#greet(connection, node.url, frame);
    const watch = this.#watch(connection, node, nodes);
    socket.closed.then(() => {
      clearInterval(watch);
      this.#connections.delete(connection);
    });
    return await connection.ending.promise;
  }

  #greet(connection: Connection, url: string, { node, features }: Fields): void {
    const { definitions, actors, log } = this.#service;
    const offered = Array.isArray(features) ? features : [];
    if (!offered.includes("actor_methods")) {
      // A mesh that has just been created lacks the feature for a moment, so the worker connects once more.
      if (++this.#unfitWelcomes > 1) {
        const message = "this SDK needs meshnode 0.7.0 or later";
        connection.ending.reject(new MeshError("unsupported", message, { hint: "upgrade the mesh" }));
      }
      return void connection.leave("is not ready for this SDK");
    }
    this.#unfitWelcomes = 0;
    const unserved = [...actors.values()].find((each) => each.needsTables);
    if (unserved && !offered.includes("actor_tables")) {
      this.#outdated.add(url);
      const need = `the actor ${unserved.path} needs for \`tables\`, \`user\`, \`keptEvents\` or \`browser\``;
      return void connection.leave(`is older than meshnode 0.8.0, which ${need} (upgrade every node of the mesh)`);
    }
    if (this.#outdated.delete(url)) return void connection.leave("has been upgraded");
    this.#wasWelcomed = true;
    log(`serving ${[...definitions.keys(), ...actors.keys()].join(", ")} through the node ${node}`);
    this.#welcome.resolve();
  }

  /** Counts ticks and not time, so that a step which blocks this process is not taken for a silent node. */
  #watch(connection: Connection, node: NodeAddress, nodes: NodeAddress[]) {
    const others = nodes.filter((each) => each !== node);
    let [ticks, silent, heard] = [0, 0, 0];
    return setInterval(async () => {
      silent = connection.socket.heard === heard ? silent + 1 : 0;
      heard = connection.socket.heard;
      if (++ticks === WELCOME_SECONDS && !connection.isWelcomed) void connection.leave("has sent no welcome");
      if (others.length === 0) return;
      if (silent >= SILENCE_SECONDS) void connection.leave("has stopped responding");
      if (ticks % 10 !== 0 || (await probe(node, CONNECTED)) !== 503) return;
      const statuses = await Promise.all(others.map((other) => probe(other, CONNECTED)));
      if (statuses.includes(200)) await this.#leaveUnavailable(connection, node);
    }, 1000);
  }

  async #leaveUnavailable(connection: Connection, node: NodeAddress): Promise<void> {
    // A node that is only cut off passes this check. One that is shutting down fails it.
    const isCutOff = (await probe(node, "/readyz")) === 200;
    if (connection.isDraining) return;
    if (isCutOff) return await connection.leave("is cut off from its mesh");
    // A node that is shutting down still records results, and may send its own `drain` only seconds later.
    connection.send({ type: "drain" });
    await connection.drain(UNREADY_DRAIN_MS, "is not ready");
  }
}
