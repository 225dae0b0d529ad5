// The worker of late-calls.test.ts. It has a process of its own, since the test runner takes any unhandled rejection.
// It executes each case against a stand-in for the node, and prints how the runs have ended.

import { setImmediate } from "node:timers";
import { setTimeout as pause } from "node:timers/promises";
import type { Definition } from "../src/worker/definition.ts";
import { Execution } from "../src/worker/execution.ts";
import type { Fields, Frame, Link } from "../src/worker/frames.ts";
import { agent, type Context } from "../src/worker/index.ts";

interface Scene {
  ctx: Context;
  /** Stands for I/O that ends after the step `outer`. */
  io: Promise<void>;
  /** Waits for `io`, and then takes the step `credit`. */
  transfer(signal?: AbortSignal): Promise<unknown>;
}

/** Takes the step `outer`. */
type Case = (scene: Scene) => Promise<unknown>;

const inStep =
  (body: (scene: Scene) => unknown, options = {}): Case =>
  (scene) =>
    scene.ctx.step("outer", () => body(scene), options);
const forget = inStep(({ transfer }) => void transfer());
const bounce = ({ ctx }: Scene) => ctx.step("bounce", () => Promise.reject(new Error("bounced")));

/** It awaits the transfer, but only after the transfer was refused. */
async function awaitLater({ io, transfer }: Scene): Promise<void> {
  const transferred = transfer();
  await io;
  await pause(5);
  await transferred;
}

/** The loser of a race ends after the step, and before the transfer goes on. */
const besideLoser =
  (lose: (scene: Scene, ended: Promise<void>) => Promise<unknown>, beside?: (scene: Scene) => unknown): Case =>
  async (scene) => {
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    let loser: Promise<unknown> | undefined;
    await scene.ctx.step("outer", () => {
      beside?.(scene);
      loser = lose(scene, ended);
      return Promise.race([loser, pause(1)]);
    });
    resolve();
    await loser?.catch(() => {});
  };

/** It begins a transfer, and awaits that after `first`. */
async function awaitAfter({ transfer }: Scene, first: () => Promise<unknown>): Promise<void> {
  const transferred = transfer();
  await first();
  await transferred;
}

export const forgotten: Record<string, Case> = {
  "a helper": forget,
  "a helper of an inner step": (scene) => scene.ctx.step("around", () => forget(scene)),
  "a helper that has taken a step": inStep(async ({ ctx, transfer }) => {
    const debited = ctx.step("debit", () => {});
    void debited.then(() => transfer());
    await debited;
  }),
  "a helper that wraps its error": inStep(
    ({ transfer }) => void transfer().catch(() => Promise.reject(new Error("no transfer"))),
  ),
  "Promise.all without await": inStep(({ transfer }) => void Promise.all([transfer(), transfer()])),
  "a callback": inStep(({ ctx, io }) => void io.then(() => void ctx.step("credit", () => {}))),
  "a helper after a race whose branches have ended": inStep(async ({ transfer }) => {
    await Promise.race([Promise.resolve(), Promise.resolve()]);
    void transfer();
  }),
  "a helper that handles its error": inStep(({ transfer }) => void transfer().catch(() => {})),
  "a helper with try and catch": inStep(async ({ transfer }) => {
    void (async () => {
      try {
        await transfer();
      } catch {}
    })();
  }),
  "a helper beside a loser that ends after the step": besideLoser(
    (_, ended) => ended,
    ({ transfer }) => void transfer(),
  ),
};

