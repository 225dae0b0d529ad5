import { sdkError } from "../errors.ts";
import { Deadline } from "./deadline.ts";

/** Gets a new token, usually from the application's backend. */
export type TokenSource = () => string | Promise<string>;

/** A token that is fetched when it is first needed, and again after a node has refused it. */
export class RenewedToken {
  readonly #source: TokenSource;
  #current: Promise<string> | undefined;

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
