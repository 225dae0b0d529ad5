import { sdkError } from "../errors.ts";
import { Deadline } from "./deadline.ts";

/** Gets a new token, usually from the application's backend. */
export type TokenSource = () => string | Promise<string>;

/** A token that is fetched when it is first needed, again before a browser's connection would expire, and after a node has refused it. */
export class RenewedToken {
  readonly #source: TokenSource;
  #current: Promise<string> | undefined;
  #renewal: Promise<string> | undefined;

  constructor(source: TokenSource) {
    this.#source = source;
  }

  /** Concurrent requests share one call of the source. */
  current(): Promise<string> {
    this.#current ??= this.#fetch().catch((cause) => {
      this.#current = undefined;
      throw sdkError("connection_denied", `cannot get a token: ${cause?.message ?? cause}`, { cause });
    });
    return this.#current;
  }

  /** Requests go on with the current token until the new one is there. */
  renew(): Promise<string> {
    this.#renewal ??= this.#fetch()
      .then((token) => (this.#current = Promise.resolve(token)))
      .finally(() => {
        this.#renewal = undefined;
      });
    return this.#renewal;
  }

  /** Another request may have replaced the refused token already. */
  discard(refused: Promise<string>): void {
    if (this.#current === refused) this.#current = undefined;
  }

  async #fetch(): Promise<string> {
    const token = await new Deadline("the function `token`", {}).within(this.#source());
    if (typeof token === "string" && /^[!-~]+$/.test(token)) return token;
    throw new TypeError("the function `token` must return the token as a string");
  }
}
