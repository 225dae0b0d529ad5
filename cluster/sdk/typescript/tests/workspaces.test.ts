// `toolsOf` and the client of workspaces, on a real node.

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import * as fs from "node:fs/promises";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { type Member, writeArchive } from "../src/client/tar.ts";
import { getDirectory, putDirectory } from "../src/files.ts";
import { Client, type Workspace } from "../src/index.ts";
import { type Reply, startModel } from "../src/scripted-model.ts";
import { startTestMesh } from "../src/testing.ts";
import { agent, tool } from "../src/worker/index.ts";

const clock = tool({ name: "clock", run: () => "noon" });
const coder = agent({
  name: "coder",
  input: { type: "string" },
  run: (text, ctx) => ctx.chat("analyst", text, { system: "Be brief.", tools: [clock], toolsOf: "analyst" }),
});
const borrower = agent({
  name: "borrower",
  input: { type: "string" },
  run: (toolsOf, ctx) => ctx.chat("analyst", "Hi", { tools: [tool({ name: "read", run: () => "" })], toolsOf }),
});

const replies: Reply[] = [];
const model = await startModel(() => replies.shift() ?? "Done.");
const scratch = mkdtempSync(`${tmpdir()}/meshnode-files-`);
await fs.mkdir(`${scratch}/definitions/skills/haiku`, { recursive: true });
await fs.writeFile(
  `${scratch}/definitions/skills/haiku/SKILL.md`,
  "---\nname: haiku\ndescription: Writes short poems.\n---\nCount the syllables.\n",
);
await fs.writeFile(
  `${scratch}/definitions/analyst.yaml`,
  `apiVersion: meshnode/v1
kind: Agent
metadata: {name: analyst}
spec:
  model: {primary: {provider: openai_compat, endpoint: "${model.env.OPENAI_BASE_URL}", model: any}}
  skills: ./skills
  tools:
    - {name: workspace, type: builtin, requires_approval: "tool == 'write' and path == 'guarded.txt'"}
`,
);

const mesh = await startTestMesh({
  agents: [coder, borrower],
  flags: ["--definitions", `${scratch}/definitions`],
  env: { MESHLOCAL_PARTITIONS: "8" },
});
after(() => mesh.stop().finally(model.close));
after(() => rmSync(scratch, { recursive: true }));

const write = (path: string, content: string) => ({ tool: "write", input: { path, content } });
const edit = (path: string, from: string, to: string) => ({
  tool: "edit",
  input: { path, old_string: from, new_string: to },
});
const said = (role: string) =>
  (model.requests.at(-1)?.messages ?? []).filter((each) => each.role === role).map(({ content }) => String(content));
const textOf = async (workspace: Workspace, path: string) => (await workspace.read(path)).text();
const pathsOf = (items: AsyncIterable<{ path: string }>) => Array.fromAsync(items, ({ path }) => path);

async function directory(name: string): Promise<string> {
  await fs.mkdir(`${scratch}/${name}`, { recursive: true });
  return `${scratch}/${name}`;
}

