// Idempotency keys that a mesh can forget: `~CLIENT.SLOT.NUMBER`. A partition keeps only the highest number of each
// slot, so what it stores grows with the calls in flight.

import { idempotencyKey } from "./keys.ts";

const SLOTS_MAX = 65_536;
const PAUSE_MS = 60_000;

export interface Slot {
  readonly client: string;
  readonly index: number;
  number: number;
}

export const keyOf = ({ client, index, number }: Slot): string => `~${client}.${index}.${number}`;

/** Each slot serves one call at a time. */
export class Slots {
  #client = "";
  #count = SLOTS_MAX;
  #usedAt = 0;
  #free: Slot[] = [];

  take(): Slot {
    const now = Date.now();
    // The clones of a virtual machine's snapshot begin with a jump of the clock, and must not share their keys.
    if (Math.abs(now - this.#usedAt) > PAUSE_MS || (this.#count === SLOTS_MAX && this.#free.length === 0)) {
      [this.#client, this.#count, this.#free] = [idempotencyKey(undefined), 0, []];
    }
    this.#usedAt = now;
    return this.#free.pop() ?? { client: this.#client, index: this.#count++, number: 1 };
  }

  /** A call without a definite answer keeps its slot for ever, since its caller may repeat it with that key. */
  finish(slot: Slot, isAnswered: boolean): void {
    if (!isAnswered || slot.client !== this.#client) return;
    slot.number++;
    this.#free.push(slot);
  }
}
