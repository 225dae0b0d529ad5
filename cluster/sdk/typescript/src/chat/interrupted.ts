// A stream can change only the page's last message, so an answer that a later message interrupts is ended here.

import { type GivenMessage, isText, isTool, type UIMessagePart } from "./protocol.ts";

export const UNFINISHED_CALL = "the run ended before this call did";

/** The fields that end a part, or nothing if it has ended. */
function endOf(part: UIMessagePart): object | undefined {
  if (isText(part)) return part.state === "streaming" ? { state: "done" } : undefined;
  if (part.type === "data-question") return part.data.isOpen ? { data: { ...part.data, isOpen: false } } : undefined;
  if (!isTool(part) || part.state.startsWith("output-")) return undefined;
  if (part.state === "approval-requested" || (part.state === "approval-responded" && !part.approval.approved)) {
    return { state: "output-denied", approval: { ...part.approval, approved: false } };
  }
  return { state: "output-error", errorText: UNFINISHED_CALL };
}

/** Ends the texts, calls and questions of the answers before `next`. It leaves frozen values as they are. */
export function endInterrupted(messages: readonly GivenMessage[], next: GivenMessage): void {
  for (const [index, message] of messages.entries()) {
    if (message === next) return;
    let isChanged = false;
    for (const part of message.role === "assistant" ? (message.parts as UIMessagePart[]) : []) {
      for (const [name, value] of Object.entries(endOf(part) ?? {})) isChanged = Reflect.set(part, name, value);
    }
    // A view may draw a message again only if it is another object.
    if (isChanged) Reflect.set(messages, index, { ...message, parts: message.parts.map((part) => ({ ...part })) });
  }
}
