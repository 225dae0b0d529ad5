// A worker and a page that esbuild has bundled into one file.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { Client } from "../src/index.ts";
import { startNode, until } from "./helpers.ts";

const ESBUILD = new URL(`${process.execPath}/../esbuild`, "file:").pathname;
const skip = !existsSync(ESBUILD) && !process.env.CI && "esbuild is not installed; run scripts/setup";

const node = await startNode();
const client = new Client({ url: node.url, token: node.token });
const root = mkdtempSync(`${tmpdir()}/meshnode-`);

after(async () => {
  rmSync(root, { recursive: true });
  await node.stop();
});

test("a page that imports an actor's definition needs none of Node's modules", { skip }, async () => {
  const sources = ["index", "actors/index"].map((name) => `${import.meta.dirname}/../src/${name}.ts`);
  const flags = ["--bundle", "--platform=browser", "--format=esm", `--outdir=${root}/page`, "--log-level=error"];
  const bundler = spawn(ESBUILD, [...sources, ...flags], { stdio: "inherit" });
  assert.equal(await new Promise((resolve) => bundler.on("exit", resolve)), 0);
});

for (const [format, extension] of Object.entries({ cjs: "cjs", esm: "mjs" })) {
  test(`a bundle in the format ${format} serves its agent`, { skip }, async (context) => {
    const [source, bundle] = [`${root}/${format}.ts`, `${root}/bundle.${extension}`];
    writeFileSync(
      source,
      `import { agent, serve } from "${import.meta.dirname}/../src/worker/index.ts";
      serve([agent({ name: "${format}", run: (_, ctx) => ctx.step("greet", () => "hi") })]);`,
    );
    const flags = ["--bundle", "--platform=node", `--format=${format}`, `--outfile=${bundle}`, "--log-level=error"];
    const bundler = spawn(ESBUILD, [source, ...flags], { stdio: "inherit" });
    assert.equal(await new Promise((resolve) => bundler.on("exit", resolve)), 0);

    const env = { ...process.env, MESHNODE_NODE: node.url, MESHNODE_API_KEY: node.token };
    const worker = spawn(process.execPath, [bundle], { env, stdio: ["ignore", "ignore", "inherit"] });
    context.after(() => worker.kill("SIGKILL"));
    await until("the worker serves", () => {
      assert.equal(worker.exitCode, null);
      return client.contract(format).catch(() => undefined);
    });
    assert.equal(await client.call(format, null), "hi");
  });
}
