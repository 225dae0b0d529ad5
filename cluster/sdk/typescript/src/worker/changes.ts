// Finds a step that changes the run's input or an earlier result. A replay skips the step, and so loses the change.
//
// The function may change these values too, which a replay repeats. It runs in turns, so a value that changes between
// two turns was changed by a step that was executing.

import { DEPTH_MAX, isPlainObject } from "../values.ts";
import { digest } from "./frames.ts";

/** Every step compares all that is watched, so a long run watches only its earliest and its latest values. */
const PARTS_MAX = { ofContainer: 1000, ofValue: 5000, early: 5500, recent: 5500 };

interface Watched {
  readonly value: object;
  readonly what: string;
  readonly size: number;
  readonly parts: unknown[];
}

/** The `changes` of an `end` frame have one for each changed value. */
export interface Change {
  what: string;
  /** The fingerprint of the value after the step. */
  fingerprint: string;
}

/** The values of one scope. */
export class Changes {
  readonly #early: Watched[] = [];
  readonly #recent: Watched[] = [];
  /** What has changed since each executing step began, by its key. */
  readonly #steps = new Map<string, Set<Watched>>();
  readonly #warn: (message: string, key: string) => void;
  #earlySize = 0;
  #recentSize = 0;

  constructor(warn: (message: string, key: string) => void) {
    this.#warn = warn;
  }

  watch(value: unknown, what: string): void {
    if (typeof value !== "object" || value === null) return;
    const parts = partsOf(value);
    const watched = { value, what, parts, size: parts.length };
    if (this.#earlySize + watched.size <= PARTS_MAX.early) {
      this.#early.push(watched);
      this.#earlySize += watched.size;
      return;
    }
    this.#recent.push(watched);
    this.#recentSize += watched.size;
    while (this.#recentSize > PARTS_MAX.recent) this.#recentSize -= this.#recent.shift()?.size ?? 0;
  }

  beginStep(key: string): void {
    this.blameSteps();
    if (this.#steps.size === 0) this.#refresh();
    this.#steps.set(key, new Set());
  }

  /** What has changed while the step was executing. */
  endStep(key: string, isInTurn: boolean): Change[] | undefined {
    const changed = this.#steps.get(key);
    if (changed && !isInTurn) this.blameSteps();
    this.#steps.delete(key);
    if (!changed?.size) return undefined;
    return [...changed].slice(0, 8).map(({ what, value }) => ({ what, fingerprint: fingerprintOf(value) }));
  }

  /** Before a turn. */
  blameSteps(): void {
    const changed = this.#steps.size > 0 ? this.#refresh() : [];
    if (!changed[0]) return;
    for (const own of this.#steps.values()) for (const each of changed) own.add(each);
    const [key = ""] = this.#steps.keys();
    const who = `the step ${key}${this.#steps.size > 1 ? ", or one beside it," : ""}`;
    const fix = "let the step work on a copy, and return what the function needs";
    this.#warn(`${who} has changed ${changed[0].what}, so a replay will stall there; ${fix}`, key);
  }

  /** After a turn. */
  acceptOwn(): void {
    if (this.#steps.size > 0) this.#refresh();
  }

  /** The first recorded change that the values lack. Fixed code may have made it before the step. */
  missing(changes: Change[]): Change | undefined {
    const present = new Set([...this.#early, ...this.#recent].map(({ value }) => fingerprintOf(value)));
    return changes.find(({ fingerprint }) => !present.has(fingerprint));
  }

  /** Returns the values that differ from their last reading. */
  #refresh(): Watched[] {
    return this.#early.concat(this.#recent).filter(({ value, parts }) => new Reading(parts).differs(value));
  }
}

/** Equal for values with equal data. An instance of a class counts only with the name of its class. */
export const fingerprintOf = (value: unknown): string =>
  digest(JSON.stringify(partsOf(value).map((part) => `${typeof part} ${String(part)}`)));

function partsOf(value: unknown): unknown[] {
  const parts: unknown[] = [];
  new Reading(parts).differs(value);
  return parts;
}

/** Writes a value as a list of primitives over its last reading. Every step does that, so it allocates little. */
class Reading {
  readonly #parts: unknown[];
  #count = 0;
  #differs = false;

  constructor(parts: unknown[]) {
    this.#parts = parts;
  }

  differs(value: unknown): boolean {
    this.#read([value], 0);
    if (this.#parts.length === this.#count) return this.#differs;
    this.#parts.length = this.#count;
    return true;
  }

  #put(part: unknown): void {
    if (!Object.is(this.#parts[this.#count], part) || this.#count === this.#parts.length) {
      this.#parts[this.#count] = part;
      this.#differs = true;
    }
    this.#count++;
  }

  /** A container's own fields come first, so that a large one hides no others. */
  #read(items: unknown[], depth: number): void {
    const end = Math.min(items.length, PARTS_MAX.ofContainer, PARTS_MAX.ofValue - this.#count);
    for (let index = 0; index < end; index++) {
      const item = items[index];
      this.#put(typeof item === "object" && item !== null ? null : typeof item === "function" ? item.name : item);
    }
    for (let index = 0; index < end && this.#count < PARTS_MAX.ofValue && depth < DEPTH_MAX; index++) {
      const item = items[index];
      if (typeof item === "object" && item !== null) this.#enter(item, depth + 1);
    }
  }

  #enter(value: object, depth: number): void {
    if (Array.isArray(value)) {
      this.#put(value.length);
      this.#read(value, depth);
    } else if (value.constructor === Object || isPlainObject(value)) {
      const keys = Object.keys(value);
      this.#put(keys.length);
      this.#read(keys, DEPTH_MAX);
      this.#read(Object.values(value), depth);
    } else if (value instanceof Map || value instanceof Set || value instanceof Uint8Array) {
      const items: unknown[] = [];
      for (const item of value) if (items.push(item) === PARTS_MAX.ofContainer) break;
      this.#put("size" in value ? value.size : value.length);
      this.#read(items, depth);
    } else {
      this.#put(value instanceof Date || value instanceof URL ? value.toJSON() : value.constructor?.name);
    }
  }
}
