// Idempotency keys for the requests that a step sends without one. A step that executes again after a crash gets the same
// keys, so its requests have their effects once. They are a format (docs/reference/worker-protocol.md, "Derived keys").

import { hash } from "node:crypto";
import type { DerivedKey } from "../client/keys.ts";

const REQUESTS_MAX = 100_000;

/** Numbers the identical requests of one execution of a step. */
export class DerivedKeys {
  readonly #origin: () => string[];
  readonly #requests = new Map<string, { count: number; returned: number[] }>();

  /** `origin` gives the texts that name the step. Most steps send nothing, so it is called on demand. */
  constructor(origin: () => string[]) {
    this.#origin = origin;
  }

  /** The key with the lowest free number, unless there are too many different requests. */
  take(path: string, body: string, delay = ""): DerivedKey | undefined {
    const request = digest(path, delay, body);
    const numbers = this.#requests.get(request) ?? { count: 0, returned: [] };
    if (numbers.count === 0 && this.#requests.size >= REQUESTS_MAX) return undefined;
    this.#requests.set(request, numbers);
    const number = numbers.returned.sort((a, b) => b - a).pop() ?? numbers.count++;
    return { key: digest(...this.#origin(), request, `${number}`), giveBack: () => numbers.returned.push(number) };
  }
}

/** The `hash` of the worker protocol. */
export function digest(...parts: string[]): string {
  const encoder = new TextEncoder();
  return hash("sha256", parts.map((part) => `${encoder.encode(part).length}:${part}`).join("")).slice(0, 32);
}
