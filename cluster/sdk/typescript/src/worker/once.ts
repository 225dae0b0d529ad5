// Keeps an inner `once` step from executing again under another key.
//
// An interrupted step executes again, and its function may then take another path, as when its own I/O times out at
// another `await`. Keys only count the steps of a name, so the `once` step of the earlier execution can come up as a new
// one. The run then stalls. There are two signs of that: another step has taken the recorded step's key, or the function
// passes that key by.

import type { Host, ScopeRequest, StepTry } from "./host.ts";
import type { OnceNote } from "./notes.ts";
import { isSameSite } from "./site.ts";

const POLL_MS = 20;
/** The function may still reach the recorded step, after a lookup or a child's chunk. */
const DEADLINE_MS = 10_000;
const ADVICE =
  "give each inner step a name of its own or an `input`, and put I/O that chooses between steps into an inner step";

/** What the guard needs of a `Scope`. */
interface Place<S> {
  readonly step: StepTry<S> | undefined;
  readonly prefix: string;
  readonly isStalled: boolean;
}

/** The last part of a key, without its number. */
const nameIn = (key: string) => key.slice(key.lastIndexOf("/") + 1).split("#")[0] as string;

export class OnceGuard<S extends Place<S>> {
  readonly #execution: Host<S>;
  /** The keys of the inner requests of this execution. */
  readonly #asked = new Set<string>();
  /** The steps that have taken the key of a step from another site, with that site. */
  readonly #displacing: { step: StepTry<S>; site: string[] }[] = [];
  #sites: Map<string, string[]> | undefined;
  #keysByName: Map<string, string[]> | undefined;

  constructor(execution: Host<S>) {
    this.#execution = execution;
  }

  /** Takes each request inside a step, and may stall the run. */
  note({ key, step }: ScopeRequest<S>): void {
    const { frame, journal } = this.#execution;
    if (journal.ended.size + journal.open.size === 0) return;
    this.#asked.add(key);
    const site = this.#recordedSites().get(key);
    if (!site || !step?.plan.site || isSameSite(site, step.plan.site.parts, frame.changed)) return;
    this.#displacing.push({ step, site });
    // Changed code may have rewritten the step. Two places take the same step if its function and its input are equal.
    if (frame.changed || (step.plan.fields.digest !== undefined && site[0] === step.plan.site.parts[0])) return;
    const problem = `the inner step ${key} would get the result of another of its name, since the step around it took another path`;
    this.#execution.stall(step.outer, key, `${problem}; ${ADVICE}`, step.plan.site.trace);
  }

  /** Calls `send` for a new inner `once` step, now or later, unless the run must stall. */
  admit(step: StepTry<S>, send: () => void, deadline = performance.now() + DEADLINE_MS): void {
    const execution = this.#execution;
    if (step.isOver || execution.isOver) return;
    const levels = innerLevels(step);
    const displaced = this.#displaced(levels);
    const rival = displaced ?? this.#unasked(step, levels);
    if (rival === undefined) {
      execution.notes.add(noteOf(step, levels));
      send();
    } else if (displaced === undefined && !execution.root.isStalled && performance.now() < deadline) {
      execution.tell("busy", step.key);
      setTimeout(() => this.admit(step, send, deadline), POLL_MS);
    } else {
      const problem = `the new step ${step.key} may have executed as ${rival}, when the step around it took another path`;
      const reason = `${problem}; it is marked 'once', so it was not executed again; ${ADVICE}`;
      execution.stall(step.outer, rival, reason, step.plan.site?.trace);
      // The node waits for the end of each step in progress, unless a stall lies inside it.
      execution.tell("stall", step.key, { reason: "it is held back" });
    }
  }

  /** The key that one of these steps had in an earlier execution, if another step has taken it. */
  #displaced(levels: StepTry<S>[]): string | undefined {
    const found = this.#displacing.find(({ step, site }) =>
      levels.some(
        (level) =>
          level !== step &&
          level.outer === step.outer &&
          nameIn(level.key) === nameIn(step.key) &&
          level.plan.fields.digest === step.plan.fields.digest &&
          level.plan.site !== undefined &&
          isSameSite(site, level.plan.site.parts, this.#execution.frame.changed),
      ),
    );
    return found?.step.key;
  }

  /** A recorded step of this name, if the functions around the new step have asked neither for it nor for a step around it. */
  #unasked(step: StepTry<S>, levels: StepTry<S>[]): string | undefined {
    const isPassedBy = (key: string, { prefix }: S) =>
      key.startsWith(prefix) && !this.#asked.has(prefix + key.slice(prefix.length).split("/")[0]);
    return this.#recordedKeys(nameIn(step.key)).find((key) => levels.some(({ outer }) => isPassedBy(key, outer)));
  }

  /** The node itself matches the steps that a retry has copied. */
  #recordedKeys(name: string): string[] {
    const { order } = this.#execution.frame;
    this.#keysByName ??= Map.groupBy(order ? [...order.ended.slice(order.copied), ...order.open] : [], nameIn);
    return this.#keysByName.get(name) ?? [];
  }

  /** A crash may have come between a note and its step. */
  #recordedSites(): Map<string, string[]> {
    const { notes, journal } = this.#execution;
    this.#sites ??= new Map(notes.once.flatMap(({ key, sites }) => (journal.has(key) ? sites : [])));
    return this.#sites;
  }
}

/** An inner step and the inner steps around it. */
function innerLevels<S extends Place<S>>(step: StepTry<S>): StepTry<S>[] {
  const around = step.outer.step;
  return around ? [step, ...innerLevels(around)] : [];
}

function noteOf<S>({ key }: StepTry<S>, levels: StepTry<S>[]): OnceNote & { needs: string[] } {
  const sites = levels.flatMap(({ key, plan }): OnceNote["sites"] => (plan.site ? [[key, plan.site.parts]] : []));
  return { kind: "once", key, needs: [key], sites };
}
