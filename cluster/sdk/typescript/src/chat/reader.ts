import { firstTry } from "../client/chunks.ts";
import type { Run } from "../client/run.ts";
import type { Question, RunInfo, ServedCall, StepDetail, StepInfo } from "../client/types.ts";
import type { MessageWriter } from "./writer.ts";

/** Reads a run from its start, and tells a writer what happens in it. */
export class RunReader {
  readonly #run: Run;
  readonly #writer: MessageWriter;
  readonly #options: { signal: AbortSignal; timeoutMs: number };
  /** The id of the call that each step serves, by the step's key. */
  readonly #calls = new Map<string, string>();
  /** The calls whose approval has ended with an answer that the page may not see, and that have not begun. */
  readonly #undecided = new Set<string>();
  readonly #details = new Map<string, StepDetail>();
  /** The keys of the steps that it has seen end, and the ids of the questions that it has seen. */
  readonly #seen = new Set<string>();
  /** The run when it was last asked for its questions. The events do not say which of those are still open. */
  #known: Pick<RunInfo, "questions" | "steps"> = { questions: [], steps: [] };

  constructor(run: Run, writer: MessageWriter, signal: AbortSignal) {
    this.#run = run;
    this.#writer = writer;
    this.#options = { signal, timeoutMs: Infinity };
  }

  /** Saves a request for each step that has already ended. */
  async preload(): Promise<void> {
    for await (const step of this.#run.steps(this.#options)) if (step.ended) this.#details.set(step.key, step);
  }

  /** Returns the run when it has ended, or nothing when it waits for its user. */
  async read(): Promise<RunInfo | undefined> {
    for await (const event of this.#run.events(this.#options)) {
      if (event.run !== this.#run.id) continue;
      const step = this.#idOf(event.step ?? "");
      switch (event.name) {
        case "chunk":
          if (typeof event.data === "string") this.#writer.addText(step, event.data);
          break;
        case "reasoning":
          this.#writer.addReasoning(step, String(event.data));
          break;
        case "reset":
          this.#writer.restartText(step);
          break;
        case "step":
          await this.#addStep(event.data);
          break;
        case "input_required":
          await this.#addQuestion(event.data);
          break;
        case "completed":
          this.#denyUndecided();
          return event.data;
        case "failed":
        case "canceled":
          return event.data;
      }
      if (this.#waitsForUser()) break;
    }
  }

  /** It first reads all that came before and beside the open questions. */
  #waitsForUser(): boolean {
    const { questions, steps } = this.#known;
    return (
      questions.some((question) => question.end_user) &&
      questions.every(({ id }) => this.#seen.has(id)) &&
      steps.every(({ key, ended }) => !ended || this.#seen.has(key))
    );
  }

  async #refresh(): Promise<void> {
    this.#known = await this.#run.get(this.#options);
    this.#writer.keepQuestions(this.#known.questions);
  }

  async #addQuestion({ id, run, step, prompt, schema, end_user: isForUser = false }: Question): Promise<void> {
    this.#seen.add(id);
    await this.#refresh();
    if (!this.#known.questions.some((open) => open.id === id)) return;
    const isApproval = isForUser && run === this.#run.id && (schema as { type?: string })?.type === "boolean";
    const toolCallId = isApproval ? (this.#calls.get(step) ?? this.#callAbove(step)) : undefined;
    this.#writer.addQuestion({ id, run: this.#run.id, prompt, schema, isOpen: true, isForUser, toolCallId });
  }

  /** Notes the call that a step serves. Returns its id if the step's outcome is the call's result. */
  #link({ key, kind, name, call: served }: StepInfo): string | undefined {
    // A tool that no model's step of the node has asked for is a framework's, and stands for its own call.
    const own = served && !served.part ? this.#idOfCall(served) : kind === "tool" ? this.#idOf(key) : undefined;
    const id = own ?? (served ? this.#idOfCall(served) : this.#callAbove(key));
    if (id) this.#calls.set(key, id);
    // The writer has the call already, unless the model's answer is withheld or a framework has got it.
    if (own) this.#writer.addCall(own, own, name ?? "", {});
    return own;
  }

  /** The steps inside a framework's tool name no call. */
  #callAbove(key: string): string | undefined {
    const above = key.slice(0, Math.max(key.lastIndexOf("/"), 0));
    return above ? (this.#calls.get(above) ?? this.#callAbove(above)) : undefined;
  }

  async #addStep(info: StepInfo): Promise<void> {
    const { key, kind, ended, error, answer } = info;
    const [id, call] = [this.#idOf(key), this.#link(info)];
    if (call) this.#undecided.delete(call);
    else if (kind === "model") this.#denyUndecided();
    if (!ended) return;
    this.#seen.add(key);
    if (!error) this.#writer.endText(id);
    const { questions, steps } = this.#known;
    if (questions.length > 0 && !steps.some((step) => step.key === key && step.ended)) await this.#refresh();

    if (kind === "model" && !error) await this.#addCalls(key);
    else if (kind === "question" && key.endsWith("/approval") && answer?.input !== true) {
      const asking = this.#calls.get(key) ?? "";
      if (answer || error) this.#writer.endCall(asking, { type: "tool-output-denied" });
      else this.#undecided.add(asking);
    } else if (call && error) this.#writer.endCall(call, { type: "tool-output-error", errorText: error.message });
    else if (call && this.#writer.awaitsOutcome(call)) {
      this.#writer.endCall(call, { type: "tool-output-available", output: (await this.#detail(key)).output ?? null });
    }
  }

  /** The run has gone on without them. */
  #denyUndecided(): void {
    for (const call of this.#undecided) this.#writer.endCall(call, { type: "tool-output-denied" });
    this.#undecided.clear();
  }

  async #addCalls(model: string): Promise<void> {
    const reply = (await this.#detail(model)).output as { tool_calls?: { name: string; arguments: unknown }[] } | null;
    for (const [index, { name, arguments: input }] of (reply?.tool_calls ?? []).entries()) {
      const call = { step: firstTry(model), index };
      this.#writer.addCall(this.#idOf(model), this.#idOfCall(call), name, input);
    }
  }

  #idOfCall({ step, index }: ServedCall): string {
    return `${this.#idOf(step)}/${index}`;
  }

  async #detail(key: string): Promise<StepDetail> {
    return this.#details.get(key) ?? this.#run.step(key, this.#options);
  }

  /** A run that continues another begins its keys anew. */
  #idOf(key: string): string {
    return `${this.#run.id}/${firstTry(key)}`;
  }
}
