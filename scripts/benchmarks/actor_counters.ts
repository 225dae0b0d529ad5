// The TypeScript worker of `scripts/bench actors`. actor_counters.py has the same actors.

import { actor, method, serve } from "../../cluster/sdk/typescript/src/worker/index.ts";

const texts = { type: "array", items: { type: "string" } } as const;

const counter = actor({
  path: "/typescript-counters/{key}",
  state: { type: "object", properties: { value: { type: "integer", default: 0 } } },
  methods: {
    add: method({
      input: { type: "object", properties: { amount: { type: "integer" } }, required: ["amount"] },
      run: ({ amount }, ctx) => (ctx.state.value += amount),
    }),
    read: method({ readonly: true, run: (_, ctx) => ctx.state.value }),
  },
});

const list = actor({
  path: "/typescript-lists/{key}",
  state: { type: "object", properties: { items: { ...texts, default: [] } } },
  methods: {
    extend: method({
      input: { type: "object", properties: { items: texts }, required: ["items"] },
      run: ({ items }, ctx) => ctx.state.items.push(...items),
    }),
  },
});

await serve([counter, list]);
