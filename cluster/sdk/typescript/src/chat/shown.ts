import type { SessionMessage } from "../client/types.ts";
import { MeshError } from "../errors.ts";
import type { GivenMessage } from "./protocol.ts";

/** What one page has shown of its session. An edit or a regeneration may remove only that. */
export class ShownMessages {
  /** The ids of messages of the session, and of runs. */
  readonly #ids: Set<string>;
  /** In the order of the conversation: the runs of the user's messages that do not have the session's ids. */
  readonly #sent: { id: string; run?: string }[];

  /** The message of a run that is `open` has the id of that run. */
  constructor(messages: readonly GivenMessage[], open: readonly string[] = []) {
    this.#ids = new Set([...messages.map(({ id }) => id), ...open]);
    this.#sent = open.map((run) => ({ id: run, run }));
  }

  /** Messages of the session, or runs. */
  add(ids: readonly string[]): void {
    for (const id of ids) this.#ids.add(id);
  }

  addSent(id: string): void {
    this.#sent.push({ id });
  }

  /** The page sends this message again, and has dropped all after it. */
  replaceFrom(id: string): void {
    this.#sent.length = Math.max(this.#placeOf(id), 0);
    this.addSent(id);
  }

  /** A run that the page follows, or that it has started with a `message`. */
  addRun(run: string, message?: string): void {
    this.#ids.add(run);
    const sent = this.#sent.find(({ id }) => id === message);
    if (sent) sent.run = run;
  }

  /**
   * The session's messages from the page's message `id` on. There may be none, since a run that has failed may have
   * left none. Throws if the page has not shown them all, or one of the `open` runs.
   */
  removedWith(id: string, messages: readonly SessionMessage[], open: readonly string[]): SessionMessage[] {
    const place = this.#placeOf(id);
    const runs = place < 0 ? [id] : this.#sent.slice(place).flatMap(({ run }) => run ?? []);
    const first = messages.findIndex(
      (message) => message.role === "user" && ((place < 0 && message.id === id) || runs.includes(message.run ?? "")),
    );
    const isShown = (each: string | undefined) => each !== undefined && (each === id || this.#ids.has(each));
    const isUnseen = (message: SessionMessage) => !isShown(message.id) && !isShown(message.run);
    const asked = (some: readonly SessionMessage[]) => some.filter(({ role }) => role === "user");
    const own = this.#sent[place]?.run;
    const isMissing = own !== undefined && !open.includes(own) && !messages.some(({ run }) => run === own);
    const previous = asked(first < 0 ? messages : messages.slice(0, first)).at(-1);
    // Another tab's message stands where the page has its own.
    const isReplaced = isMissing && previous !== undefined && isUnseen(previous);
    if (isReplaced || (first < 0 && place < 0 && !open.includes(id))) {
      throw outdated("the conversation no longer has this message");
    }
    const removed = first < 0 ? [] : messages.slice(first);
    if (!open.every(isShown) || asked(removed).some(isUnseen)) {
      throw outdated("the conversation has later messages that this page does not show");
    }
    return removed;
  }

  #placeOf(id: string): number {
    return this.#sent.findIndex((sent) => sent.id === id);
  }
}

function outdated(message: string): MeshError {
  return new MeshError("conflict", message, { hint: "reload the page, and keep one transport for a conversation" });
}
