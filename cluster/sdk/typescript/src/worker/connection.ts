// One connection to a node, and the executions and activations that it has brought.

import { Buffer } from "node:buffer";
import { setImmediate } from "node:timers";
import { type ActivateFrame, Activation } from "../actors/activation.ts";
import type { ActorDefinition } from "../actors/definition.ts";
import { fromWire, MeshError, type WireError } from "../errors.ts";
import { decode } from "../values.ts";
import type { Definition } from "./definition.ts";
import { Execution, within } from "./execution.ts";
import { type Fields, type Link, lineOf, type RunFrame } from "./frames.ts";
import { clock } from "./grant.ts";
import type { Socket } from "./socket.ts";

const VALUE_BYTES_MAX = 16 << 20;
// A unit of UTF-16 takes up to three bytes, and a message has at most 40 MiB.
const BATCH_UNITS_MAX = 256 << 10;
const FRAME_BYTES_MAX = 39 << 20;

/** Stands between a connection and its node, for a test that skips sleeps or crashes at a frame. */
export type Tap = (send: (frame: Fields) => void) => {
  /** Gets each frame of the worker, and passes on what the node should get. */
  send(frame: Fields): void;
  /** Whether the worker gets this frame of the node. */
  admits(frame: Fields): boolean;
};

export interface Service {
  tap?: Tap | undefined;
  readonly definitions: ReadonlyMap<string, Definition>;
  readonly actors: ReadonlyMap<string, ActorDefinition>;
  readonly hello: Fields;
  log(message: string): void;
}

export class Connection implements Link {
  isWelcomed = false;
  isDraining = false;
  /** Gets the frames that concern no execution. */
  onFrame: (frame: Fields) => void = () => {};
  /** Why the worker needs another connection, though this one may have work to finish. Rejects if none would help. */
  readonly ending = Promise.withResolvers<MeshError>();
  readonly socket: Socket;
  readonly log: (message: string) => void;
  readonly #service: Service;
  readonly #name: string;
  readonly #executions = new Map<number, Execution | Activation>();
  readonly #tap: ReturnType<Tap> | undefined;
  #idle: PromiseWithResolvers<void> | undefined;
  #unsent = "";
  #isScheduled = false;
  #isClosed = false;

  constructor(socket: Socket, name: string, service: Service) {
    [this.socket, this.#name, this.#service, this.log] = [socket, name, service, service.log];
    this.#tap = service.tap?.((frame) => this.#queue(frame));
    socket.onMessage = (message) => {
      try {
        for (const line of message.split("\n")) if (line && !this.#isClosed) this.#receive(decode(line) as RunFrame);
      } catch (error) {
        void this.leave(`sent a frame that this worker cannot read: ${error}`);
      }
    };
    socket.closed.then(() => this.leave("has closed the connection"));
    this.send({ ...service.hello, clock: clock() });
  }

  send(frame: Fields): void {
    if (this.#tap) this.#tap.send(frame);
    else this.#queue(frame);
  }

  #queue(frame: Fields): void {
    const line = lineOf(frame);
    if (line.length > BATCH_UNITS_MAX) {
      if (Buffer.byteLength(line) > FRAME_BYTES_MAX) return void this.#refuse(frame);
      this.flush();
    }
    this.#unsent += this.#unsent ? `\n${line}` : line;
    if (this.#unsent.length > BATCH_UNITS_MAX) this.flush();
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      this.flush();
    });
  }

  flush(): void {
    if (this.#unsent && !this.#isClosed) this.socket.send(this.#unsent);
    this.#unsent = "";
  }

  backlog(): Promise<void> | undefined {
    return this.socket.backlog();
  }

  /** Lets the steps in progress end, and disconnects. The node stops each run before its next step. */
  async drain(timeoutMs: number, reason: string): Promise<void> {
    this.isDraining = true;
    this.#end(reason);
    // The node may have sent work before it saw the drain.
    await within(50, this.socket.closed);
    await within(timeoutMs, this.#whenIdle());
    await this.leave(reason);
  }

  /** Stops all executions at once, since they continue on other workers. */
  async leave(reason: string): Promise<void> {
    this.#end(reason);
    this.flush();
    const closed = this.#isClosed ? this.socket.closed : this.socket.close();
    this.#isClosed = true;
    for (const execution of this.#executions.values()) void execution.stop();
    await Promise.all([closed, within(2000, this.#whenIdle())]);
  }

  async #whenIdle(): Promise<void> {
    if (this.#executions.size === 0) return;
    this.#idle ??= Promise.withResolvers();
    await this.#idle.promise;
  }

  #end(reason: string): void {
    this.ending.resolve(new MeshError("connection_failed", `the node at ${this.#name} ${reason}`));
  }

  #receive(frame: RunFrame & { retry?: boolean }): void {
    if (this.#tap?.admits({ ...frame }) === false) return;
    const execution = this.#executions.get(frame.id);
    if (execution) {
      execution.receive(frame);
    } else if (frame.type === "run") {
      this.#begin(frame);
    } else if (frame.type === "activate") {
      this.#activate(frame as RunFrame & ActivateFrame);
    } else if (frame.type === "error") {
      this.ending[frame.retry ? "resolve" : "reject"](fromWire(frame.error as WireError));
      void this.leave("has refused this worker");
    } else if (frame.type === "drain") {
      void this.drain(Infinity, "is going away");
    } else if (frame.id === undefined) {
      if (frame.type === "welcome") this.isWelcomed = true;
      this.onFrame({ ...frame });
    }
  }

  #begin(frame: RunFrame): void {
    const definition = this.#service.definitions.get(frame.agent) as Definition;
    const execution = new Execution(this, frame, definition, () => this.#remove(frame.id));
    this.#executions.set(frame.id, execution);
    execution.start();
  }

  #activate(frame: ActivateFrame): void {
    const definition = this.#service.actors.get(frame.actor) as ActorDefinition;
    this.#executions.set(frame.id, new Activation(this, frame, definition, () => this.#remove(frame.id)));
  }

  #remove(id: number): void {
    this.#executions.delete(id);
    if (this.#executions.size > 0) return;
    this.#idle?.resolve();
    this.#idle = undefined;
  }

  /** The node would close the connection for such a frame, and the run would go on to the next worker. */
  #refuse({ type, id, key, clock, answer }: Fields): void {
    const message = `a value exceeds ${VALUE_BYTES_MAX >> 20} MiB`;
    const error = { code: "too_large", message, hint: "store it elsewhere, and pass its address" };
    const execution = this.#executions.get(id as number);
    if (execution instanceof Activation) {
      this.send({ type, id, answer: { id: (answer as Fields).id, error } });
      // Its copy of the state has the changes of the failed turn.
      return void execution.stop();
    }
    if (type === "end") execution?.replaceOutcome(key as string, { error });
    if (type === "end" || type === "finish") this.send({ type, id, key, clock, error });
    else execution?.fail(fromWire(error));
  }
}
