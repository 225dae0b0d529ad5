// The TypeScript worker of test_worker_files.py.

import { agent, serve } from "meshnode/worker";

await serve([
  agent({
    name: "borrower",
    input: { type: "string" },
    async run(prompt, ctx) {
      const lender = ctx.context.lender as string | undefined;
      return lender ? await ctx.chat(lender, prompt, { toolsOf: lender }) : "no chat";
    },
  }),
]);
