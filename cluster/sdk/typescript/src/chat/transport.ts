import { Client, type ClientOptions } from "../client/client.ts";
import { Deadline } from "../client/deadline.ts";
import type { Session } from "../client/session.ts";
import type { SessionInfo } from "../client/types.ts";
import { MeshError } from "../errors.ts";
import { checkOptions, text } from "../worker/options.ts";
import { FILE_URL, toUIMessages, userMessage } from "./history.ts";
import {
  type FilePart,
  type GivenMessage,
  isTool,
  type QuestionData,
  type UIMessage,
  type UIMessageChunk,
} from "./protocol.ts";
import { RunReader } from "./reader.ts";
import { MessageWriter } from "./writer.ts";

export interface ChatOptions extends ClientOptions {
  agent: string;
  session: string;
}

interface SendOptions {
  messages: readonly GivenMessage[];
  trigger?: "submit-message" | "regenerate-message" | undefined;
  /** If it names the last message, and that is the user's, the user has edited it. */
  messageId?: string | undefined;
  /** Ends the stream. The run goes on; `stop` ends it. */
  abortSignal?: AbortSignal | undefined;
}

interface SessionState {
  messages: SessionInfo["messages"];
  /** The ids of the run that holds the session, and of those that wait for it. */
  open: string[];
}

const unanswered = ({ messages, open }: SessionState) => open.filter((id) => !messages.some(({ run }) => run === id));

/**
 * Connects the AI SDK's `useChat` to one session. Keep one transport for as long as the page shows that session.
 *
 * @example
 * const transport = new MeshChatTransport({ url, agent: "support", session, token: () => fetchToken(session) });
 * const messages = await transport.messages();
 * const chat = useChat({ transport, messages, resume: true, sendAutomaticallyWhen: hasAnswers });
 */
export class MeshChatTransport {
  /** Tells the AI SDK that `reconnectToStream` repeats the answer from its start. */
  readonly resumeStreamIsReplay = true;
  /** A client with the same nodes and token, such as for the session's workspace. */
  readonly client: Client;
  readonly #agent: string;
  readonly #name: string;
  readonly #session: Session;
  /** In the order of the conversation: the runs of the user's messages that do not have the session's ids. */
  #sent: { id: string; run?: string }[] = [];
  /** A run whose message the page has without the answer. It may end before the page reconnects. */
  #unread: string | undefined;
  #starting: Promise<unknown> | undefined;

  constructor(options: ChatOptions) {
    checkOptions(options, "agent session url token data caFile namespace", "a chat's transport");
    const { agent, session, ...others } = options;
    this.client = new Client(others);
    [this.#agent, this.#name] = [text(agent, "an agent's name"), text(session, "a session's name")];
    this.#session = this.client.session(agent, session);
  }

  /** The conversation so far. If a run is open, it ends with the user's message; `reconnectToStream` has the answer. */
  async messages(): Promise<UIMessage[]> {
    const state = await this.#read();
    const open = unanswered(state);
    const runs = await Promise.all(open.map((id) => this.client.run(id).get()));
    this.#sent = open.map((run) => ({ id: run, run }));
    this.#unread = open.at(-1);
    const waiting = runs.map(({ id, input, files }) => {
      const own = files?.filter(({ step }) => !step);
      return userMessage(id, id, typeof input === "string" ? input : JSON.stringify(input), own);
    });
    return [...toUIMessages(state.messages), ...waiting];
  }

  /** Sends the last message if it is the user's. Otherwise it sends that message's approvals, and continues it. */
  async sendMessages(options: SendOptions): Promise<ReadableStream<UIMessageChunk>> {
    const { messages, trigger, messageId, abortSignal } = options;
    const last = messages.at(-1) as UIMessage | undefined;
    if (last?.role === "user") {
      const starting = this.#start(last, trigger === "regenerate-message" || messageId === last.id);
      this.#starting = starting.catch(() => {});
      return this.#stream(await starting, abortSignal, { isNew: true });
    }
    const run = last?.metadata?.run;
    if (!run) throw new TypeError("the last message is neither the user's nor an answer from this transport");
    for (const part of last.parts.filter(isTool)) {
      if (part.state !== "approval-responded") continue;
      await this.answer({ run, id: part.approval.id }, part.approval.approved, part.approval.reason);
    }
    return this.#stream(run, abortSignal, { shown: last });
  }

  /** The answer that is in progress, from its start, or null if there is none. */
  async reconnectToStream(
    options: { chatId?: string; abortSignal?: AbortSignal | undefined } = {},
  ): Promise<ReadableStream<UIMessageChunk> | null> {
    const run = this.#unread ?? unanswered(await this.#read()).at(-1);
    return run === undefined ? null : this.#stream(run, options.abortSignal, {});
  }

  /** Answers a part `data-question`, unless somebody was faster. `sendMessage()` then continues the message. */
  async answer(question: Pick<QuestionData, "run" | "id">, value: unknown, comment?: string): Promise<void> {
    try {
      await this.client.run(question.run).resume(value, { question: question.id, comment });
    } catch (error) {
      if ((error as MeshError).code !== "conflict") throw error;
    }
  }

  /** Cancels the session's open runs. Their streams end with `abort`. */
  async stop(): Promise<void> {
    await this.#starting;
    await this.#cancel((await this.#read()).open);
  }

  /** The content of a part `file`. */
  async file({ url, filename = "file", mediaType }: Omit<FilePart, "type">): Promise<File> {
    const [, run, index] = FILE_URL.exec(url) ?? [];
    if (!run && !/^(data|blob):/.test(url)) throw new TypeError(`'${filename}' needs a data URL or a blob URL`);
    const content = run ? await this.client.run(run).file(Number(index)) : await (await fetch(url)).blob();
    return new File([content], filename, { type: mediaType });
  }

  async #read(): Promise<SessionState> {
    try {
      const { messages, running, waiting } = await this.#session.get();
      return { messages, open: [...(running ? [running] : []), ...waiting] };
    } catch (error) {
      if ((error as MeshError).code === "not_found") return { messages: [], open: [] };
      throw error;
    }
  }

