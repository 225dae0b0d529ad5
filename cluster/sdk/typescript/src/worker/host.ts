// What a scope needs of its execution and of its steps. `S` is `Scope`, which these types must not import.

import type { Definition } from "./definition.ts";
import type { DerivedKeys } from "./derived-keys.ts";
import type { Fields, Frame, Link, Outcome, RunFrame, Usage } from "./frames.ts";
import type { Permit } from "./grant.ts";
import type { Journal } from "./journal.ts";
import type { Notes } from "./notes.ts";
import type { Unawaited } from "./pending.ts";
import type { UnsentCalls } from "./unsent-calls.ts";
import type { Site } from "./site.ts";

/** A frame that waits for its outcome. */
export interface ScopeRequest<S> {
  readonly type: string;
  readonly key: string;
  readonly fields: Fields;
  readonly scope: S;
  readonly signal: AbortSignal | undefined;
  readonly step: StepTry<S> | undefined;
  readonly outcome: PromiseWithResolvers<Frame>;
  answer?: Frame;
  /** Where the function made it. For a request other than `ctx.step`, only a retry or changed code notes that. */
  trace?: Error | undefined;
}

/** `ActiveStep` implements and describes it. */
export interface StepTry<S> {
  readonly outer: S;
  readonly key: string;
  readonly plan: {
    readonly fields: Fields;
    readonly site?: Site | undefined;
    readonly trace?: Error;
    readonly shown?: { input: unknown } | undefined;
  };
  readonly unawaited: Unawaited;
  /** The keys of the actor steps inside it whose outcome is unknown. Another try would send their messages again. */
  readonly unanswered: Set<string>;
  readonly isLaterTry: boolean;
  readonly hasTimeout: boolean;
  readonly isWaiting: boolean;
  readonly isOver: boolean;
  readonly isComplete: boolean;
  readonly mayHaveRaced: boolean;
  usage: Usage | undefined;
  hasChunks: boolean;
  readonly keys: DerivedKeys | undefined;
  outcome: Outcome | undefined;
  execute(permit: Permit): Promise<void>;
  abort(reason?: unknown): void;
}

/** `Execution` implements and describes it. */
export interface Host<S> {
  readonly link: Link;
  readonly frame: RunFrame;
  readonly definition: Definition;
  readonly journal: Journal;
  readonly notes: Notes;
  readonly root: S;
  readonly undo: { expect(key: string, plan: object): void; checkReached(): void } | undefined;
  readonly onceGuard: { note(request: ScopeRequest<S>): void };
  readonly unawaited: Unawaited;
  readonly lateCalls: {
    readonly checked: Promise<void> | undefined;
    note(scope: S, what: string, call: Promise<unknown>): void;
    noteUnhandled(scope: S): boolean;
  };
  readonly signal: AbortSignal;
  readonly isOver: boolean;
  usage: Usage | undefined;
  send(request: ScopeRequest<S>): void;
  wait(scope: S, type: string, key: string, fields: Fields, signal?: AbortSignal): Promise<Frame>;
  lookUp(type: string, key: string, fields?: Fields): Promise<Frame>;
  tell(type: string, key: string, fields?: Fields): void;
  end(step: StepTry<S>, fields: Fields): void;
  cancel(key: string): void;
  blame<T>(error: T, key: string): T;
  stall(scope: S, key: string, reason: string, at?: Error): void;
  warn(message: string, key?: string): void;
  readonly unsent: UnsentCalls;
  halt(): Promise<never>;
  fail(error: unknown): void;
  finish(fields: Fields): void;
}
