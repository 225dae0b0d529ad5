// Which stored data this version of an actor's code may use.

import { MeshError, sdkError } from "../errors.ts";

/**
 * Adds to a `newer_state` fault what a node of 0.7.0 does with it. That node drops the hint of a fault.
 * No answer makes it postpone a message, and after `stopped` it would run an ephemeral message again.
 */
export function withDeadLetterWarning(thrown: unknown): unknown {
  if (!(thrown instanceof MeshError) || thrown.code !== "newer_state") return thrown;
  const warning =
    "A node of 0.7.0 counts this as a failed attempt, so a message can become a dead letter; " +
    "use 'meshnode deadletters replay' after the upgrade";
  return sdkError(thrown.code, `${thrown.message}. ${warning}`, { hint: thrown.hint });
}

export class Versions {
  readonly #own: string | undefined;
  readonly #newer: readonly unknown[];
  readonly #compatible: readonly unknown[];

  /** `compatible` are those of the newer versions whose data this code may use. */
  constructor(own: string | undefined, newer: readonly string[], compatible: readonly string[]) {
    [this.#own, this.#newer, this.#compatible] = [own, newer, compatible];
  }

  isNewer(version: string | undefined): boolean {
    return this.#newer.includes(version);
  }

  /** Old code would miss what a migration has moved, and the newer code would miss its writes. The node holds the message. */
  refusal(storedBy: string | undefined, what: string): MeshError | undefined {
    if (!this.isNewer(storedBy) || this.#compatible.includes(storedBy)) return undefined;
    const code = this.#own === undefined ? "this code" : `this code (version ${this.#own})`;
    const message = `${what} was stored by the newer version ${storedBy}, whose migration ${code} does not know`;
    const hint = `deploy version ${storedBy} again, or deploy this code as a new version with a migrate that converts the state back`;
    return sdkError("newer_state", message, { hint });
  }
}
