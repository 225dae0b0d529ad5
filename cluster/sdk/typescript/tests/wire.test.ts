// Whether a client in Node uses its WebSocket.

import assert from "node:assert/strict";
import { test } from "node:test";
import { platform } from "../src/client/wire.ts";

const node = { url: "http://127.0.0.1:7950" };
// This loads Node's `fetch`, which installs its default dispatcher.
await fetch("data:,");

test("a program that has used fetch keeps the WebSocket", () => {
  assert(platform(node));
});

for (const version of [1, 2]) {
  test(`a program with its own dispatcher of version ${version} uses HTTP`, (context) => {
    const key = Symbol.for(`undici.globalDispatcher.${version}`);
    const original = Reflect.get(globalThis, key);
    context.after(() => Reflect.set(globalThis, key, original));
    Reflect.set(globalThis, key, new (class ProxyAgent {})());
    assert.equal(platform(node), undefined);
  });
}
