// A client's WebSocket. Tests/processes/workers/test_client_connections.py has its window and its slots under faults.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { Attempt, type Outgoing } from "../src/client/attempt.ts";
import { Channel } from "../src/client/channel.ts";
import { keyOf, Slots } from "../src/client/slots.ts";
import type { Wire } from "../src/client/wire.ts";
import { Client, rawCall } from "../src/index.ts";
import { startNode } from "./helpers.ts";
import { startProxy } from "./proxy.ts";

const { url, token, stop } = await startNode();
after(stop);
const echo = (body: unknown) => rawCall("/meshnode/echo/a", body);

test("bodies of any size and kind arrive whole", async () => {
  const client = new Client({ url, token });
  for (const size of [0, 3, 256 << 10, 900_000]) {
    const bytes = Uint8Array.from({ length: size }, (_, index) => index * 7);
    await client.kv.put("bytes", bytes);
    assert.deepEqual((await client.kv.entry("bytes")).value, bytes);
  }
  const texts = [null, "é\n\u2028".repeat(30_000), "語".repeat(100_000), ...Array(6).fill("語".repeat(80_000))];
  assert.deepEqual(await Promise.all(texts.map((text) => client.ask(echo(text)))), texts);
});

test("a revoked key ends its subscription", async () => {
  const headers = { Authorization: `Bearer ${token}` };
  const body = JSON.stringify({ name: "brief", role: "admin" });
  const { key } = await (await fetch(`${url}/v1/apikeys`, { method: "POST", headers, body })).json();
  const client = new Client({ url, token: key });
  const events = client.subscribe({ subject: "news" });
  const [first] = await Promise.all([events.next(), client.publish("news", 1)]);
  assert.equal(first.value, 1);
  await fetch(`${url}/v1/apikeys/brief`, { method: "DELETE", headers });
  await assert.rejects(events.next(), { code: "connection_denied" });
  await assert.rejects(client.ask(echo(1)), { code: "connection_denied" });
});

test("a client uses HTTP behind a proxy that refuses the upgrade, and through a fetch of the program", async (context) => {
  const proxy = await startProxy(url);
  context.after(proxy.close);
  assert.equal(await new Client({ url: proxy.url, token }).ask(echo(1)), 1);
  assert.match(proxy.requests[0]?.headers["idempotency-key"] ?? "", /^~[0-9a-f]{32}\.0\.1$/);

  const [{ fetch: send }, seen] = [globalThis, [] as unknown[]];
  context.after(() => Object.assign(globalThis, { fetch: send }));
  globalThis.fetch = (address, options) => {
    seen.push(address);
    return send(address, options);
  };
  assert.equal(await new Client({ url, token }).ask(echo(2)), 2);
  assert.deepEqual(seen, [`${url}/v1/call/meshnode/echo/a`]);
});

test("a client finds the token of a restarted node again", async (context) => {
  const data = mkdtempSync(`${tmpdir()}/meshnode-`);
  context.after(() => rmSync(data, { recursive: true }));
  const announce = () => writeFileSync(`${data}/addresses.json`, JSON.stringify({ http: url, pid: process.pid }));
  announce();
  writeFileSync(`${data}/admin.token`, token);
  const [{ fetch: send }, statuses] = [globalThis, [] as number[]];
  context.after(() => Object.assign(globalThis, { fetch: send }));
  globalThis.fetch = async (address, options) => {
    if (statuses.length === 0) rmSync(`${data}/addresses.json`);
    else announce();
    const response = statuses.length === 0 ? new Response("", { status: 503 }) : await send(address, options);
    statuses.push(response.status);
    return response;
  };
  assert.equal(await new Client({ url, data }).ask(echo(1)), 1);
  assert.deepEqual(statuses, [503, 401, 200]);
  await assert.rejects(new Client({ url, data: `${data}/other` }).ask(echo(1)), { code: "connection_denied" });
});

test("a silent node is left, except by what cannot be repeated", async () => {
  const wire = { heard: 0, closed: new Promise<void>(() => {}), send() {}, async close() {}, onMessage(_: string) {} };
  let tick = () => {};
  const everySecond = (action: () => void) => {
    tick = action;
    return () => {};
  };
  const opened = Promise.resolve<Wire>(wire);
  const channel = new Channel({ open: () => opened, soon: (action) => action(), everySecond }, { url }, () => {});
  await opened;
  const request = { method: "GET", path: "/", body: undefined, headers: () => ({}), actor: undefined, waits: false };
  const send = (once: boolean) => channel.send({ ...request, once } satisfies Outgoing, 0, new Attempt());
  const [once, repeatable] = [send(true), send(false)];
  for (let second = 0; second < 30; second++, wire.heard++) tick();
  assert(channel.isUsable);
  for (let second = 0; second < 10; second++) tick();
  await assert.rejects(repeatable, { wasSent: true, isSilence: true });
  wire.onMessage('{"id":1,"status":200,"body":"late"}');
  assert.deepEqual([(await once)?.value, channel.isUsable], ["late", false]);
});

test("a browser probes a quiet node, and leaves one that does not answer", async (context) => {
  const sent: string[] = [];
  const send = (line: string) => void sent.push(line);
  const wire = { heard: 0, closed: new Promise<void>(() => {}), send, async close() {}, onMessage(_: string) {} };
  let [tick, time] = [() => {}, Date.now()];
  const { now } = Date;
  context.after(() => Object.assign(Date, { now }));
  Date.now = () => time;
  const everySecond = (action: () => void) => {
    tick = action;
    return () => {};
  };
  const wait = (seconds: number) => {
    for (let second = 0; second < seconds; second++, tick()) time += 1000;
  };
  const opened = Promise.resolve<Wire>(wire);
  const platform = { isBrowser: true, open: () => opened, soon: (action: () => void) => action(), everySecond };
  const channel = new Channel(platform, { url }, () => {});
  await opened;
  const request = { method: "GET", path: "/", body: undefined, headers: () => ({}), actor: undefined };
  const stream = channel.send({ ...request, waits: true, once: false }, 0, new Attempt());
  wait(20);
  assert.deepEqual(sent.slice(1), ['{"id":2,"method":"GET","path":"/healthz"}']);
  wire.heard++;
  wait(24);
  assert.deepEqual([sent.length, channel.isUsable], [3, true]);
  wait(1);
  await assert.rejects(stream, { isSilence: true });
});

test("slots are reused only after an answer, and a new id follows the last", () => {
  const slots = new Slots();
  const take = () => slots.take("/a");
  const [first, second] = [take(), take()];
  slots.finish(second, true);
  assert.equal(keyOf(take()), `~${first.client}.1.2`);
  slots.finish(second, false);
  const keys = Array.from({ length: 65_535 }, () => keyOf(take()).replace(first.client, "first"));
  assert.deepEqual([keys[0], keys.at(-2)], ["~first.2.1", "~first.65535.1"]);
  assert.match(keys.at(-1) ?? "", /^~[0-9a-f]{32}\.0\.1$/);
});

test("an actor gets its own slot again, and the actors beyond a limit share one", () => {
  const slots = new Slots();
  const call = (actor: number) => {
    const slot = slots.take(`/a/${actor}`);
    slots.finish(slot, true);
    return slot.index;
  };
  const round = () => Array.from({ length: 100 }, (_, actor) => call(actor));
  const expected = Array.from({ length: 100 }, (_, actor) => (actor <= 64 ? actor : 0));
  assert.deepEqual([round(), round()], [expected, expected]);
});
