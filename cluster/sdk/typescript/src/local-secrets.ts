// Keeps the credentials of a working copy out of the put of a directory. The command line has the same rules.

import { Buffer } from "node:buffer";
import * as fs from "node:fs/promises";
import { basename, dirname } from "node:path";
import { sdkError } from "./errors.ts";

const ENVIRONMENT = /\.env$|^\.env(?!.*\.(example|sample|template|dist)$)\./;
// In a URL for HTTP, a token may also stand in place of the user's name.
const CREDENTIAL = /^[^=\n]*(extraheader|password|token)\s*=|password=|https?:\/\/[^/\n]*@/im;

/** `path` is the file's path in the archive. A repository needs its configuration, so that is refused instead. */
export async function leavesOut(local: string, path: string): Promise<boolean> {
  if (/(^|\/)\.git\/(.*\/)?config$/.test(path) && CREDENTIAL.test(await fs.readFile(local, "utf8"))) {
    throw sdkError("invalid_input", `${path} has credentials, which the model and the agent's callers could read`, {
      hint: "remove them, for example with 'git remote set-url', or put a clone that has none",
    });
  }
  if (!ENVIRONMENT.test(basename(path)) || (await isTracked(await fs.realpath(local)))) return false;
  console.warn(`meshnode: ${path} may hold secrets, and is left out; to include it, put that file by its name`);
  return true;
}

/** Git would take a tracked file that is missing for a deletion, and the repository has its content anyway. */
async function isTracked(file: string, path = basename(file)): Promise<boolean> {
  const directory = dirname(file);
  const index = await fs.readFile(`${directory}/.git/index`, "latin1").catch(() => undefined);
  // An entry ends with its path's length, the path and a zero.
  const bytes = Buffer.from(path);
  if (index) return index.includes(String.fromCharCode(bytes.length % 256, ...bytes, 0));
  return directory !== dirname(directory) && (await isTracked(directory, `${basename(directory)}/${path}`));
}
