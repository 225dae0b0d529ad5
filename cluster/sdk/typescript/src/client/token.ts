import { isFromSdk, MeshError, sdkError } from "../errors.ts";
import { Deadline } from "./deadline.ts";

/** Gets a new token, usually from the application's backend. */
export type TokenSource = () => string | Promise<string>;

const passing = new WeakSet<MeshError>();

/** Whether the function `token` has failed, and may succeed later. Only a `MeshError` of its own is final. */
export const isPassingTokenFailure = (error: unknown): boolean => error instanceof MeshError && passing.has(error);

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
      const error = sdkError("connection_denied", `cannot get a token: ${cause?.message ?? cause}`, { cause });
      if (!(cause instanceof MeshError) || isFromSdk(cause)) passing.add(error);
      throw error;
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
    throw new TypeError(`the function \`token\` has returned ${flawOf(token)}`);
  }
}

/** It does not quote the value, which may contain a token. */
function flawOf(token: unknown): string {
  if (typeof token !== "string")
    return `${token === null ? "null" : `a value of the type ${typeof token}`}, not a string`;
  const found = token ? "a text with whitespace or characters that no token has" : "an empty text";
  return `${found}; if that is an error page, check \`response.ok\` and throw`;
}
