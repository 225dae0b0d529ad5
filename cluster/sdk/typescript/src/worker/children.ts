// Calls of other agents, and of actors.

import type { Call } from "../actors/call.ts";
import type { Agent } from "../agent-type.ts";
import { MeshError } from "../errors.ts";
import { inputFor, outputOf } from "../round-trip/agents.ts";
import { encode } from "../values.ts";
import { checkOptions, count, text, timeLeft } from "./options.ts";
import { all } from "./pending.ts";
import type { Scope } from "./scope.ts";
import { pausesOf, type Retry } from "./steps.ts";

// Another try would fail in the same way, defy a cancel, or repeat an effect.
const FINAL = ["invalid_input", "invalid_output", "too_large", "budget_exceeded", "child_canceled", "outcome_unknown"];

export interface CallOptions {
  session?: string;
  /** Variables that the child gets beside its input. */
  context?: Record<string, unknown>;
  timeoutMs?: number;
  /** A limit for the child and all its children. */
  budget?: { tokens?: number; cost?: number; steps?: number; descendants?: number };
  /** Cancels the child. The call then rejects with the signal's reason. */
  signal?: AbortSignal;
}

export interface TraverseOptions<Settle extends boolean = boolean> extends CallOptions {
  /** How many children run at once. The default is 200. */
  concurrency?: number;
  /** A failed child continues after a durable pause, and keeps its completed steps. */
  retry?: number | Retry;
  /** With `retry`, a failed child starts from its beginning instead, and repeats its effects. */
  fresh?: boolean;
  /** Return each child's outcome as `Promise.allSettled` does, instead of failing with the first error. */
  settle?: Settle;
}

export interface ActorCallOptions {
  /** By default the call waits without a limit. A timeout does not take the message back. */
  timeoutMs?: number;
  /** Ends the wait, which then rejects with the signal's reason. The message is not taken back. */
  signal?: AbortSignal;
}

/** Those of an `actor` frame. */
export function actorFields(
  { path, method, json }: Call,
  options: { timeoutMs?: number; delayMs?: number },
  wait: boolean,
) {
  const times = {
    timeout_ms: timeLeft(options.timeoutMs, "timeoutMs"),
    delay_ms: timeLeft(options.delayMs, "delayMs", 0),
  };
  return { name: method?.name ?? "message", path, method: method?.name, args: JSON.parse(json), wait, ...times };
}

/** Those of a `call` frame. They are a copy, since a replay may send them after the caller has changed the input. */
export function childFields(agent: Agent | string, input: unknown, options: CallOptions) {
  const name = text(typeof agent === "object" ? agent?.name : agent, "the agent or its name");
  const { session, context, budget } = options;
  if (budget) checkOptions(budget, "tokens cost steps descendants", "a budget");
  if (!((budget?.cost ?? 0) >= 0)) throw new RangeError("a budget's cost is a number that is not negative");
  return {
    agent: name,
    input: JSON.parse(inputFor(agent, name, input)),
    session: session === undefined ? undefined : text(session, "a session"),
    context: context && JSON.parse(encode({ ...context }, `the context for '${name}'`)),
    timeout_ms: timeLeft(options.timeoutMs, "timeoutMs"),
    budget: budget && {
      tokens: count(budget.tokens, "a budget's tokens", 0),
      cost: budget.cost && Number(budget.cost),
      steps: count(budget.steps, "a budget's steps", 0),
      descendants: count(budget.descendants, "a budget's descendants", 0),
    },
  };
}

/** Checks the arguments, and returns the function that calls the children. Each item has its index in its key. */
export function traverse(inputs: Iterable<unknown>, agent: Agent | string, options: TraverseOptions) {
  checkOptions(options, "concurrency retry fresh settle session context timeoutMs budget signal", "ctx.traverse");
  if (typeof inputs !== "object" || !inputs?.[Symbol.iterator]) {
    throw new TypeError("ctx.traverse takes a list of inputs, and then an agent");
  }
  const children = Array.from(inputs, (input) => childFields(agent, input, options));
  const concurrency = count(options.concurrency ?? 200, "concurrency");
  const pauses = pausesOf(options.retry, FINAL);
  return async (scope: Scope, key: string): Promise<unknown[]> => {
    const { execution } = scope;
    const failure = new AbortController();
    const signal = options.signal ? AbortSignal.any([failure.signal, options.signal]) : failure.signal;
    const call = async (fields: (typeof children)[number], item: number) => {
      const tries: string[] = [];
      for (let [attempt, own] = [1, `${key}.${item}`]; ; own = `${key}.${item}~${++attempt}`) {
        const frame = tries.length && !options.fresh ? { ...fields, earlier_tries: [...tries] } : fields;
        tries.push(own);
        try {
          const { value } = await execution.wait(scope, "call", own, frame, signal);
          return outputOf(agent, value, `the output of '${fields.agent}'`);
        } catch (error) {
          if (signal.aborted || !(error instanceof MeshError)) throw error;
          const ms = pauses(error, attempt);
          const details = { ...error.details, item };
          if (ms === undefined) throw Object.assign(error, { message: `${error.message} (item ${item})`, details });
          await execution.wait(scope, "sleep", `${key}.${item}~${attempt + 1}~wait`, { ms }, signal);
        }
      }
    };
    const results: unknown[] = Array(children.length);
    const queue = children.entries();
    const work = async () => {
      for (const [item, fields] of queue) {
        try {
          const value = await call(fields, item);
          results[item] = options.settle ? { status: "fulfilled", value } : value;
        } catch (reason) {
          if (!options.settle) failure.abort(reason);
          signal.throwIfAborted();
          results[item] = { status: "rejected", reason };
        }
      }
    };
    await all(Array.from({ length: Math.min(concurrency, children.length) }, work));
    return results;
  };
}
