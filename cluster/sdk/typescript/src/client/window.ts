// Limits on the requests that are open at once.

/** A request that has or awaits its places. */
export interface Entry {
  /** The parts of a window in which it needs room. */
  readonly shares: readonly string[];
  readonly places: number;
  /** In how many of its shares it has its places. */
  held: number;
  start(): void;
}

/** Its actor's, its first segment's, and the whole. */
export const sharesOf = (actor: string | undefined): string[] =>
  actor ? [actor, `${actor.split("/", 2)[1]}/`, ""] : [""];

/**
 * Starts requests in their order as there is room. One actor gets at most a quarter of the places, and the actors below
 * one first segment three quarters. So the calls that wait for a stuck actor do not stop all others.
 */
export class Window {
  readonly #limits: number[];
  readonly #used = new Map<string, number>();
  readonly #queues = new Map<string, Set<Entry>>();

  constructor(size: number) {
    this.#limits = [size / 4, (size * 3) / 4, size];
  }

  enter(entry: Entry): void {
    while (entry.held < entry.shares.length) {
      const share = entry.shares[entry.held] as string;
      const queue = this.#queues.get(share);
      if (queue) return void queue.add(entry);
      if (!this.#take(share, entry)) return void this.#queues.set(share, new Set([entry]));
    }
    entry.start();
  }

  leave(entry: Entry): void {
    const shares = entry.shares.slice(0, entry.held + 1);
    for (const [level, share] of shares.entries()) {
      const left = (this.#used.get(share) ?? 0) - entry.places;
      if (level === entry.held) this.#queues.get(share)?.delete(entry);
      else if (left > 0) this.#used.set(share, left);
      else this.#used.delete(share);
    }
    if (this.#queues.size > 0) for (const share of shares.reverse()) this.#admit(share);
  }

  #take(share: string, entry: Entry): boolean {
    const used = (this.#used.get(share) ?? 0) + entry.places;
    if (used > (this.#limits.at(entry.held - entry.shares.length) as number)) return false;
    this.#used.set(share, used);
    entry.held++;
    return true;
  }

  #admit(share: string): void {
    const queue = this.#queues.get(share);
    if (!queue) return;
    for (const entry of queue) {
      if (!this.#take(share, entry)) return;
      queue.delete(entry);
      this.enter(entry);
    }
    this.#queues.delete(share);
  }
}