test("a chat gets an agent's tools, skills and AGENTS.md, and its calls on files run in order", async () => {
  const workspace = mesh.session(coder, "tools").workspace();
  await workspace.put({ "AGENTS.md": "Indent with tabs." });
  replies.push([
    write("a.txt", "one\n"),
    { tool: "clock" },
    edit("a.txt", "one", "two"),
    edit("a.txt", "two", "three"),
    { tool: "skill", input: { name: "haiku" } },
    edit("a.txt", "four", "five"),
    { tool: "missing" },
  ]);
  const run = await mesh.start(coder, "Count.", { session: "tools" });
  assert.equal(await run.result(), "Done.");

  const offered = model.requests.at(-1)?.tools as { function: { name: string } }[];
  assert.deepEqual(
    offered.map((each) => each.function.name),
    ["clock", "read", "write", "edit", "search", "skill"],
  );
  assert.match(said("system").join(), /^Be brief\.\n\n.*haiku.*Writes short poems/s);
  assert.match(said("user").join(), /Indent with tabs/);
  const results = said("tool");
  assert.equal(results[1], "noon");
  assert.match(results[4] ?? "", /Count the syllables/);
  const failed = (await run.step("chat#0.tool.edit#5")).error;
  assert.equal(results[5], `Error: ${failed?.message}; ${failed?.hint}`);
  assert.match(results[6] ?? "", /^Error: there is no tool 'missing'; the tools are clock, read/);

  assert.equal(await textOf(workspace, "a.txt"), "three\n");
  const step = run.workspace({ step: "chat#0.tool.edit#2" });
  assert.equal(await textOf(step, "a.txt"), "two\n");
  const [change, ...others] = await Array.fromAsync(step.diff());
  assert.deepEqual([change?.path, change?.change, others], ["a.txt", "modified", []]);
  assert.match(change?.patch ?? "", /^-one\n\+two\n/m);
  assert.deepEqual(await pathsOf(workspace.diff()), ["a.txt"]);
  assert.deepEqual(await pathsOf(run.workspace().list()), ["AGENTS.md", "a.txt"]);
});

test("an approval waits through a restart of the worker, which repeats no call", async () => {
  const workspace = mesh.session(coder, "approved").workspace();
  await workspace.put({ "count.txt": "x" });
  replies.push([edit("count.txt", "x", "x+"), write("guarded.txt", "yes"), edit("guarded.txt", "yes", "yes!")]);
  replies.push(write("guarded.txt", "no"));
  const run = await mesh.start(coder, "Write.", { session: "approved" });
  for (const [content, answer] of [["yes", true] as const, ["no", false] as const]) {
    const [question] = (await run.wait()).questions;
    assert.match(question?.prompt ?? "", new RegExp(`^Approve the call of write .*"${content}"`));
    await assert.rejects(workspace.put({ "late.txt": "" }), { code: "conflict" });
    await mesh.restartWorker();
    await run.resume(answer, { question, by: "ann" });
  }
  assert.equal(await run.result(), "Done.");
  assert.match(said("tool")[3] ?? "", /^Error: ann rejected the call of write/);
  assert.deepEqual([await textOf(workspace, "count.txt"), await textOf(workspace, "guarded.txt")], ["x+", "yes!"]);
});

test("toolsOf refuses an unknown agent, and a tool's name that is taken", async () => {
  await assert.rejects(mesh.call(borrower, "nobody"), /there is no agent 'nobody' with tools/);
  await assert.rejects(mesh.call(borrower, "analyst"), /'analyst' has a tool 'read' too/);
  await assert.rejects(mesh.call(borrower, ""), /toolsOf is a text that is not empty/);
});

test("files in memory and an archive are put, and a listing has all its pages", async () => {
  const workspace = mesh.session(coder, "a/b?#").workspace();
  const many = Object.fromEntries(Array.from({ length: 1001 }, (_, index) => [`many/${1000 + index}`, ""]));
  const given = { ...many, "ü &+.txt": "é", bytes: Uint8Array.of(0, 255), blob: new Blob(["b"]) };
  assert.deepEqual(await workspace.put(given), { files: 1004, bytes: 5 });
  assert.deepEqual(await pathsOf(workspace.list({ path: "many" })), ["many", ...Object.keys(many)]);
  assert.equal(await textOf(workspace, "ü &+.txt"), "é");
  assert.deepEqual(await (await workspace.read("bytes")).bytes(), given.bytes);

  // Through the Unix socket.
  const copy = new Client({ data: mesh.node.data }).session(coder, "copy").workspace();
  await copy.put({ "in/old": "", kept: "" });
  await copy.put(await workspace.archive({ path: "blob" }), { path: "in", replace: true });
  assert.deepEqual(await pathsOf(copy.list()), ["in", "in/blob", "kept"]);
  await assert.rejects(copy.read("in/old"), { code: "not_found" });
  await assert.rejects(mesh.session(coder, "copy", { owner: "nobody" }).workspace().read("kept"), {
    code: "not_found",
  });
});

