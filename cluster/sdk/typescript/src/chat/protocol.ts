// The messages and chunks of the AI SDK's UI message stream, as far as a run needs them.

/** The data of a part `data-question`. */
export interface QuestionData {
  id: string;
  /** The run through which it is answered. */
  run: string;
  prompt: string;
  /** The JSON Schema of the answer. */
  schema: unknown;
  isOpen: boolean;
  /** If it is false, the run waits for somebody else. */
  isForUser: boolean;
  /** The call that shows this question as its request for approval. */
  toolCallId?: string;
}

/** The step that wrote a text. The text is `withdrawn` if that step was interrupted and then wrote another. */
export type Origin = { meshnode: { step: string; withdrawn?: boolean } };

export interface TextPart<Type = "text"> {
  type: Type;
  text: string;
  state?: "streaming" | "done";
  providerMetadata?: Origin;
}

export interface FilePart {
  type: "file";
  mediaType: string;
  filename?: string;
  url: string;
}

export type ToolPart = { type: `tool-${string}`; toolCallId: string; input: unknown } & (
  | { state: "input-available" }
  | { state: "approval-requested"; approval: { id: string } }
  | { state: "approval-responded"; approval: { id: string; approved: boolean; reason?: string } }
  | { state: "output-available"; output: unknown }
  | { state: "output-error"; errorText: string }
  | { state: "output-denied"; approval: { id: string; approved: false } }
);

export type QuestionPart = { type: "data-question"; id: string; data: QuestionData };

export type UIMessagePart =
  | TextPart
  | TextPart<"reasoning">
  | FilePart
  | ToolPart
  | QuestionPart
  | { type: "step-start" };

export interface UIMessage {
  id: string;
  role: "user" | "assistant";
  metadata?: { run: string };
  parts: UIMessagePart[];
}

/** A message from the application, which may have parts and metadata of its own. */
export interface GivenMessage {
  id: string;
  role: string;
  metadata?: unknown;
  parts: readonly { type: string }[];
}

export type UIMessageChunk =
  | { type: "start"; messageId: string; messageMetadata: { run: string } }
  | { type: "start-step" }
  | { type: "finish-step" }
  | { type: "text-start"; id: string; providerMetadata: Origin }
  | { type: "text-delta"; id: string; delta: string }
  | { type: "text-end"; id: string; providerMetadata?: Origin }
  | { type: "reasoning-start"; id: string; providerMetadata: Origin }
  | { type: "reasoning-delta"; id: string; delta: string }
  | { type: "reasoning-end"; id: string }
  | { type: "tool-input-available"; toolCallId: string; toolName: string; input: unknown }
  | { type: "tool-approval-request"; toolCallId: string; approvalId: string }
  | { type: "tool-output-available"; toolCallId: string; output: unknown }
  | { type: "tool-output-error"; toolCallId: string; errorText: string }
  | { type: "tool-output-denied"; toolCallId: string }
  | QuestionPart
  | { type: "finish"; finishReason: "stop" | "tool-calls" }
  | { type: "abort" }
  | { type: "error"; errorText: string };

/** Version 7 of the AI SDK has this chunk. It is not in the union, which must also fit the types of version 6. */
export const RESET_STEP = { type: "reset-step" } as unknown as UIMessageChunk;

export const isTool = (part: { type: string }): part is ToolPart => part.type.startsWith("tool-");

export const isText = (part: UIMessagePart): part is TextPart | TextPart<"reasoning"> =>
  part.type === "text" || part.type === "reasoning";

/**
 * For `sendAutomaticallyWhen`. Unlike the AI SDK's own condition, it holds while other calls of the step are running.
 */
export function hasAnswers({ messages }: { messages: readonly GivenMessage[] }): boolean {
  return messages.at(-1)?.parts.some((part) => isTool(part) && part.state === "approval-responded") ?? false;
}

/**
 * Changes an assistant's message as `useChat` does, for a page without the AI SDK. The chunks `error`, `abort` and
 * `finish` change nothing.
 */
export function applyChunk(message: UIMessage, chunk: UIMessageChunk): void {
  const { parts } = message;
  const text = (id: string) => {
    const part = parts.filter(isText).findLast((each) => each.providerMetadata?.meshnode.step === id);
    if (part?.state !== "streaming") throw new TypeError(`the message has no open text '${id}'`);
    return part;
  };
  const call = (id: string) => parts.filter(isTool).find((part) => part.toolCallId === id);
  const update = (id: string, fields: object) => {
    const part = call(id);
    if (!part) throw new TypeError(`the message has no call '${id}'`);
    Object.assign(part, fields);
  };
  if (chunk.type === RESET_STEP.type) parts.length = parts.findLastIndex(({ type }) => type === "step-start") + 1;
  switch (chunk.type) {
    case "start":
      Object.assign(message, { id: chunk.messageId, metadata: { ...message.metadata, ...chunk.messageMetadata } });
      break;
    case "start-step":
      parts.push({ type: "step-start" });
      break;
    case "text-start":
    case "reasoning-start": {
      const type = chunk.type === "text-start" ? "text" : "reasoning";
      parts.push({ type, text: "", state: "streaming", providerMetadata: chunk.providerMetadata });
      break;
    }
    case "text-delta":
    case "reasoning-delta":
      text(chunk.id).text += chunk.delta;
      break;
    case "text-end":
    case "reasoning-end": {
      const { type, id, ...fields } = chunk;
      Object.assign(text(id), fields, { state: "done" });
      break;
    }
    case "tool-input-available": {
      const { toolCallId, toolName, input } = chunk;
      if (call(toolCallId)) update(toolCallId, { state: "input-available", input });
      else parts.push({ type: `tool-${toolName}`, toolCallId, state: "input-available", input });
      break;
    }
    case "tool-approval-request":
      update(chunk.toolCallId, { state: "approval-requested", approval: { id: chunk.approvalId } });
      break;
    case "tool-output-available":
      delete (call(chunk.toolCallId) as { errorText?: string } | undefined)?.errorText;
      update(chunk.toolCallId, { state: "output-available", output: chunk.output });
      break;
    case "tool-output-error":
      update(chunk.toolCallId, { state: "output-error", errorText: chunk.errorText });
      break;
    case "tool-output-denied":
      update(chunk.toolCallId, { state: "output-denied" });
      break;
    case "data-question": {
      const place = parts.findIndex((part) => part.type === chunk.type && part.id === chunk.id);
      parts[place < 0 ? parts.length : place] = { ...chunk };
    }
  }
}
