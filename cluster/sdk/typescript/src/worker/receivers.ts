// A `ctx.receive` that has lost a race gives its signal back, so that the next one of that name gets it.
//
// It does so only then, or when its function ends, because the function may put the same promise into another race.

import type { Journal } from "./journal.ts";
import type { Pending } from "./pending.ts";

interface Receiver {
  readonly name: string;
  readonly key: string;
  readonly pending: Pending<unknown>;
  /** Cancels the request, which returns its signal to the run's queue. */
  giveBack(): void;
}

/** Those of one scope. */
export class Receivers {
  readonly #journal: Journal;
  readonly #warn: (message: string) => void;
  #all: Receiver[] = [];

  constructor(journal: Journal, warn: (message: string) => void) {
    [this.#journal, this.#warn] = [journal, warn];
  }

  /** Makes room for a new receiver, and returns its key. `latest` is the key of the outcome that it follows. */
  admit(name: string, plainKey: string, latest: string): string {
    const earlier = this.#all.filter((each) => each.name === name && !each.pending.hasFailed);
    if (earlier.some(({ key, pending }) => pending.mayHaveLost && !pending.hasLost && key !== latest)) {
      const fix = "give ctx.receive itself to the race, or abort its `signal`";
      this.#warn(`an earlier ctx.receive of '${name}' may have lost a race, and still takes a signal; ${fix}`);
    }
    // A journal with the plain key has given nothing back here, and its function may go on to await a loser.
    const losers = this.#journal.has(plainKey) ? [] : earlier.filter(({ pending }) => pending.hasLost);
    for (const each of losers) each.giveBack();
    const isOver = (each: Receiver) =>
      each.pending.hasFailed || (each.pending.isSeen && (each.name === name || !each.pending.mayHaveLost));
    this.#all = this.#all.filter((each) => !losers.includes(each) && !isOver(each));
    const key = `${plainKey}~next`;
    return losers.length > 0 || this.#journal.has(key) ? key : plainKey;
  }

  add(receiver: Receiver): void {
    this.#all.push(receiver);
  }

  /** The function has ended. */
  close(): void {
    for (const each of this.#all.splice(0)) if (each.pending.hasLost && !each.pending.hasFailed) each.giveBack();
  }
}
