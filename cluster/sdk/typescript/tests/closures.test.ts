// In each program the step stands between « and ».

import assert from "node:assert/strict";
import { test } from "node:test";
import { findingIn } from "../src/worker/closures.ts";

const problemOf = (program: string) =>
  findingIn(`async (input, ctx) => {${program.replace(/[«»]/g, "")}}`, program.split(/[«»]/)[1] as string)?.[0];

test("a step that a replay would get wrong is found", () => {
  for (const program of [
    "let it = 0; step(«() => it++»); return it;",
    "let it; step(«() => { it += 2; }»); return it;",
    "const it = []; for (const x of input) { step(«() => it.push(x)»); } return { it };",
    "const it = new Map(); step(«() => it.set(1, 2)»); step(() => it.get(1));",
    "const it = { inner: { count: 0 } }; step(«() => { it.inner.count = 1; }»); return it;",
    "const it = { list: [] }; step(«() => it.list.push(1)»); return it;",
    "let item=0;step(«()=>item++»);return item",
    "const it = crypto.randomUUID(); step(«() => pay(order, it, 5)»);",
    `const it = \`order-\${Math.random()}\`; step(«() => get(\`/orders/\${it}\`)»);`,
    "const it = Date.now(); step(«() => write(it)»); step(() => read(it));",
    "const it = new Date().toISOString(); step(«() => save({ it })»); return it;",
  ]) {
    assert.match(problemOf(program) ?? program, /the variable 'it(em)?'/);
  }
});

test("a correct program is left alone", () => {
  for (const program of [
    "let it = 0; step(«() => log('it = 1', it === 0, it <= 1)»); return it;",
    "let it = 0; step(«() => [1].map((it) => ++it)»); return it;",
    "const it = []; step(«() => { const it = [1]; return it.push(1); }»); return it;",
    "let tries = 0; step(«() => { if (++tries < 3) throw new Error(); }», { retry: 3 });",
    "const headers = {}; step(«(step) => { headers.key = step.idempotencyKey; return post(headers); }»);",
    "const carts = { add: (item) => post(item) }; step(«() => carts.add(1)»); step(() => carts.add(2));",
    "const [first] = [open()]; const store = [first][0]; step(«() => store.add(1)»); return store.name;",
    "step(() => { const seen = []; return seen; }); step(«() => seen.push(1)»);",
    "let e=await step(«async()=>{let t=await f(),{rows:e}=t;return e=e.slice(1),e}»);return e",
    "const e=[];step(«()=>{let t=f(),[e]=t;e.push(1)}»);return e",
    "var _a; step(«() => (_a = input.user) === null ? 0 : _a.id»); return (_a = input.id) ?? 0;",
    "const id = await step(() => crypto.randomUUID()); step(«() => pay(id)»);",
    "const draw = () => Math.random(); step(«() => draw()»);",
    "const id = crypto.randomUUID(); log(id); step(«() => save({ id: 1 }, input.id)»);",
    "const began = Date.now(); step(«() => report(Date.now() - began)»); log(Date.now() - began);",
    "const now = new Date(); step(«() => save(now)»);",
  ]) {
    assert.equal(problemOf(program), undefined, program);
  }
});
