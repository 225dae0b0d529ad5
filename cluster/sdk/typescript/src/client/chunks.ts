import { type MeshError, sdkError } from "../errors.ts";
import { canonical } from "../values.ts";

/**
 * Turns a stream that can withdraw chunks into one that cannot. After a reset, it drops what the new attempt repeats.
 * Text may be split differently the second time.
 */
export class ChunkFilter {
  #delivered = new Map<string, unknown[]>();
  /** What a new attempt must repeat, with the next chunk last. */
  readonly #expected = new Map<string, unknown[]>();
  /** The chunks that no reset has withdrawn. */
  #valid: { step: string; chunk: unknown }[] = [];

  reset(key: string | null): void {
    const step = firstTry(key);
    this.#expected.set(step, (this.#delivered.get(step) ?? []).filter((chunk) => chunk !== "").reverse());
    this.#valid = this.#valid.filter((each) => each.step !== step);
  }

  /** The part of the chunk that is new, if any, or undefined if it contradicts what was delivered. */
  accept(key: string | null, chunk: unknown): unknown[] | undefined {
    const step = firstTry(key);
    this.#valid.push({ step, chunk });
    const expected = this.#expected.get(step) ?? [];
    let rest = chunk;
    while (expected.length > 0) {
      const old = expected.pop();
      if (typeof old !== "string" || typeof rest !== "string")
        return canonical(old) === canonical(rest) ? [] : undefined;
      if (old.startsWith(rest)) {
        if (old.length > rest.length) expected.push(old.slice(rest.length));
        return [];
      }
      if (!rest.startsWith(old)) return undefined;
      rest = rest.slice(old.length);
    }
    this.#note(step, rest);
    return [rest];
  }

  /** Whether every withdrawn chunk has been repeated. */
  get isComplete(): boolean {
    return [...this.#expected.values()].every((chunks) => chunks.length === 0);
  }

  /** All chunks that count, for a reader that drops those it has. */
  startOver(): unknown[] {
    this.#expected.clear();
    this.#delivered = new Map();
    for (const { step, chunk } of this.#valid) this.#note(step, chunk);
    return this.#valid.map(({ chunk }) => chunk);
  }

  #note(step: string, chunk: unknown): void {
    const chunks = this.#delivered.get(step) ?? [];
    chunks.push(chunk);
    this.#delivered.set(step, chunks);
  }
}

export function sequenceError(agent: string, run: string): MeshError {
  const message = `'${agent}' was interrupted, and then streamed something other than it had before`;
  const hint = "give stream() an `onReset` that clears what it has shown, or wait for the run's result";
  return sdkError("chunk_sequence_error", message, { agent, run, hint });
}

/** A further try of a step replaces the chunks of the one before. */
export const firstTry = (step: string | null): string => (step ?? "").replace(/(#\d+)~\d+$/, "$1");
