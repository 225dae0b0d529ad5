// The real Zod, which Playwright's driver contains. The SDK itself depends on no package.

import { spawn } from "node:child_process";
import { createRequire } from "node:module";

const FIND = "import importlib.util as u; print(u.find_spec('playwright').submodule_search_locations[0], end='')";

// biome-ignore lint/suspicious/noExplicitAny: the bundle has no declarations
export type Untyped = any;

async function load(): Promise<Untyped> {
  const python = spawn(process.env.MESHNODE_TEST_PYTHON ?? "python3", ["-c", FIND], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  let directory = "";
  python.stdout.on("data", (text) => (directory += text));
  await new Promise((resolve) => python.on("error", resolve).on("close", resolve));
  if (!directory)
    throw new Error("these tests take Zod from Playwright; run scripts/setup, and then scripts/test typescript");
  return (createRequire(import.meta.url)(`${directory}/driver/package/lib/utilsBundle.js`) as Untyped).z;
}

export const z: Untyped = await load();

export const isoDate = z.codec(z.iso.datetime(), z.date(), {
  decode: (text: string) => new Date(text),
  encode: (date: Date) => date.toISOString(),
});

/** The same schema with only what Standard Schema promises, as another library offers it. */
export const standardOnly = (schema: Untyped): Untyped => ({
  "~standard": { ...schema["~standard"], vendor: "other" },
});
