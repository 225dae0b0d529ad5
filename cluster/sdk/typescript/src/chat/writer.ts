import {
  applyChunk,
  isText,
  isTool,
  type QuestionData,
  RESET_STEP,
  type ToolPart,
  type UIMessage,
  type UIMessageChunk,
} from "./protocol.ts";

type Outcome =
  | { type: "tool-output-available"; output: unknown }
  | { type: "tool-output-error"; errorText: string }
  | { type: "tool-output-denied" };

const isRunning = ({ state }: ToolPart) => !state.startsWith("output-");

/**
 * Writes the chunks of one answer. It keeps a copy of the page's message and writes only what that lacks, so a run
 * can be read from its start any number of times.
 */
export class MessageWriter {
  readonly #message: UIMessage;
  readonly #send: (chunk: UIMessageChunk) => void;
  /** By step: the text that the page has, and how much of it the run has written in this reading. */
  readonly #texts = new Map<string, { shown: string; confirmed: number }>();
  /** The parts that take further text. */
  readonly #open = new Map<string, "text" | "reasoning">();
  /** The step that the page's last step began with, if that was in this stream. */
  #step: string | undefined;

  constructor(message: UIMessage, send: (chunk: UIMessageChunk) => void) {
    this.#message = structuredClone(message);
    this.#send = send;
    for (const { text, providerMetadata } of message.parts.filter(isText)) {
      const origin = providerMetadata?.meshnode;
      if (origin && !origin.withdrawn) this.#textOf(origin.step).shown += text;
    }
  }

