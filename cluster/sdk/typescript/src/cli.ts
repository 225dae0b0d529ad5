// What `meshnode worker FILE...` and `meshnode dev` run.

import { existsSync } from "node:fs";
import { ActorDefinition } from "./actors/definition.ts";
import { MeshError } from "./errors.ts";
import { load } from "./loader.ts";
import { collectServed, serve } from "./worker/serve.ts";
import type { Served } from "./worker/worker.ts";

const USAGE = `usage: meshnode worker FILE... [--slots N] [--check]

Serves the agents and actors that the files export or pass to serve(), until SIGTERM or SIGINT.

  --slots N  how many runs to execute at once
  --check    replay the open runs against this code without executing a step; exit with 1 if some would stall`;

/** Node only removes types. What else TypeScript needs is done by the project's own compiler. */
const LOAD_HINTS: [RegExp, string][] = [
  [
    /does not provide an export named/,
    "if that is a type, import it with `import type`, or install typescript in the project",
  ],
  [
    /not supported in strip-only mode/,
    "Node only removes types; install typescript in the project, which then compiles this",
  ],
  [/Cannot find package '[@~#]\//, "if that is one of the `paths` of tsconfig.json, install typescript in the project"],
];

/** Ends the process, also if a file has left a timer or a connection open. */
export async function main(words: string[]): Promise<never> {
  try {
    if (words.includes("--help") || words.includes("-h")) console.log(USAGE);
    else await work(words);
  } catch (error) {
    const hint = error instanceof MeshError && error.hint ? ` (${error.hint})` : "";
    console.error(error instanceof MeshError ? `meshnode worker: ${error.message}${hint}` : error);
    const fix = error instanceof Error && LOAD_HINTS.find(([pattern]) => pattern.test(error.message))?.[1];
    if (fix) console.error(`meshnode worker: ${fix}`);
    process.exitCode = words.includes("--check") || (error as MeshError)?.code === "usage" ? 2 : 1;
  }
  // Writes to a pipe may be pending.
  for (const stream of [process.stdout, process.stderr]) await new Promise<void>((done) => stream.write("", done));
  process.exit();
}

async function work(words: string[]): Promise<void> {
  const files: string[] = [];
  const flags: { slots?: number } = {};
  const rest = words.flatMap((word) => (word.startsWith("--slots=") ? word.split("=") : word))[Symbol.iterator]();
  for (const word of rest) {
    if (word === "--slots") {
      const count = rest.next().value ?? "";
      if (!/^[1-9]\d{0,8}$/.test(count)) throw new MeshError("usage", "--slots takes a whole number of at least 1");
      flags.slots = Number(count);
    } else if (/^[^-].*\.m?[jt]s$/.test(word)) {
      if (!existsSync(word)) throw new MeshError("usage", `there is no file ${word}`);
      files.push(word);
    } else if (word !== "--check") {
      throw new MeshError("usage", `'${word}' is neither an option nor a .ts or .js file\n${USAGE}`);
    }
  }
  const { agents, options } = await collectServed(async (add) => {
    for await (const exported of load(files)) add(Object.values(exported).flat().filter(isServed));
  });
  if (agents.length === 0) {
    const hint = "write `export const NAME = agent({...})`, or `actor({...})`";
    throw new MeshError("usage", `no agent or actor is exported by ${files.join(", ")}`, { hint });
  }
  await serve(agents, { ...options, ...flags });
}

const isServed = (value: unknown): value is Served =>
  value instanceof ActorDefinition || "hasTextChunks" in Object(value);