test("a put that fails stores nothing", async () => {
  const workspace = mesh.session(coder, "failed").workspace();
  await workspace.put({ kept: "" });
  await assert.rejects(workspace.put({ first: "", "../second": "" }), { code: "invalid_input" });
  await assert.rejects(workspace.put({ first: 1 as never }), /the file 'first' is a string/);
  await assert.rejects(putDirectory(workspace, `${scratch}/missing`, { replace: true }), { code: "ENOENT" });
  const first: Member = { path: "first", type: "file", mode: 0o644, modified: 0, size: 0 };
  const shrunk = writeArchive([first, { ...first, path: "second", size: 2, content: [Uint8Array.of(1)] }]);
  await assert.rejects(workspace.put(shrunk), /second has changed while it was read/);
  assert.deepEqual(await pathsOf(workspace.list()), ["kept"]);
});

test("a directory comes back with its modes, times and links", async () => {
  const [source, target] = [await directory("source"), `${scratch}/new/target`];
  const long = `${"ü".repeat(100)}/${"n".repeat(200)}`;
  const large = Array.from({ length: 300_000 }, (_, index) => index).join();
  for (const name of [".git", "empty", "ü".repeat(100)]) await fs.mkdir(`${source}/${name}`, { mode: 0o750 });
  await fs.writeFile(`${source}/.git/HEAD`, "", { mode: 0o400 });
  await fs.writeFile(`${source}/${long}`, large, { mode: 0o700 });
  await fs.symlink(long, `${source}/link`);
  await fs.symlink("..", `${source}/up`);
  const paths = [".git", ".git/HEAD", "empty", "link", "up", "ü".repeat(100), long];
  for (const [index, path] of paths.entries()) await fs.lutimes(`${source}/${path}`, 0, 1e9 + index + 0.25);

  const workspace = mesh.session(coder, "directory").workspace();
  assert.deepEqual(await putDirectory(workspace, source), { files: 4, bytes: large.length });
  assert.deepEqual(await pathsOf(workspace.list()), paths);
  assert.equal(await getDirectory(workspace, target), 4);
  for (const path of paths) {
    const [before, now] = [await fs.lstat(`${source}/${path}`), await fs.lstat(`${target}/${path}`)];
    assert.deepEqual([now.mode, now.mtimeMs], [before.mode, before.mtimeMs], path);
  }
  assert.equal(await fs.readlink(`${target}/link`), long);
  assert(readFileSync(`${target}/link`, "utf8") === large);
  await assert.rejects(getDirectory(workspace, target, { signal: AbortSignal.abort() }), { name: "AbortError" });
});

test("a get leaves a repository as it is", async () => {
  const [target, git] = [await directory("checkout"), await directory("checkout/.git")];
  await fs.writeFile(`${git}/HEAD`, "mine");
  const workspace = mesh.session(coder, "checkout").workspace();
  await workspace.put({ ".git/HEAD": "theirs", ".git/hooks/pre-commit": "theirs", later: "theirs" });
  assert.equal(await getDirectory(workspace, target), 1);
  assert.deepEqual([await fs.readdir(git), readFileSync(`${git}/HEAD`, "utf8")], [["HEAD"], "mine"]);
  assert.equal(readFileSync(`${target}/later`, "utf8"), "theirs");
});

test("a get replaces the target's links, and writes through none of them", async () => {
  const [outside, target] = [await directory("linked/outside"), await directory("linked/target")];
  await fs.writeFile(`${outside}/file`, "mine");
  await fs.symlink(outside, `${target}/folder`);
  await fs.symlink(`${outside}/file`, `${target}/soft`);
  await fs.link(`${outside}/file`, `${target}/hard`);
  const workspace = mesh.session(coder, "linked").workspace();
  await workspace.put({ "folder/file": "new", soft: "new", hard: "new" });
  assert.equal(await getDirectory(workspace, target), 3);
  for (const path of ["folder/file", "soft", "hard"]) assert.equal(readFileSync(`${target}/${path}`, "utf8"), "new");
  assert.deepEqual([await fs.readdir(outside), readFileSync(`${outside}/file`, "utf8")], [["file"], "mine"]);

  await workspace.put({ folder: "a file" }, { replace: true });
  await assert.rejects(getDirectory(workspace, target), /folder is a directory, and a file in the workspace/);
});

