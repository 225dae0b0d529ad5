import { Client, type ClientOptions } from "../client/client.ts";
import { Deadline } from "../client/deadline.ts";
import type { Session } from "../client/session.ts";
import type { SessionInfo } from "../client/types.ts";
import type { MeshError } from "../errors.ts";
import { checkOptions, text } from "../worker/options.ts";
import { clockOffset } from "./clock.ts";
import { FILE_URL, toUIMessages, userMessage } from "./history.ts";
import { endInterrupted, UNFINISHED_CALL } from "./interrupted.ts";
import {
  type FilePart,
  type GivenMessage,
  isTool,
  type QuestionData,
  type UIMessage,
  type UIMessageChunk,
} from "./protocol.ts";
import { RunReader } from "./reader.ts";
import { ShownMessages } from "./shown.ts";
import { MessageWriter } from "./writer.ts";

export interface ChatOptions extends ClientOptions {
  agent: string;
  session: string;
  /**
   * The messages that the page begins with, if another transport has read them, such as one on your server. By default,
   * the page is taken to show what the session had when this transport was created.
   */
  messages?: readonly GivenMessage[];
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
  /** How many milliseconds the node's clock is ahead of the page's. */
  offset: number;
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
  #shown: ShownMessages;
  /** When the page was loaded, as long as the transport does not know the messages that the page began with. */
  #loadedAt: number | undefined;
  /** Ends the streams so far. `useChat` would go on reading them, and add their messages again after a later one. */
  #streams = new AbortController();
  /** A run whose message the page has without the answer. It may end before the page reconnects. */
  #unread: string | undefined;
  #starting: Promise<unknown> = Promise.resolve();

  constructor(options: ChatOptions) {
    checkOptions(options, "agent session messages url token data caFile namespace", "a chat's transport");
    const { agent, session, messages, ...others } = options;
    this.#shown = new ShownMessages(messages ?? []);
    this.#loadedAt = messages ? undefined : Date.now();
    this.client = new Client(others);
    [this.#agent, this.#name] = [text(agent, "an agent's name"), text(session, "a session's name")];
    this.#session = this.client.session(agent, session);
  }

  /** The conversation so far. If a run is open, it ends with the user's message; `reconnectToStream` has the answer. */
  async messages(): Promise<UIMessage[]> {
    const state = await this.#read();
    const open = unanswered(state);
    const runs = await Promise.all(open.map((id) => this.client.run(id).get()));
    this.#unread = open.at(-1);
    const waiting = runs.map(({ id, input, files }) => {
      const own = files?.filter(({ step }) => !step);
      return userMessage(id, id, typeof input === "string" ? input : JSON.stringify(input), own);
    });
    const stored = toUIMessages(state.messages);
    this.#shown = new ShownMessages(stored, open);
    this.#loadedAt = undefined;
    return [...stored, ...waiting];
  }

  /**
   * Sends the last message if it is the user's. Otherwise it sends that message's approvals, and continues it. Earlier
   * streams end with an `AbortError`. The unfinished parts of an interrupted answer are ended in `messages` itself.
   */
  async sendMessages(options: SendOptions): Promise<ReadableStream<UIMessageChunk>> {
    const { messages, trigger, messageId, abortSignal } = options;
    const last = messages.at(-1) as UIMessage | undefined;
    this.#shown.add(messages.map(({ id }) => id));
    this.#streams.abort();
    this.#streams = new AbortController();
    const ends = [this.#streams.signal, abortSignal];
    if (last?.role === "user") {
      const replaces = trigger === "regenerate-message" || messageId === last.id;
      // `useChat` has dropped what follows the message. Unless it names a message, that was only the last answer.
      const mayHaveDropped = messageId !== undefined;
      // Two quick messages must reach the session in their order.
      const starting = this.#starting.then(() => this.#start(last, replaces, mayHaveDropped));
      this.#starting = starting.catch(() => {});
      const run = await starting;
      endInterrupted(messages, last);
      return this.#stream(run, ends, { isNew: true });
    }
    const run = last?.metadata?.run;
    if (!run) throw new TypeError("the last message is neither the user's nor an answer from this transport");
    for (const part of last.parts.filter(isTool)) {
      if (part.state !== "approval-responded") continue;
      await this.answer({ run, id: part.approval.id }, part.approval.approved, part.approval.reason);
    }
    return this.#stream(run, ends, { shown: last });
  }

  /** The answer that is in progress, from its start, or null if there is none. */
  async reconnectToStream(
    options: { chatId?: string; abortSignal?: AbortSignal | undefined } = {},
  ): Promise<ReadableStream<UIMessageChunk> | null> {
    const ends = [this.#streams.signal, options.abortSignal];
    const run = this.#unread ?? unanswered(await this.#read()).at(-1);
    return run === undefined ? null : this.#stream(run, ends, {});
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
    const requestedAt = Date.now();
    let offset = 0;
    try {
      const { messages, running, waiting } = await this.#session.read({}, (headers) => {
        offset = clockOffset(headers, requestedAt);
      });
      return { messages, open: [...(running ? [running] : []), ...waiting], offset };
    } catch (error) {
      if ((error as MeshError).code === "not_found") return { messages: [], open: [], offset };
      throw error;
    }
  }

  /** The latest first, so that none of them begins. */
  async #cancel(runs: readonly string[]): Promise<void> {
    for (const id of runs.toReversed()) await this.client.run(id).cancel();
  }

