import { encode } from "../values.ts";
import { checkOptions } from "../worker/options.ts";
import { Deadline, type WaitOptions } from "./deadline.ts";
import { type Request, segment, type Transport, withQuery } from "./transport.ts";
import type { Rewind, SessionInfo } from "./types.ts";
import { SessionWorkspace } from "./workspace.ts";

/**
 * A handle to a conversation, from `mesh.session(agent, name)`.
 *
 * @example
 * const session = mesh.session("support", "ann");
 * const question = (await session.get()).messages.findLast(({ role }) => role === "user");
 * if (question) await session.rewind(question.id);
 */
export class Session {
  readonly #transport: Transport;
  readonly #path: string;
  readonly #owner: string | undefined;

  /** @internal */
  constructor(transport: Transport, agent: string, name: string, owner: string | undefined) {
    this.#transport = transport;
    this.#path = `/v1/agents/${segment(agent, "an agent's name")}/sessions/${segment(name, "a session's name")}`;
    this.#owner = owner;
  }

  /** The session with all its messages. */
  async get(options: WaitOptions = {}): Promise<SessionInfo> {
    return this.read(options);
  }

  /** @internal `onHeaders` also gets the `Date`, which frames lack. */
  async read(options: WaitOptions, onHeaders?: (headers: Pick<Headers, "get">) => void): Promise<SessionInfo> {
    const deadline = this.#deadline(options);
    let [messages, after]: [SessionInfo["messages"], string | undefined] = [[], undefined];
    while (true) {
      const request: Request = { path: this.#route("", { after }), ...(onHeaders && { onHeaders, needsHttp: true }) };
      const { next, ...page } = await this.#transport.json<SessionInfo & { next: string | null }>(request, deadline);
      messages = messages.concat(page.messages);
      if (next === null) return { ...page, messages };
      after = next;
    }
  }

  /** Sets the title, and returns it. Null restores the default, which is the start of the first message. */
  async rename(title: string | null, options: WaitOptions = {}): Promise<string | null> {
    const request = { method: "PATCH", path: this.#route(""), body: encode({ title }, "the title") } as const;
    return (await this.#transport.change<{ title: string | null }>("session.rename", request, this.#deadline(options)))
      .title;
  }

  /**
   * Removes the user's message with this id, and all after it. It restores the workspace unless `keepFiles` is set, and
   * undoes no other effect of a tool. The error's code is `conflict` while the session has an open run, or if
   * `lastSeen` is given and is not the id of its last message.
   */
  async rewind(
    before: string,
    options: WaitOptions & { lastSeen?: string; keepFiles?: boolean } = {},
  ): Promise<Rewind> {
    const { lastSeen, keepFiles } = options;
    const deadline = this.#deadline(options, " lastSeen keepFiles");
    const fields = {
      before,
      ...(lastSeen !== undefined && { last_seen: lastSeen }),
      ...(keepFiles && { keep_files: keepFiles }),
    };
    const [path, body] = [this.#route("/rewind"), encode(fields, "the message's id")];
    return this.#transport.change("session.rewind", { method: "POST", path, body, once: true }, deadline);
  }

  /** A handle to the files that the session's runs work on. It makes no request. */
  workspace(): SessionWorkspace {
    return new SessionWorkspace(this.#transport, this.#path, { owner: this.#owner });
  }

  /** Deletes the conversation and its files. Unless `runs` is false, also its runs and the memories that they made. */
  async delete(options: WaitOptions & { runs?: boolean } = {}): Promise<void> {
    const deadline = this.#deadline(options, " runs", 300_000);
    const path = this.#route("", { runs: options.runs === false ? "false" : "true" });
    await this.#transport.remove("session.delete", { method: "DELETE", path, waits: true }, deadline);
  }

  #route(rest: string, query: Record<string, string | undefined> = {}): string {
    return withQuery(this.#path + rest, { ...query, owner: this.#owner });
  }

  #deadline(options: WaitOptions, others = "", defaultMs?: number): Deadline {
    checkOptions(options, `signal timeoutMs${others}`, "this method of a session");
    return new Deadline("the request about a session", options, defaultMs);
  }
}
