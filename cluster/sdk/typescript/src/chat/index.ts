// A session as a chat of the AI SDK, for browsers. It does not import that package.

export {
  applyChunk,
  type FilePart,
  hasAnswers,
  type QuestionData,
  type UIMessage,
  type UIMessageChunk,
  type UIMessagePart,
} from "./protocol.ts";
export { type ChatOptions, MeshChatTransport } from "./transport.ts";
