// Decides whether a step may begin without asking the node, which saves a round trip.

import { sipHash } from "../nodes.ts";
import type { EarlierRequests, Fields, Frame, RunFrame } from "./frames.ts";

const SIP_KEY = 0x6d6573686e6f6465n;
let lastOffset = Date.now() - performance.now();
let slept = 0;

/** Monotonic milliseconds. `performance.now` stops while the machine sleeps, so jumps of the wall clock are added. */
export function clock(): number {
  const now = performance.now();
  const offset = Date.now() - now;
  if (offset - lastOffset > 5) slept += offset - lastOffset;
  lastOffset = offset;
  return Math.floor(now + slept);
}

export function keyedDigest(...parts: string[]): string {
  const encoder = new TextEncoder();
  const bytes = encoder.encode(parts.map((part) => `${encoder.encode(part).length}:${part}`).join(""));
  return [0n, 1n].map((half) => sipHash(bytes, SIP_KEY, half).toString(16).padStart(16, "0")).join("");
}

/** What a step's function learns from `execute`. Most never ask, and a derived value takes a hash. */
export interface Permit {
  idempotencyKey(): string;
  traceparent(): string | undefined;
  wantsInput: boolean;
  requests?: EarlierRequests | undefined;
}

export class Grant {
  /** How many `cancel` and `note` frames the execution has sent. */
  barriers = 0;
  readonly #run: RunFrame;
  #until = 0;
  #after = 0;

  constructor(run: RunFrame) {
    this.#run = run;
    this.renew(run);
  }

  renew(frame: Frame): void {
    if (frame.until !== undefined) [this.#until, this.#after] = [frame.until, frame.after ?? 0];
  }

  /** For a step that the journal does not know, beside `open` other requests. */
  allows(step: Fields, open: number): boolean {
    const grant = this.#run.grant;
    if (!grant || step.once || step.eager || step.undo) return false;
    if (grant.ask.includes(step.kind as string) || open >= grant.open_max) return false;
    return this.#after === this.barriers && clock() < this.#until;
  }

  permit(key: string, firstKey: string): Permit {
    const { grant, traceparent } = this.#run;
    const withOwnSpan = (part: string, place: number) => (place === 2 ? keyedDigest(part, key).slice(0, 16) : part);
    return {
      idempotencyKey: () => keyedDigest(grant?.seed ?? "", firstKey),
      traceparent: () =>
        grant?.spans ? traceparent?.split("-").map(withOwnSpan).join("-") : (traceparent ?? undefined),
      wantsInput: grant?.record_input ?? false,
    };
  }
}
