import assert from "node:assert/strict";
import { test } from "node:test";
import { listed } from "../src/client/pages.ts";

/** Lists `count` texts of this length, and returns the limit of each request. */
async function limitsFor(count: number, length: number): Promise<(string | undefined)[]> {
  const all = Array.from({ length: count }, (_, number) => String(number).padEnd(length));
  const [limits, found]: [(string | undefined)[], string[]] = [[], []];
  const items = listed("items", 500, async ({ after = "0", limit }) => {
    limits.push(limit);
    const end = Number(after) + Number(limit ?? 50);
    return { items: all.slice(Number(after), end), next: end < count ? String(end) : null };
  });
  for await (const item of items) found.push(item);
  assert.deepEqual(found, all);
  return limits;
}

test("a long listing takes few requests", async () => {
  assert.deepEqual(await limitsFor(1200, 10), [undefined, "200", "500", "500"]);
});

test("pages of large items stay small", async () => {
  assert.deepEqual(await limitsFor(120, 100_000), [undefined, "50", "50"]);
});