  write(chunk: UIMessageChunk): void {
    applyChunk(this.#message, chunk);
    this.#send(chunk);
  }

  addText(step: string, piece: string): void {
    const text = this.#textOf(step);
    const expected = text.shown.slice(text.confirmed, text.confirmed + piece.length);
    const isRepeated = piece.startsWith(expected);
    if (!isRepeated) this.#withdraw(step);
    const fresh = isRepeated ? piece.slice(expected.length) : piece;
    this.#append("text", step, step, fresh);
    text.shown += fresh;
    text.confirmed += piece.length;
  }

  /** Reasoning is not recorded, so a second reading cannot be compared with the first. */
  addReasoning(step: string, piece: string): void {
    const id = `${step} reasoning`;
    if (!this.#texts.has(id)) this.#append("reasoning", step, id, piece);
  }

  /** The page keeps the text for as long as the step repeats it. */
  restartText(step: string): void {
    this.#textOf(step).confirmed = 0;
  }

  endText(step: string): void {
    const text = this.#texts.get(step);
    if (text && text.confirmed < text.shown.length && this.#open.has(step)) this.#withdraw(step);
    this.#close([`${step} reasoning`, step]);
  }

  /** Adds a run's output, unless that is what the run has streamed. */
  addOutput(run: string, output: unknown): void {
    for (const [step, type] of [...this.#open]) if (type === "text") this.endText(step);
    const texts = this.#message.parts.flatMap((part) =>
      part.type === "text" && !part.providerMetadata?.meshnode.withdrawn ? part.text : [],
    );
    if (typeof output !== "string") {
      if (output !== null && texts.length === 0) this.addText(run, JSON.stringify(output));
    } else if (!texts.join("").trimEnd().endsWith(output.trim())) this.addText(run, output);
  }

  addCall(step: string, toolCallId: string, toolName: string, input: unknown): void {
    if (this.#call(toolCallId)) return;
    this.#close();
    this.#enter(step);
    this.write({ type: "tool-input-available", toolCallId, toolName, input });
  }

  /** A call that has failed may be tried again. */
  awaitsOutcome(toolCallId: string): boolean {
    const state = this.#call(toolCallId)?.state;
    return state !== undefined && state !== "output-available" && state !== "output-denied";
  }

  endCall(toolCallId: string, outcome: Outcome): void {
    if (this.awaitsOutcome(toolCallId)) this.write({ ...outcome, toolCallId });
  }

  endCalls(outcome: Outcome): void {
    for (const { toolCallId } of this.#message.parts.filter(isTool).filter(isRunning))
      this.endCall(toolCallId, outcome);
  }

  addQuestion(data: QuestionData): void {
    if (this.#questions().some(({ id }) => id === data.id)) return;
    this.#close();
    // A call shows one request at a time.
    const call = this.#call(data.toolCallId);
    const toolCallId = call?.state === "input-available" ? call.toolCallId : undefined;
    this.write({ type: "data-question", id: data.id, data: { ...data, toolCallId } });
    if (toolCallId) this.write({ type: "tool-approval-request", toolCallId, approvalId: data.id });
  }

  /** Closes the questions that the page shows, except those that are still open. */
  keepQuestions(open: readonly { id: string }[]): void {
    for (const data of this.#questions()) {
      if (!data.isOpen || open.some(({ id }) => id === data.id)) continue;
      this.write({ type: "data-question", id: data.id, data: { ...data, isOpen: false } });
      const call = this.#call(data.toolCallId);
      if (!call?.state.startsWith("approval-")) continue;
      const { toolCallId, type, input } = call;
      this.write({ type: "tool-input-available", toolCallId, toolName: type.slice("tool-".length), input });
    }
  }

  end(last: UIMessageChunk): void {
    this.#close();
    if (this.#step !== undefined) this.write({ type: "finish-step" });
    this.write(last);
  }

  #append(type: "text" | "reasoning", step: string, id: string, delta: string): void {
    if (!delta) return;
    if (!this.#open.has(id)) {
      this.#close([`${step} reasoning`]);
      this.#enter(step);
      this.#open.set(id, type);
      this.write({ type: `${type}-start`, id, providerMetadata: { meshnode: { step: id } } });
    }
    this.write({ type: `${type}-delta`, id, delta });
  }

  /** Replaces a step's text with the part of it that is confirmed. A part that has ended cannot be changed. */
  #withdraw(step: string): void {
    const text = this.#textOf(step);
    text.shown = text.shown.slice(0, text.confirmed);
    if (!this.#open.delete(step)) return;
    this.write({ type: "text-end", id: step, providerMetadata: { meshnode: { step, withdrawn: true } } });
    const { parts } = this.#message;
    const current = parts.slice(parts.findLastIndex(({ type }) => type === "step-start") + 1);
    const isAlone = current.every((part) => isText(part) && part.providerMetadata?.meshnode.step.startsWith(step));
    if (isAlone && this.#open.size === 0) this.write(RESET_STEP);
    const ended = parts.filter(isText).filter(({ providerMetadata: origin }) => origin?.meshnode.step === step);
    const kept = ended.flatMap((part) => (part.providerMetadata?.meshnode.withdrawn ? [] : part.text)).join("");
    this.#append("text", step, step, text.shown.slice(kept.length));
  }

  /** The AI SDK finds an unfinished part only in the last step, so none begins while there is such a part. */
  #enter(step: string): void {
    if (step === this.#step || this.#open.size > 0 || this.#message.parts.filter(isTool).some(isRunning)) return;
    if (this.#step !== undefined) this.write({ type: "finish-step" });
    this.write({ type: "start-step" });
    this.#step = step;
  }

  #close(ids = [...this.#open.keys()]): void {
    for (const id of ids) {
      const type = this.#open.get(id);
      if (type) this.write({ type: `${type}-end`, id });
      this.#open.delete(id);
    }
  }

  #textOf(step: string) {
    const text = this.#texts.get(step) ?? { shown: "", confirmed: 0 };
    this.#texts.set(step, text);
    return text;
  }

  #call(id: string | undefined): ToolPart | undefined {
    return this.#message.parts.filter(isTool).find(({ toolCallId }) => toolCallId === id);
  }

  #questions(): QuestionData[] {
    return this.#message.parts.flatMap((part) => (part.type === "data-question" ? part.data : []));
  }
}
