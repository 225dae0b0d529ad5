// A process that is a worker, or that checks its code against the open runs.

import { isFromEndedTurn } from "../actors/activation.ts";
import { LATE_WRITE_FIX } from "../actors/seal.ts";
import { MeshError } from "../errors.ts";
import { NO_NODE_HINT } from "../nodes.ts";
import { afterSilence } from "../silence.ts";
import { Connection } from "./connection.ts";
import { defaultLog } from "./log.ts";
import { handledLate } from "./pending.ts";
import { place } from "./scope.ts";
import { Socket } from "./socket.ts";
import { isUnwound } from "./unwinding.ts";
import { addressesOf, type Served, serviceOf, Worker, type WorkerOptions } from "./worker.ts";

const CHECK_SILENCE_MS = 120_000;

/** What an open run would do on this code. */
export interface CheckedRun {
  run: string;
  agent: string;
  version?: string | null;
  /** Null if the run would continue. */
  stalled: { step: string | null; reason: string; location?: string; hint?: string } | null;
  /** A worker of the run's own version is attached. */
  attached?: boolean;
}

type Collector = (agents: Iterable<Served>, options?: WorkerOptions) => void;
let collector: Collector | undefined;

/** @internal While `load` imports files, their calls of `serve` return at once, so that one worker serves them all. */
export async function collectServed(load: (add: Collector) => Promise<void>) {
  const found = { agents: [] as Served[], options: {} as WorkerOptions };
  collector = (agents, options) => {
    found.agents.push(...agents);
    Object.assign(found.options, options);
  };
  await load(collector);
  collector = undefined;
  return found;
}

/**
 * Serves agents and actors until SIGTERM or SIGINT, and then drains. A second signal ends the process at once.
 *
 * If the process has the argument `--check`, it prints the open runs that would stall on this code instead, and sets the
 * exit code to 1 if there are any.
 *
 * @example
 * await serve([triage, refund]);
 */
export async function serve(agents: Iterable<Served>, options: WorkerOptions = {}): Promise<void> {
  if (collector) return collector(agents, options);
  if (process.argv.includes("--check")) return report(await check(agents, options));
  const worker = new Worker(agents, options);
  const log = options.log ?? defaultLog;
  let isDraining = false;
  const drain = () => {
    if (isDraining) process.exit(1);
    isDraining = true;
    log("draining; signal again to exit at once");
    void worker.close();
  };
  const logLateWrite = (error: unknown) => log(`a late write is lost: ${(error as Error).stack}\n${LATE_WRITE_FIX}`);
  // A late write has changed nothing, so the process may go on. Any other uncaught error still ends it.
  const uncaughtExceptionMonitor = (error: unknown) => {
    if (isFromEndedTurn(error)) process.once("uncaughtException", logLateWrite);
  };
  // Node would end the process, and so interrupt every other run, for a promise that one run awaits too late.
  const tolerate = (error: unknown, promise: Promise<unknown>) => {
    if (isUnwound(error)) return;
    if (isFromEndedTurn(error)) return logLateWrite(error);
    const from = place.getStore();
    if (from?.scope.execution.lateCalls.noteUnhandled(from.scope)) return;
    const run = from?.scope.execution.frame.run;
    // In a step that takes no steps, it is a matter of the step's own I/O.
    if (from && (from.call > 0 || !from.scope.step)) from.scope.unawaited.noteRejection(promise, error);
    log(
      `${run ? `run ${run}` : "the process"} has a rejected promise that nothing awaits: ${(error as Error)?.stack ?? error}`,
    );
  };
  const rejectionHandled = (promise: Promise<unknown>) => handledLate.add(promise);
  const listeners = Object.entries({
    SIGTERM: drain,
    SIGINT: drain,
    unhandledRejection: tolerate,
    rejectionHandled,
    uncaughtExceptionMonitor,
  });
  for (const [event, listener] of listeners) process.on(event, listener);
  try {
    await worker.closed;
  } finally {
    for (const [event, listener] of listeners) process.off(event, listener);
  }
}

/**
 * Replays the open runs of these agents, and executes no step. It needs the role observer or admin.
 *
 * @example
 * const stalled = (await check([refund])).filter((run) => run.stalled);
 */
export async function check(agents: Iterable<Served>, options: WorkerOptions = {}): Promise<CheckedRun[]> {
  // A run that fails in the check does not fail in the mesh.
  const service = serviceOf(agents, { ...options, log: () => {} });
  let failure: unknown = new MeshError("connection_failed", "no node runs on this machine", { hint: NO_NODE_HINT });
  for (const node of addressesOf(options)) {
    const socket = await Socket.open(node, "/v1/workers/check").catch((error) => {
      failure = error;
    });
    if (!socket) continue;
    const connection = new Connection(socket, node.url, service);
    const runs: CheckedRun[] = [];
    const done = Promise.withResolvers<undefined>();
    const arm = () => afterSilence(CHECK_SILENCE_MS, () => connection.leave("has sent nothing for two minutes"));
    let disarm = arm();
    connection.onFrame = ({ type, ...run }) => {
      disarm();
      disarm = arm();
      if (type === "checked") runs.push(run as unknown as CheckedRun);
      if (type === "check_done") done.resolve(undefined);
    };
    try {
      const error = await Promise.race([done.promise, connection.ending.promise]);
      if (error) throw error;
      return runs;
    } finally {
      disarm();
      await connection.leave("was left");
    }
  }
  throw failure;
}

function report(runs: CheckedRun[]): void {
  for (const { run, agent, version, stalled, attached } of runs) {
    if (!stalled) continue;
    const facts = [stalled.reason, stalled.location && `at ${stalled.location}`, stalled.hint]
      .filter(Boolean)
      .join("; ");
    const own = `a worker of ${version ? `its version ${version}` : "its own code"}`;
    const advice = attached ? ` (${own} is still attached; keep that until the run has ended)` : "";
    const line = `run ${run} of ${agent} would stall${stalled.step ? ` at ${stalled.step}` : ""}: ${facts}${advice}`;
    console.log(line.replace(/\p{Cc}/gu, " "));
  }
  const stalls = runs.filter((run) => run.stalled).length;
  console.log(
    `checked ${runs.length} open run${runs.length === 1 ? "" : "s"}; ${stalls || "none"} would stall on this code`,
  );
  if (stalls > 0) process.exitCode = 1;
}
