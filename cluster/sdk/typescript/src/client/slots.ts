// Idempotency keys that a mesh can forget: `~CLIENT.SLOT.NUMBER`. A partition keeps only the highest number of each
// slot, so what it stores grows with the calls in flight.

import { idempotencyKey } from "./keys.ts";

const SLOTS_MAX = 65_536;
const RESERVED_MAX = 16_384;
const RESERVED_PER_SHARED = 64;
const PAUSE_MS = 60_000;

export interface Slot {
  readonly client: string;
  readonly index: number;
  /** The list that has it while it is free. */
  readonly home: Slot[];
  number: number;
}

export const keyOf = ({ client, index, number }: Slot): string => `~${client}.${index}.${number}`;

/**
 * Each slot serves one call at a time.
 *
 * A slot that all actors share gets a record in each of the 256 partitions, and one that is reserved for an actor gets
 * one record. An actor may never be called again, so the number of shared slots limits that of the reserved ones.
 */
export class Slots {
  #client = "";
  #count = SLOTS_MAX;
  #reservedCount = 0;
  #usedAt = 0;
  #shared: Slot[] = [];
  readonly #reserved = new Map<string, Slot[]>();

  take(actor: string): Slot {
    const now = Date.now();
    // The clones of a virtual machine's snapshot begin with a jump of the clock, and must not share their keys.
    if (Math.abs(now - this.#usedAt) > PAUSE_MS || this.#count === SLOTS_MAX) {
      [this.#client, this.#count, this.#reservedCount, this.#shared] = [idempotencyKey(undefined), 0, 0, []];
      this.#reserved.clear();
    }
    this.#usedAt = now;
    const own = this.#reserved.get(actor) ?? [];
    const limit = Math.min(RESERVED_PER_SHARED * (this.#count - this.#reservedCount), RESERVED_MAX);
    if (own.length === 0 && this.#reservedCount < limit) {
      this.#reservedCount++;
      this.#reserved.set(actor, own);
      return this.#create(own);
    }
    return own.pop() ?? this.#shared.pop() ?? this.#create(this.#shared);
  }

  #create(home: Slot[]): Slot {
    return { client: this.#client, index: this.#count++, home, number: 1 };
  }

  /** A call without a definite answer keeps its slot for ever, since its caller may repeat it with that key. */
  finish(slot: Slot, isAnswered: boolean): void {
    if (!isAnswered || slot.client !== this.#client) return;
    slot.number++;
    slot.home.push(slot);
  }
}
