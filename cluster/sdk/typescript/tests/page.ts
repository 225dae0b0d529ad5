// Stands in for `useChat`: it calls a transport as that does, and checks the order of the chunks.

import assert from "node:assert/strict";
import { applyChunk, hasAnswers, type MeshChatTransport, type UIMessage } from "../src/chat/index.ts";
import { isTool, type UIMessageChunk, type UIMessagePart } from "../src/chat/protocol.ts";

/** Of all pages. */
export const recorded = { chunks: [] as UIMessageChunk[], messages: [] as UIMessage[] };

export class Page {
  readonly transport: MeshChatTransport;
  messages: UIMessage[] = [];
  /** Of the latest stream. */
  chunks: UIMessageChunk[] = [];

  constructor(transport: MeshChatTransport) {
    this.transport = transport;
  }

  async load(): Promise<this> {
    this.messages = await this.transport.messages();
    await this.read(await this.transport.reconnectToStream());
    return this;
  }

  send(text: string, files: UIMessagePart[] = [], abortSignal?: AbortSignal): Promise<void> {
    this.messages.push({ id: crypto.randomUUID(), role: "user", parts: [...files, { type: "text", text }] });
    return this.submit({ abortSignal });
  }

  edit(place: number, text: string): Promise<void> {
    const messageId = this.messages[place]?.id ?? "";
    this.messages = [
      ...this.messages.slice(0, place),
      { id: messageId, role: "user", parts: [{ type: "text", text }] },
    ];
    return this.submit({ messageId });
  }

  regenerate(): Promise<void> {
    this.messages.pop();
    return this.submit({ trigger: "regenerate-message" });
  }

  /** Answers the first request for an approval. */
  async approve(approved: boolean, reason?: string): Promise<void> {
    const part = this.parts.filter(isTool).find((each) => each.state === "approval-requested");
    assert(part, "a call asks for an approval");
    Object.assign(part, { state: "approval-responded", approval: { id: part.approval.id, approved, reason } });
    assert(hasAnswers(this));
    await this.submit({ messageId: this.messages.at(-1)?.id });
    assert(!hasAnswers(this), "useChat would send the answer again");
  }

  async submit(options: Omit<Parameters<MeshChatTransport["sendMessages"]>[0], "messages"> = {}): Promise<void> {
    await this.read(await this.transport.sendMessages({ messages: this.messages, ...options }));
  }

  async read(stream: ReadableStream<UIMessageChunk> | null): Promise<void> {
    this.chunks = [];
    const last = this.messages.at(-1);
    const answer: UIMessage = last?.role === "assistant" ? last : { id: "", role: "assistant", parts: [] };
    for await (const chunk of stream ?? []) {
      this.chunks.push(chunk);
      recorded.chunks.push(structuredClone(chunk));
      // This is how `useChat` repeats an answer whose stream goes on after a later message.
      if (this.messages.at(-1) !== answer) this.messages.push(answer);
      if (chunk.type === "start-step") assert(!this.parts.some(isUnfinished), "a step begins after an unfinished part");
      applyChunk(answer, chunk);
    }
    assert(!this.parts.some((part) => !isTool(part) && isUnfinished(part)), "a text has no end");
    recorded.messages.push(...structuredClone(this.messages));
  }

  /** Of the last message. */
  get parts(): UIMessagePart[] {
    return this.messages.at(-1)?.parts ?? [];
  }

  get questions() {
    return this.parts.flatMap((part) => (part.type === "data-question" && part.data.isOpen ? part.data : []));
  }

  /** A line for each text, file and call. */
  get lines(): string[] {
    return this.messages.flatMap(({ role, parts }) =>
      parts.flatMap((part) => {
        if (part.type === "text") return role === "user" ? `> ${part.text}` : part.text;
        if (part.type === "file") return `> ${part.filename}`;
        return isTool(part) ? `${part.type} ${JSON.stringify(part.input)} ${part.state}` : [];
      }),
    );
  }
}

const isUnfinished = (part: UIMessagePart) => "state" in part && !/^(done|output-)/.test(part.state ?? "");