  async #start({ id, parts }: UIMessage, replaces: boolean, mayHaveDropped: boolean): Promise<string> {
    if (!replaces) this.#shown.addSent(id);
    // A file that cannot be read must not cost the conversation its end.
    const files = await Promise.all(parts.flatMap((part) => (part.type === "file" ? this.file(part) : [])));
    if (replaces) {
      if (mayHaveDropped) await this.#learnFirstMessages();
      await this.#rewind(id);
      this.#shown.replaceFrom(id);
    }
    const input = parts.flatMap((part) => (part.type === "text" ? part.text : [])).join("\n\n");
    const options = { session: this.#name, onBusy: "interrupt", ...(files.length > 0 && { files }) } as const;
    const run = (await this.client.start(this.#agent, input, options)).id;
    this.#shown.addRun(run, id);
    this.#unread = run;
    return run;
  }

  /** A page that has got its first messages elsewhere shows those that are older than the page. */
  async #learnFirstMessages(): Promise<void> {
    const loadedAt = this.#loadedAt;
    if (loadedAt === undefined) return;
    const { messages, open, offset } = await this.#read();
    const runs = await Promise.all(open.map((id) => this.client.run(id).get()));
    const dated = [...messages, ...runs.map(({ id, created }) => ({ id, time: created }))];
    const older = dated.filter(({ time }) => time === undefined || Date.parse(time) < loadedAt + offset);
    this.#shown.add(older.map(({ id }) => id));
    this.#loadedAt = undefined;
  }

  /** Removes a user's message and all after it. The session is free a moment after its runs have ended. */
  async #rewind(id: string): Promise<void> {
    const deadline = new Deadline("the cancellation of the session's runs", {});
    while (true) {
      const { messages, open } = await this.#read();
      // Before any cancel, so that an outdated page does not stop the answer in another one.
      const removed = this.#shown.removedWith(id, messages, open);
      if (open.length === 0) return this.#remove(removed);
      deadline.check();
      await this.#cancel(open);
      await deadline.sleep(50);
    }
  }

  async #remove(messages: SessionInfo["messages"]): Promise<void> {
    const [first, last] = [messages[0], messages.at(-1)];
    if (first && last) await this.#session.rewind(first.id, { lastSeen: last.id });
  }

  #stream(run: string, ends: (AbortSignal | undefined)[], start: { shown?: UIMessage; isNew?: boolean }) {
    const { shown = { id: `${run}.answer`, role: "assistant", parts: [] }, isNew = false } = start;
    const reading = new AbortController();
    const signal = AbortSignal.any([reading.signal, ...ends.flatMap((end) => end ?? [])]);
    return new ReadableStream<UIMessageChunk>({
      start: (controller) => {
        if (signal.aborted) return controller.error(signal.reason);
        // An error also drops the chunks that the page has not read yet.
        signal.addEventListener("abort", () => controller.error(signal.reason));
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
    this.#shown.addRun(id);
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
    writer.endCalls({ type: "tool-output-error", errorText: UNFINISHED_CALL });
    return end.status === "canceled" ? { type: "abort" } : { type: "error", errorText: end.error?.message ?? "" };
  }
}
