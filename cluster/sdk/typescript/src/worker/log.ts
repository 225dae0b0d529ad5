// Logging in a worker that a node has started. Each line begins with its level and its run or turn, for the node.

import { format } from "node:util";
import { turnMark } from "../actors/turn-mark.ts";
import { place } from "./scope.ts";

const LEVELS = { debug: "debug", log: "info", info: "info", warn: "warning", error: "error" } as const;
let isMarking = false;

/** Marks what the console writes, if the node asks for it. */
export function markConsole(): void {
  if (isMarking || process.env.MESHNODE_WORKER_LOG !== "marked") return;
  isMarking = true;
  for (const method of Object.keys(LEVELS) as (keyof typeof LEVELS)[]) {
    const write = console[method].bind(console);
    console[method] = (...values: unknown[]) => {
      const origin = turnMark() ?? place.getStore()?.scope.execution.frame.run;
      const mark = `<${LEVELS[method]}${origin ? ` ${origin}` : ""}> `;
      write(mark + format(...values).replaceAll("\n", `\n${mark}`));
    };
  }
}

/** For the SDK's own messages. All but those about the worker's start and end report trouble. */
export function defaultLog(message: string): void {
  const method = /^(serving|draining)\b/.test(message) ? "info" : "warn";
  console[isMarking ? method : "error"](`meshnode: ${message}`);
}
