// A value that follows an actor's events, in the form that React's `useSyncExternalStore` takes.

import { addressOf } from "../actors/interface.ts";
import type { Address, Positioned } from "../actors/types.ts";
import { isFromSdk, MeshError, sdkError } from "../errors.ts";
import { checkOptions } from "../worker/options.ts";
import type { ActorEvent } from "./actor-reads.ts";
import type { Client } from "./client.ts";
import { Deadline } from "./deadline.ts";
import { isPassingTokenFailure } from "./token.ts";

export interface ActorStoreOptions<Value> {
  /** Calls a method that reads the value, with these options. It is called again after a gap. */
  load(options: { withPosition: true; signal: AbortSignal }): Promise<Positioned<Value>>;
  /** Returns the value after an event. Return a new object for a change, since React compares by identity. */
  reduce(value: Value, event: ActorEvent): Value;
}

/**
 * While the store loads again after a gap, and after a failure, `value` is the last one that it had. While it loads,
 * `error` says why the latest try has not reached the actor. The store keeps trying.
 */
export type Snapshot<Value> =
  | { readonly status: "loading"; readonly value?: Value; readonly error?: unknown }
  | { readonly status: "ready"; readonly value: Value; readonly error?: undefined }
  | { readonly status: "failed"; readonly value?: Value; readonly error: unknown };

const LOADING = { status: "loading" } as const;
const PAUSE_MS = 1000;

/**
 * Loads a value, and then applies each later event of the actor to it. It listens for as long as it has a subscriber.
 *
 * @example
 * const store = new ActorStore(client, chat, {
 *   load: (options) => chat.history({}, options),
 *   reduce: (messages, { name, data }) => (name === "message" ? [...messages, data] : messages),
 * });
 * const { value: messages = [] } = useSyncExternalStore(store.subscribe, store.getSnapshot, store.getServerSnapshot);
 */
export class ActorStore<Value> {
  readonly #client: Pick<Client, "events">;
  readonly #path: string;
  readonly #options: ActorStoreOptions<Value>;
  readonly #subscribers = new Set<{ onChange: () => void }>();
  #snapshot: Snapshot<Value> = LOADING;
  /** That of the value, unless it must be loaded. */
  #position: string | undefined;
  #following: AbortController | undefined;

  constructor(client: Pick<Client, "events">, actor: Address | string, options: ActorStoreOptions<Value>) {
    checkOptions(options, "load reduce", "an actor's store");
    if (typeof options.load !== "function" || typeof options.reduce !== "function") {
      throw new TypeError("an actor's store needs the functions `load` and `reduce`");
    }
    [this.#client, this.#path, this.#options] = [client, addressOf(actor, "a store").path, options];
  }

  /** Returns a function that unsubscribes. A later subscriber continues where the last one has left. */
  readonly subscribe = (onChange: () => void): (() => void) => {
    const subscriber = { onChange };
    if (this.#subscribers.add(subscriber).size === 1) this.#start();
    return () => {
      if (this.#subscribers.delete(subscriber) && this.#subscribers.size === 0) this.#following?.abort();
    };
  };

  readonly getSnapshot = (): Snapshot<Value> => this.#snapshot;

  /** A server renders the store as loading. */
  readonly getServerSnapshot = (): Snapshot<Value> => LOADING;

  /** Loads the value again, such as after a failure. */
  readonly reload = (): void => {
    this.#position = undefined;
    if (this.#subscribers.size > 0) this.#start();
  };

  #start(): void {
    this.#following?.abort();
    this.#following = new AbortController();
    void this.#follow(this.#following.signal);
  }

  async #follow(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        if (this.#position === undefined) await this.#load(signal);
        for await (const event of this.#client.events(this.#path, { after: this.#position, signal })) {
          if (signal.aborted) return;
          const value = this.#options.reduce(this.#snapshot.value as Value, event);
          this.#position = event.position;
          if (value !== this.#snapshot.value) this.#show({ status: "ready", value });
        }
      } catch (error) {
        if (signal.aborted) return;
        this.#position = undefined;
        const code = error instanceof MeshError && isFromSdk(error) ? error.code : undefined;
        if (code === "gap") continue;
        if (code !== "timeout" && code !== "connection_failed" && !isPassingTokenFailure(error)) {
          return this.#show({ status: "failed", value: this.#snapshot.value, error });
        }
        this.#show({ status: "loading", value: this.#snapshot.value, error });
        await new Deadline("the pause", { signal }).sleep(PAUSE_MS);
      }
    }
  }

  async #load(signal: AbortSignal): Promise<void> {
    if (this.#snapshot.status !== "loading") this.#show({ status: "loading", value: this.#snapshot.value });
    const reply = await this.#options.load({ withPosition: true, signal });
    signal.throwIfAborted();
    if (typeof reply?.position !== "string") {
      const hint = "pass its options on to the call, and upgrade every node to meshnode 0.8.0";
      throw sdkError("unsupported", `\`load\` has returned no position of ${this.#path}`, { hint });
    }
    this.#position = reply.position;
    this.#show({ status: "ready", value: reply.value });
  }

  #show(snapshot: Snapshot<Value>): void {
    this.#snapshot = snapshot;
    for (const { onChange } of [...this.#subscribers]) onChange();
  }
}