  /** The latest first, so that none of them begins. */
  async #cancel(runs: readonly string[]): Promise<void> {
    for (const id of runs.toReversed()) await this.client.run(id).cancel();
  }

  /** Returns the messages once the session is free, which may be a moment after its runs have ended. */
  async #free(): Promise<SessionInfo["messages"]> {
    const deadline = new Deadline("the cancellation of the session's runs", {});
    while (true) {
      const { messages, open } = await this.#read();
      if (open.length === 0) return messages;
      deadline.check();
      await this.#cancel(open);
      await deadline.sleep(50);
    }
  }

  async #start({ id, parts }: UIMessage, replaces: boolean): Promise<string> {
    const sent: { id: string; run?: string } = { id };
    if (!replaces) this.#sent.push(sent);
    // A file that cannot be read must not cost the conversation its end.
    const files = await Promise.all(parts.flatMap((part) => (part.type === "file" ? this.file(part) : [])));
    if (replaces) {
      await this.#rewind(id);
      this.#sent.push(sent);
    }
    const input = parts.flatMap((part) => (part.type === "text" ? part.text : [])).join("\n\n");
    const options = { session: this.#name, onBusy: "interrupt", ...(files.length > 0 && { files }) } as const;
    sent.run = (await this.client.start(this.#agent, input, options)).id;
    this.#unread = sent.run;
    return sent.run;
  }

  /** Removes a user's message and all after it. A run that has failed may have left no message. */
  async #rewind(id: string): Promise<void> {
    const place = this.#sent.findIndex((sent) => sent.id === id);
    // Before any cancel, so that an outdated page does not stop the answer in another one.
    if (place < 0 && !(await this.#read()).messages.some((message) => message.id === id)) {
      const hint = "reload the page, and keep one transport for a conversation";
      throw new MeshError("conflict", "the conversation no longer has this message", { hint });
    }
    const messages = await this.#free();
    const runs = this.#sent.slice(Math.max(place, 0)).flatMap(({ run }) => run ?? []);
    const first = messages.find((message) =>
      place < 0 ? message.id === id : message.role === "user" && runs.includes(message.run ?? ""),
    );
    if (first) await this.#session.rewind(first.id);
    this.#sent.length = Math.max(place, 0);
  }

  #stream(run: string, abortSignal: AbortSignal | undefined, start: { shown?: UIMessage; isNew?: boolean }) {
    const { shown = { id: `${run}.answer`, role: "assistant", parts: [] }, isNew = false } = start;
    const reading = new AbortController();
    const signal = AbortSignal.any([reading.signal, ...(abortSignal ? [abortSignal] : [])]);
    return new ReadableStream<UIMessageChunk>({
      start: (controller) => {
        const writer = new MessageWriter(shown, (chunk) => controller.enqueue(chunk));
        writer.write({ type: "start", messageId: shown.id, messageMetadata: { run } });
        this.#follow(run, writer, signal, isNew)
          .then((last) => {
            if (this.#unread === run) this.#unread = undefined;
            writer.end(last);
            controller.close();
          })
          .catch((error) => controller.error(error));
      },
      cancel: () => reading.abort(),
    });
  }

  /** Returns the stream's last chunk. */
  async #follow(id: string, writer: MessageWriter, signal: AbortSignal, isNew: boolean): Promise<UIMessageChunk> {
    const reader = new RunReader(this.client.run(id), writer, signal);
    if (!isNew) await reader.preload();
    const end = await reader.read();
    if (!end) return { type: "finish", finishReason: "tool-calls" };
    if (end.continued_as) return this.#follow(end.continued_as, writer, signal, isNew);
    writer.keepQuestions([]);
    if (end.status === "completed") {
      writer.endCalls({ type: "tool-output-available", output: null });
      writer.addOutput(id, end.output);
      return { type: "finish", finishReason: "stop" };
    }
    writer.endCalls({ type: "tool-output-error", errorText: "the run ended before this call did" });
    return end.status === "canceled" ? { type: "abort" } : { type: "error", errorText: end.error?.message ?? "" };
  }
}
