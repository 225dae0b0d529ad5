// Puts or gets a directory with `keepChanges`, and prints the paths that conflict.
//   node copy_directory.mjs put|get AGENT SESSION DIRECTORY [PATH]

import { getDirectory, putDirectory } from "../../../cluster/sdk/typescript/src/files.ts";
import { Client } from "../../../cluster/sdk/typescript/src/index.ts";

const [action, agent, session, directory, path] = process.argv.slice(2);
const mesh = new Client({ url: process.env.MESH_URL, token: process.env.MESH_TOKEN });
const copy = action === "put" ? putDirectory : getDirectory;
let conflicts = [];
try {
  await copy(mesh.session(agent, session).workspace(), directory, { path, keepChanges: true });
} catch (error) {
  if (!error.details?.paths) throw error;
  conflicts = error.details.paths;
}
console.log(JSON.stringify(conflicts));