export const dropped: Record<string, Case> = {
  "the loser of a race": inStep(({ transfer }) => Promise.race([transfer(), pause(1)])),
  "a loser that awaits later": inStep((scene) => Promise.race([awaitLater(scene), pause(1)])),
  "the loser of Promise.any": inStep(({ transfer }) => Promise.any([transfer(), pause(1)])),
  "a branch beside a failed one": inStep((scene) => Promise.all([scene.transfer(), bounce(scene)])),
  "a branch beside a caught failure": inStep((scene) => Promise.all([scene.transfer(), bounce(scene)]).catch(() => {})),
  "a step that times out": inStep(({ transfer }) => transfer(), { timeoutMs: 1 }),
  "a step that returns after its timeout": inStep(({ transfer }) => pause(5).then(() => void transfer()), {
    timeoutMs: 1,
  }),
  "a step that is aborted": ({ ctx, transfer }) => {
    const controller = new AbortController();
    return Promise.all([
      ctx.step("outer", () => transfer(), { signal: controller.signal }),
      ctx.step("later", () => {}).then(() => controller.abort()),
    ]);
  },
  "a timeout without Promise.race": inStep(
    ({ transfer }) =>
      new Promise((resolve, reject) => {
        setTimeout(resolve, 1);
        transfer().then(resolve, reject);
      }),
  ),
  "a race with ctx.sleep and without Promise.race": inStep(
    ({ ctx, transfer }) =>
      new Promise((resolve, reject) => {
        ctx.sleep(1).then(resolve, reject);
        transfer().then(resolve, reject);
      }),
  ),
  "the loser of a race that is decided at once": inStep(({ transfer }) => Promise.race([transfer(), null])),
  "a loser that ends with a timeout of its own": async ({ ctx, transfer }) => {
    const { promise: limited, resolve, reject } = Promise.withResolvers<unknown>();
    await ctx.step("outer", () => {
      transfer().then(resolve, reject);
      return Promise.race([limited, null]);
    });
    resolve(null);
    await limited;
  },
  "a loser that fails before it awaits its helper": besideLoser((scene, ended) =>
    awaitAfter(scene, () => ended.then(() => Promise.reject(new Error("broken")))),
  ),
  "a loser that catches a refusal before it awaits its helper": besideLoser((scene, ended) =>
    awaitAfter(scene, () => ended.then(() => scene.ctx.step("debit", () => {}))).catch(() => {}),
  ),
  "a loser that catches a cancel before it awaits its helper": besideLoser((scene) =>
    awaitAfter(scene, () => scene.ctx.receive("never")).catch(() => {}),
  ),
  "a helper that is aborted": inStep(({ transfer }) => void transfer(AbortSignal.abort())),
  "a step that fails before it awaits its helper": inStep(async (scene) => {
    const transferred = scene.transfer();
    await bounce(scene);
    await transferred;
  }),
};

/** These lose an effect by mistake. Each looks just like the case of `dropped` that its comment names. */
export const ambiguous: Record<string, Case> = {
  // A timeout without Promise.race.
  "a helper that handles its error, in a step that waits": inStep(({ transfer }) => {
    transfer().catch(() => {});
    return pause(1);
  }),
  // A loser that awaits later.
  "a helper beside a loser that is still unfinished": inStep(({ transfer }) => {
    void transfer();
    return Promise.race([new Promise(() => {}), pause(1)]);
  }),
};

/** What the function does once it has let the transfer go on. */
const endings: Record<string, (ctx: Context) => unknown> = {
  waits: (ctx) => ctx.sleep(30),
  returns: () => {},
  continues: (ctx) => ctx.continueAsNew(null),
};

/** The `finish` frame of one run, and its warnings. */
function execute(take: Case, ending: string, ephemeral = false): Promise<Fields> {
  const { promise, resolve } = Promise.withResolvers<Fields>();
  const run = async (_: unknown, ctx: Context) => {
    const { promise: io, resolve: endIo } = Promise.withResolvers<void>();
    const transfer = (signal?: AbortSignal) => io.then(() => ctx.step("credit", () => {}, { signal }));
    await take({ ctx, io, transfer }).catch(() => {});
    endIo();
    await endings[ending]?.(ctx);
  };
  const warnings: unknown[] = [];
  const answer = (type: string, key: unknown, fields = {}) => execution.receive({ type, key, ...fields } as Frame);
  const send = ({ type, key, ms, message, value, error }: Fields) => {
    if (type === "step") setImmediate(() => answer("execute", key));
    if (type === "end") setImmediate(() => answer("result", key, { value, error }));
    if (type === "sleep") setTimeout(() => answer("result", key), ms as number);
    if (type === "warn") warnings.push(message);
    if (type === "finish" || type === "stall") resolve({ type, error, warnings });
  };
  const link: Link = { isDraining: false, send, flush() {}, backlog: () => undefined, log() {} };
  const order = { ended: [], optional: [], open: [], seen: 0, copied: 0, exact: true };
  const frame = {
    type: "run",
    key: "",
    id: 1,
    agent: "case",
    run: "r",
    attempt: 1,
    diagnostics: true,
    ephemeral,
    order,
  };
  const execution = new Execution(link, frame, agent({ name: "case", run }) as unknown as Definition, () => {});
  execution.start();
  return promise;
}

if (process.argv[1] === import.meta.filename) {
  const ends: Record<string, Fields> = {};
  // A forgotten promise must not end a process that has no listener.
  for (const [name, take] of Object.entries(forgotten)) {
    for (const ending of Object.keys(endings)) ends[`${name} ${ending}`] = await execute(take, ending);
    ends[`${name} ephemeral`] = await execute(take, "waits", true);
  }
  // Like `serve`. Some of these have always had a rejection that nothing handles.
  process.on("unhandledRejection", () => {});
  process.on("rejectionHandled", () => {});
  for (const [name, take] of Object.entries({ ...dropped, ...ambiguous })) ends[name] = await execute(take, "waits");
  console.log(JSON.stringify(ends));
}
