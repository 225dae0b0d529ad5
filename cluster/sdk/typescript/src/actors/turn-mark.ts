// Names the turn in progress in the lines that it logs.

import { running } from "./activation.ts";

/** The path, the message's id and the method. */
export function turnMark(): string | undefined {
  const turn = running.getStore();
  if (!turn) return undefined;
  const { id, callback, body } = turn.message;
  const method = ((callback ?? body) as { $method?: unknown } | null | undefined)?.$method;
  // A caller chooses the body, which must not be able to end the mark.
  return `${turn.path} ${id}${typeof method === "string" && /^\w{1,64}$/.test(method) ? ` ${method}` : ""}`;
}
