// A promise outlives the step that has created it, and then takes a step.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test } from "node:test";
import { ambiguous, dropped, forgotten } from "./late-calls.ts";

const worker = spawn(process.execPath, [`${import.meta.dirname}/late-calls.ts`], {
  stdio: ["ignore", "pipe", "inherit"],
});
const ends = JSON.parse(await new Blob((await Array.fromAsync(worker.stdout)) as BlobPart[]).text());

for (const name of Object.keys(forgotten)) {
  test(`a run fails for ${name}`, () => {
    for (const ending of ["waits", "returns", "continues", "ephemeral"]) {
      const { error } = ends[`${name} ${ending}`];
      assert.equal(error?.code, "handler_error", ending);
      assert.match(error.message, /^the step 'credit' was refused, since the step \S*outer#0 around it had returned/);
    }
  });
}

for (const name of Object.keys({ ...dropped, ...ambiguous })) {
  test(`a run completes with a warning for ${name}`, () => {
    const { type, error, warnings } = ends[name];
    assert.deepEqual([type, error], ["finish", undefined]);
    assert(warnings.includes("the step 'credit' was refused, since the step outer#0 around it had ended"));
  });
}
