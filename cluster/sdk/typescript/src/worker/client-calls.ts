// Records the requests that a run's function sends with a client outside its steps, so that no replay repeats them.
//
// To the function such a call is I/O. Its step has a branch of its own and no position, so it changes neither the keys nor
// the order of other steps, and a replay may leave it out. The keys are a format (docs/reference/worker-protocol.md,
// "Calls of a client").

import { hash } from "node:crypto";
import { setImmediate } from "node:timers";
import type { ClientCall } from "../client/keys.ts";
import { digest } from "./derived-keys.ts";
import type { Fields, Frame } from "./frames.ts";
import { type Execution, place, type Request, Scope } from "./scope.ts";
import { type Step, takeStep } from "./steps.ts";

const PREFIX = "mesh:client#0/";

/** How an execution has ended. After a suspension, the function executes again. */
export type Ending = "finished" | "canceled" | "suspended";

/** Those of one execution. */
export class ClientCalls {
  readonly #execution: Execution;
  readonly #counts = new Map<string, number>();
  /** The recorded keys that no call has taken, the oldest first. */
  readonly #free = new Set<string>();
  /** The keys of the other recorded steps that the function has yet to ask for. */
  readonly #ahead = new Set<string>();
  readonly #onEnd = new Set<() => void>();
  #ending: Ending | undefined;

  constructor(execution: Execution) {
    this.#execution = execution;
    const { ended = [], open = [], optional = [] } = execution.frame.order ?? {};
    for (const key of [...ended, ...open]) (key.startsWith(PREFIX) ? this.#free : this.#ahead).add(key);
    for (const key of optional) this.#ahead.delete(key);
  }

  /** Call it before the function. */
  begin(): void {
    if (this.#free.size > 0) this.#execution.tell("skip", PREFIX);
  }

  noteAsked(key: string): void {
    this.#ahead.delete(key);
  }

  end(ending: Ending): void {
    this.#ending ??= this.#execution.undo ? "suspended" : ending;
    for (const wake of this.#onEnd) wake();
  }

  async record({ name, target, content, send, isEffect }: ClientCall): Promise<unknown> {
    const execution = this.#execution;
    const request = digest(name, target, hash("sha256", content)).slice(0, 16);
    const where = digest(name, target, `${place.getStore()?.call}`).slice(0, 12);
    const stem = `${PREFIX}${name}.${request}.${where}`;
    const count = this.#counts.get(stem) ?? 0;
    this.#counts.set(stem, count + 1);
    let key = `${stem}#${count}`;
    if (!this.#free.delete(key)) {
      // Concurrent calls take their own records first.
      if (this.#free.size > 0) await new Promise<void>((resolve) => setImmediate(resolve));
      key = this.#similar(request, where) ?? (execution.journal.has(key) ? `${key}~again` : key);
      this.#free.delete(key);
    }
    // A `finally` block may also execute when the run parks, and again when the function ends.
    if (this.#ending) return await (this.#ending === "suspended" ? execution.halt() : send());
    const { changed, earlier, grant } = execution.frame;
    // Older code has passed this place without a record, and here the node takes no new step. An undo and a check
    // have no grant.
    if ((changed || earlier?.length || !grant) && this.#ahead.size > 0 && !execution.journal.has(key)) {
      return await send();
    }
    return await this.#take(key, name, isEffect, send);
  }

  /** Where an earlier execution has passed, its request may have had the time in it, or have had another place. */
  #similar(request: string, where: string): string | undefined {
    for (const key of this.#ahead.size > 0 ? this.#free : []) {
      if (key.includes(`.${request}.`) || key.includes(`.${where}#`)) return key;
    }
    return undefined;
  }

  #take(key: string, name: string, isEffect: boolean, send: () => Promise<unknown>): Promise<unknown> {
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    let sending: Promise<unknown> | undefined;
    const body = (step: Step) => {
      // A retry then takes the step for an effect.
      if (isEffect) void step.idempotencyKey;
      sending = send();
      return sending;
    };
    // The function has left the call behind, and the node takes no further step.
    const end = () => resolve(this.#ending === "finished" ? (sending ?? send()) : this.#execution.halt());
    this.#onEnd.add(end);
    const fields = { kind: "step", name: `mesh.${name}`, digest: key.split(".").at(-2), eager: isEffect };
    takeStep(new CallScope(this.#execution, PREFIX), key, { fields, body, options: {} })
      .then(resolve, reject)
      .finally(() => this.#onEnd.delete(end));
    return promise;
  }
}

/** Has one request, whose answer it hands out at once. */
class CallScope extends Scope {
  #request: Request | undefined;

  override request(type: string, key: string, fields: Fields, _?: AbortSignal, step?: Request["step"]): Promise<Frame> {
    this.#request = { type, key, fields, scope: this, signal: undefined, step, outcome: Promise.withResolvers() };
    this.execution.send(this.#request);
    return this.#request.outcome.promise;
  }

  override wake(): void {
    const answer = this.#request?.answer;
    if (answer && answer.type !== "canceled") this.#request?.outcome.resolve(answer);
  }
}
