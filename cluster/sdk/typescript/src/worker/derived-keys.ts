// Idempotency keys for the requests that a step sends without one. After a crash and in its next try, a step gets the same
// keys, so its requests have their effects once. They are a format (docs/reference/worker-protocol.md, "Derived keys").

import { hash } from "node:crypto";
import type { DerivedKey, FailedRuns } from "../client/keys.ts";

const REQUESTS_MAX = 100_000;
const FAILED_MAX = 1000;
const FAILED_KEY_LENGTH = 12;

/** Numbers the identical requests of one execution of a step. */
export class DerivedKeys implements FailedRuns {
  readonly #origin: () => string[];
  readonly #requests = new Map<string, { count: number; returned: number[] }>();
  /** The starts of the keys and the marks of the runs that have failed in earlier tries, and in this one. */
  readonly #passed: Set<string>;
  readonly #failed = new Set<string>();
  /** For each request, the key under which its run has failed in this try. */
  readonly #failedRuns = new Map<string, string>();

  /** `origin` gives the texts that name the step. Most steps send nothing, so it is called on demand. */
  constructor(origin: () => string[], failedEarlier: string[] = []) {
    this.#origin = origin;
    this.#passed = new Set(failedEarlier);
  }

  /** For the step's `end` frame. Undefined if it has derived no key. */
  get failedRequests(): string[] | undefined {
    return this.#requests.size + this.#failed.size > 0 ? [...this.#failed] : undefined;
  }

  /** The key with the lowest free number, unless there are too many different requests. */
  take(path: string, body: string, delay = ""): DerivedKey | undefined {
    const request = digest(path, delay, body);
    const numbers = this.#requests.get(request) ?? { count: 0, returned: [] };
    if (numbers.count === 0 && this.#requests.size >= REQUESTS_MAX) return undefined;
    this.#requests.set(request, numbers);
    // The function asks again, so the new run replaces the failed one.
    const replaced = this.#failedRuns.get(request);
    if (replaced) this.#note(replaced);
    while (true) {
      const number = numbers.returned.sort((a, b) => b - a).pop() ?? numbers.count++;
      const key = digest(...this.#origin(), request, `${number}`);
      const start = key.slice(0, FAILED_KEY_LENGTH);
      if (this.#passed.has(start)) continue;
      const noteFailure = (isContinued = false) =>
        void (isContinued ? this.#failedRuns.set(request, start) : this.#note(start));
      return { key, giveBack: () => numbers.returned.push(number), noteFailure };
    }
  }

  noteFailedRun(id: string): void {
    this.#note(markOf(id));
  }

  hasFailedEarlier(id?: string): boolean {
    return id === undefined ? this.#passed.size > 0 : this.#passed.has(markOf(id));
  }

  #note(failed: string): void {
    if (this.#failed.size < FAILED_MAX) this.#failed.add(failed);
  }
}

const markOf = (run: string) => digest("run", run).slice(0, FAILED_KEY_LENGTH);

/** The `hash` of the worker protocol. */
export function digest(...parts: string[]): string {
  const encoder = new TextEncoder();
  return hash("sha256", parts.map((part) => `${encoder.encode(part).length}:${part}`).join("")).slice(0, 32);
}
