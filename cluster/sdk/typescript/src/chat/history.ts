// The messages of a session, as those of the AI SDK.

import type { RunInfo, SessionMessage } from "../client/types.ts";
import { type FilePart, isTool, type UIMessage } from "./protocol.ts";

/** A file needs the token, so its part has a URL that only the transport can load. */
export const FILE_URL = /^meshnode:(\w+)\/(\d+)$/;

export function userMessage(id: string, run: string | undefined, text: string, files: RunInfo["files"]): UIMessage {
  const parts = (files ?? []).map(
    ({ name, media_type }, index): FilePart => ({
      type: "file",
      mediaType: media_type,
      filename: name,
      url: `meshnode:${run}/${index}`,
    }),
  );
  return { id, role: "user", parts: [...(run ? parts : []), { type: "text", text }] };
}

/** All that follows a user's message becomes one message of the assistant, with a step for each reply of the model. */
export function toUIMessages(session: readonly SessionMessage[]): UIMessage[] {
  const messages: UIMessage[] = [];
  for (const { id, role, run, content, files, tool_calls: calls = [], tool_call_id: callId } of session) {
    if (role === "user") messages.push(userMessage(id, run, content, files));
    if (role === "assistant" && messages.at(-1)?.role !== role) {
      messages.push({ id, role, ...(run && { metadata: { run } }), parts: [] });
    }
    const parts = messages.at(-1)?.parts ?? [];
    if (role === "assistant") {
      parts.push({ type: "step-start" });
      if (content) parts.push({ type: "text", text: content, state: "done" });
      for (const call of calls) {
        const input = parsed(call.arguments);
        parts.push({ type: `tool-${call.name}`, toolCallId: call.id, state: "input-available", input });
      }
    } else if (role === "tool") {
      const call = parts.filter(isTool).find((part) => part.toolCallId === callId && part.state === "input-available");
      const errorText = /^Error: (.*)/s.exec(content)?.[1];
      const outcome = errorText ? { state: "output-error", errorText } : { state: "output-available", output: content };
      // Some providers give every call the same id.
      if (call) Object.assign(call, outcome, { toolCallId: id });
    }
  }
  return messages;
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text.trim() || "{}");
  } catch {
    return text;
  }
}
