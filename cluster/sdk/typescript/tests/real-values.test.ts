// A function gets neither a cut answer nor a redacted value in place of the real one.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { after, test } from "node:test";
import { startTestMesh } from "../src/testing.ts";
import { agent } from "../src/worker/index.ts";

const KEY = "made-up-Key-0123456789";
const model = createServer((_, response) => {
  response.end(JSON.stringify({ choices: [{ message: { content: "It is" }, finish_reason: "length" }] }));
});
await new Promise<void>((resolve) => model.listen(0, "127.0.0.1", resolve));

const translate = agent({
  name: "translate",
  input: { type: "boolean" },
  run: (partial, ctx) => ctx.chat("openai:any", "Hi", { partial }),
});
const provision = agent({
  name: "provision",
  run: (_, ctx) => ctx.step("settings", () => `key=${KEY}`),
});
const mesh = await startTestMesh({
  agents: [translate, provision],
  env: {
    MESHLOCAL_PARTITIONS: "8",
    OPENAI_BASE_URL: `http://127.0.0.1:${model.address().port}`,
    OPENAI_API_KEY: KEY,
    no_proxy: "127.0.0.1",
  },
});
after(async () => {
  await mesh.stop();
  model.close();
  model.closeAllConnections();
});

test("a chat returns a cut answer only with the option partial", async () => {
  await assert.rejects(mesh.call(translate, false), { code: "model_truncated" });
  assert.equal(await mesh.call(translate, true), "It is");
});

test("a step that returns a secret fails", async () => {
  await assert.rejects(mesh.call(provision, null), { code: "invalid_output", message: /contains a secret/ });
});
