// Executes a run once for each of its steps' boundaries, with a crash of the worker there.

import { setImmediate } from "node:timers";
import type { Agent } from "./agent-type.ts";
import type { Question } from "./client/types.ts";
import { MeshError } from "./errors.ts";
import type { ChatRequest } from "./scripted-model.ts";
import { skippingSleeps } from "./skipped-sleeps.ts";
import { startTappedMesh, type TestMesh, type TestMeshOptions } from "./test-mesh.ts";
import type { Tap } from "./worker/connection.ts";
import type { Fields } from "./worker/frames.ts";
import { checkOptions } from "./worker/options.ts";

/** `before` is after the step's function has ended and before its result is recorded. `after` is just after that. */
export interface Crash {
  agent: string;
  step: string;
  when: "before" | "after";
}

export interface CrashOptions extends Pick<TestMeshOptions, "replies" | "flags" | "env"> {
  /** The other agents and the actors that the run calls. */
  agents?: TestMeshOptions["agents"];
  /** A list to which the code under test appends what it does. Each trial starts with it empty. */
  effects?: unknown[];
  /** Plays the person who is asked. */
  answer?: (question: Question) => unknown;
  /** They are sent at the start. */
  signals?: readonly (readonly [name: string, input?: unknown])[];
  /** For each trial. The default is 60,000. */
  timeoutMs?: number;
}

/** One run with at most one crash. */
export interface Trial<Output = unknown> {
  /** Undefined in the first trial, and in one that has taken another path and not reached its crash. */
  crash: Crash | undefined;
  output: Output | undefined;
  /** The run's failure. The code is `stalled` if its replay did not fit the journal. */
  error: MeshError | undefined;
  effects: unknown[];
}

/**
 * Runs an agent without a crash, and then again for each boundary of that run and its children. It skips sleeps.
 *
 * @example
 * for (const trial of await crashAtEveryStep(order, { item: "tea" })) assert.equal(trial.output, "shipped");
 */
export async function crashAtEveryStep<Input, Output>(
  agent: Agent<Input, Output>,
  input: NoInfer<Input>,
  options: CrashOptions = {},
): Promise<Trial<Output>[]> {
  checkOptions(options, "agents effects answer signals timeoutMs replies flags env", "crashAtEveryStep");
  const { agents = [], effects = [], replies = [], flags, env } = options;
  let [seen, planned, crashed] = [new Map<string, Crash>(), "", undefined as Crash | undefined];
  let [restarted, isStarting] = [Promise.resolve(), true];
  const sleeps = skippingSleeps(
    () => mesh,
    () => isStarting,
  );
  const tap: Tap = (send) => {
    const names = new Map<unknown, string>();
    let isDead = false;
    const inner = sleeps.tap((frame) => isDead || send(frame));
    const pass = ({ id, key }: Fields, when: Crash["when"]) => {
      const crash = { agent: names.get(id) ?? "", step: String(key), when };
      seen.set(JSON.stringify(crash), crash);
      if (isDead || crashed || JSON.stringify(crash) !== planned) return;
      [isDead, crashed] = [true, crash];
      restarted = new Promise<void>((resolve) => setImmediate(resolve)).then(() => mesh.restartWorker());
    };
    return {
      send(frame) {
        if (frame.type === "end") pass(frame, "before");
        inner.send(frame);
      },
      admits(frame) {
        if (frame.type === "run") names.set(frame.id, String(frame.agent));
        if (frame.type === "result" || frame.type === "recorded") pass(frame, "after");
        return !isDead && inner.admits(frame);
      },
    };
  };
  let asked = 0;
  const reply = (request: ChatRequest) => {
    const next = typeof replies === "function" ? replies(request) : replies[asked++];
    if (next === undefined) throw new Error(`the test has no reply for model call ${asked}; add one to \`replies\``);
    return next;
  };
  const mesh: TestMesh = await startTappedMesh(
    { agents: [agent, ...agents], replies: reply, flags, env },
    tap,
    () => {},
  );
  const trial = async (crash: string): Promise<Trial<Output>> => {
    [seen, planned, crashed, asked, effects.length, isStarting] = [new Map(), crash, undefined, 0, 0, true];
    const run = await mesh.start(agent, input);
    for (const [name, value] of options.signals ?? []) await run.signal(name, value).catch(ignoreEnded);
    isStarting = false;
    sleeps.resume();
    const outcome = await outcomeOf<Output>(mesh, run.id, options, crash);
    await restarted;
    return { crash: crashed, ...outcome, effects: [...effects] };
  };
  try {
    const trials = [await trial("")];
    for (const crash of [...seen.keys()]) trials.push(await trial(crash));
    return trials;
  } finally {
    await restarted.finally(() => mesh.stop());
  }
}

function ignoreEnded(error: unknown): void {
  if (!(error instanceof MeshError && error.code === "conflict")) throw error;
}

/** It polls, since no event tells of a stall. */
async function outcomeOf<Output>(mesh: TestMesh, id: string, options: CrashOptions, crash: string) {
  const { answer, timeoutMs = 60_000 } = options;
  const [end, answered] = [performance.now() + timeoutMs, new Set<string>()];
  for (let run = mesh.run<Output>(id); performance.now() < end; await new Promise((go) => setTimeout(go, 20))) {
    const { ended, stalled, questions, continued_as: successor } = await run.get();
    if (successor) {
      run = mesh.run(successor);
    } else if (stalled) {
      await run.cancel();
      return { output: undefined, error: new MeshError("stalled", stalled.reason, { hint: stalled.hint }) };
    } else if (ended) {
      return await run.result().then(
        (output) => ({ output, error: undefined }),
        (error: MeshError) => ({ output: undefined, error }),
      );
    }
    for (const question of questions.filter((each) => !answered.has(each.id))) {
      if (!answer) throw new Error(`the run asks '${question.prompt}'; pass \`answer\` to crashAtEveryStep`);
      answered.add(question.id);
      await run.resume(await answer(question), { question }).catch(ignoreEnded);
    }
  }
  throw new Error(`the run did not end within ${timeoutMs} ms${crash && `; the crash was ${crash}`}`);
}