test("a get refuses an archive that leaves the directory, or that ends early", async () => {
  const [outside, target] = [await directory("damaged/outside"), await directory("damaged/target")];
  const get = async (members: Member[], bytes?: number) => {
    const archive = new Blob((await Array.fromAsync(writeArchive(members))) as BlobPart[]).slice(0, bytes);
    return getDirectory({ archive: async () => archive.stream() } as unknown as Workspace, target);
  };
  const file: Member = {
    path: "file",
    type: "file",
    mode: 0o644,
    modified: 0,
    size: 2,
    content: [Uint8Array.of(1, 2)],
  };
  const link: Member = { path: "link", type: "link", mode: 0o777, modified: 0, size: 0, target: outside };
  for (const path of ["link/file", "../outside/file", `${outside}/file`, ".."]) {
    await assert.rejects(get([link, { ...file, path }]), /is not in the directory/, path);
  }
  await assert.rejects(get([file], 3 * 512 + 1), /the archive has ended early/);
  assert.deepEqual([await fs.readdir(outside), await fs.readdir(target)], [[], ["link"]]);
});

test("a rewind can keep the files", async () => {
  const session = mesh.session(coder, "rewound");
  for (const keepFiles of [true, false]) {
    replies.push(write("note", String(keepFiles)));
    await mesh.call(coder, "Write a note.", { session: "rewound" });
    const { files } = await session.rewind((await session.get()).messages[0]?.id ?? "", { keepFiles });
    assert.equal(files, keepFiles ? "unchanged" : "restored");
    assert.equal(await (await session.workspace().read("note")).text(), "true");
  }
});

test("a diff tells what git ignores, and can include it", async () => {
  const workspace = mesh.session(coder, "built").workspace();
  await workspace.put({ ".gitignore": "build/\n" });
  replies.push([write("main", "1"), write("build/out", "1")]);
  await mesh.call(coder, "Build.", { session: "built" });
  const told: unknown[] = [];
  const onIgnored = (ignored: unknown) => told.push(ignored);
  assert.deepEqual(await pathsOf(workspace.diff({ onIgnored })), ["main"]);
  assert.deepEqual(await pathsOf(workspace.diff({ onIgnored, ignored: true })), ["build/out", "main"]);
  assert.deepEqual(told, [{ count: 1, paths: ["build/"] }]);
});

test("new workspaces begin with a base, which is put, taken, listed and deleted", async () => {
  await fs.mkdir(`${scratch}/base`);
  await fs.writeFile(`${scratch}/base/.env`, "A=1");
  const base = mesh.base(coder, "shop");
  await fs.writeFile(`${scratch}/base/.env.example`, "A=");
  assert.equal((await putDirectory(base, `${scratch}/base`)).files, 1);
  await fs.mkdir(`${scratch}/base/.git`);
  await fs.writeFile(`${scratch}/base/.git/config`, "url = https://ann:hunter2@example.com/a.git");
  await assert.rejects(putDirectory(base, `${scratch}/base`), /config has credentials/);
  assert.match((await base.put({ ".env": "A=1" })).warnings?.[0] ?? "", /can read \.env/);
  assert.equal((await base.put({ "a.txt": "one" })).files, 1);
  replies.push(edit("a.txt", "one", "two"));
  await mesh.call(coder, "Edit it.", { session: "based", base: "shop" });
  await base.take("based");
  assert.equal(await (await base.read("a.txt")).text(), "two");
  const workspace = mesh.session(coder, "based-2").workspace();
  await workspace.put({ "b.txt": "" }, { base: "shop" });
  assert.equal((await mesh.bases(coder))[0]?.name, "shop");
  await base.delete();
  assert.deepEqual(await mesh.bases(coder), []);
  assert.equal(await (await workspace.read("a.txt")).text(), "two");
});
