// One attempt at a request, and what can come of it.

/** What an attempt sends. */
export interface Outgoing {
  method: string;
  path: string;
  body: string | Uint8Array | AsyncIterable<Uint8Array> | undefined;
  /** Is called when the request has room. The credential is not among them. */
  headers(): Record<string, string>;
  /** The path of the actor that gets the message. */
  actor: string | undefined;
  /** It can stay open for long, so it must not take the place of a short one. */
  waits: boolean;
  /** It cannot be sent again. */
  once: boolean;
}

/** The parts of a `Response` that the frames of a connection have too. */
export interface Reply extends Pick<Response, "status" | "text" | "arrayBuffer"> {
  readonly headers: Pick<Headers, "get">;
  readonly body: { getReader(): { read(): Promise<{ value?: Uint8Array | undefined }> } } | null;
  /** The body, if it is JSON that has been parsed already. */
  readonly value?: unknown;
}

/** An attempt has ended without a response. */
export class Unanswered extends Error {
  readonly wasSent: boolean;
  readonly isSilence: boolean;

  constructor(reason: string, wasSent: boolean, isSilence: boolean) {
    super(reason);
    this.wasSent = wasSent;
    this.isSilence = isSilence;
  }
}

export class Attempt {
  isAborted = false;
  /** Its connection notices a silent node, so it needs no limit of its own. */
  isPinged = false;
  /** Frees its place, and hangs up on the frames that it still awaits. */
  leave: () => void = () => {};
  #controller: AbortController | undefined;

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.isAborted) this.#controller.abort();
    return this.#controller.signal;
  }

  readonly abort = (): void => {
    this.isAborted = true;
    this.#controller?.abort();
    this.leave();
  };

  limit(ms: number): number {
    return this.isPinged ? Infinity : ms;
  }
}
