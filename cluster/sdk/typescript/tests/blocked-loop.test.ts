// A program blocks its event loop for longer than the limits for a node's answer, while the node is well.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { after, test } from "node:test";
import { setImmediate } from "node:timers";
import { setTimeout as pause } from "node:timers/promises";
import { BrowserWire } from "../src/client/browser-wire.ts";
import { Deadline } from "../src/client/deadline.ts";
import { Transport } from "../src/client/transport.ts";
import { Client, rawCall } from "../src/index.ts";
import { untilSilence } from "../src/silence.ts";
import { until } from "./helpers.ts";

const BLOCK_MS = 10_500;
const token = "token";

const node = spawn(process.execPath, [`${import.meta.dirname}/prompt-node.ts`], { stdio: ["pipe", "pipe", "inherit"] });
after(() => node.kill("SIGKILL"));
let printed = "";
node.stdout.on("data", (bytes) => {
  printed += new TextDecoder().decode(bytes);
});
const url = await until("the node listens", () => /^(\S+)\n/.exec(printed)?.[1]);

/** The value or the error. */
const outcomeOf = <T>(work: Promise<T>) => work.catch((error) => error);
const openInBrowser = (prefix: string) => BrowserWire.open({ url: url + prefix, token }, "/v1/connect");
const getOverHttp = (timeoutMs: number) =>
  new Transport({ url: [`${url}/first`, `${url}/second`], token }).json(
    { path: "/v1/agents", needsHttp: true },
    new Deadline("the request", { timeoutMs }),
  );

// All tests share one block.
const behindProxy = outcomeOf(openInBrowser("/proxy"));
await until("the browser checks the node's health", () => printed.includes("/proxy/healthz"));
// After this phase of the loop, Node runs the timers before it reads its sockets.
await new Promise<void>((resolve) => setImmediate(resolve));
const inNode = outcomeOf(new Client({ url, token }).ask(rawCall("/echo/a", null), { timeoutMs: 120_000 }));
const inBrowser = outcomeOf(openInBrowser("/browser").then((wire) => wire.close()));
const overHttp = outcomeOf(getOverHttp(120_000));
const hasty = outcomeOf(new Deadline("the wait", { timeoutMs: 9000 }).within(pause(BLOCK_MS + 4000)));
// The requests arm their timers in microtasks, and the loop gets no chance to read an answer.
for (let turn = 0; turn < 100; turn++) await Promise.resolve();
Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BLOCK_MS);

test("a client in Node keeps its WebSocket", async () => {
  assert.equal(await inNode, "WebSocket");
});

test("a browser keeps its first WebSocket", async () => {
  assert.equal(await inBrowser, undefined);
  assert.doesNotMatch(printed, /browser\/healthz/);
});

test("a browser does not take a node behind a proxy for unreachable", async () => {
  assert.deepEqual((await behindProxy).details, { status: 400 });
});

test("a request over HTTP stays with its node", async () => {
  assert.equal(await overHttp, "HTTP /first/v1/agents");
});

test("the block counts against the caller's own limit", async () => {
  assert.equal((await hasty)?.code, "timeout");
});

test("a limit ends while the loop runs", async () => {
  const began = performance.now();
  await untilSilence(1200, (signal) => new Promise((resolve) => signal.addEventListener("abort", resolve)));
  assert(performance.now() - began > 1100);
});
