/** The caller's idempotency key, or a random one after `prefix`, so that the client can repeat a request safely. */
export function idempotencyKey(given: string | undefined, prefix = ""): string {
  if (given === undefined) {
    // `crypto.randomUUID` is missing on pages without HTTPS.
    return (
      prefix +
      Array.from(crypto.getRandomValues(new Uint32Array(4)), (word) => word.toString(16).padStart(8, "0")).join("")
    );
  }
  // `fetch` would strip spaces at the ends.
  if (typeof given !== "string" || !/^[ -~]{1,128}$/.test(given) || given !== given.trim()) {
    throw new TypeError("idempotencyKey is a string of 1 to 128 printable ASCII characters, with no space at its ends");
  }
  return given;
}

/** The key of a request that a step sends without one. */
export interface DerivedKey {
  key: string;
  /** The node has refused the request, so the next identical one gets this key. A replay then repeats no effect. */
  giveBack(): void;
  /** The request has failed. The step's next try sends it again, unless it has started a run that `isContinued`. */
  noteFailure(isContinued?: boolean): void;
}

/** The runs whose failures the tries of a step have met. */
export interface FailedRuns {
  noteFailedRun(id: string): void;
  /** Whether an earlier try has met the failure of this run, or without one, of any request. */
  hasFailedEarlier(id?: string): boolean;
}

interface KeySource {
  take(path: string, body: string, delay?: string): DerivedKey | undefined;
}

/** An actor's turn whose method has not returned. */
interface CurrentTurn {
  readonly path: string;
  readonly keys: KeySource | undefined;
  /** The calls that the method has made, and not yet given to its context. */
  readonly unsent: Set<object>;
}

/** The run whose function or step is executing. */
interface CurrentRun {
  /** A replay would execute the current code again. */
  readonly isReplayable: boolean;
  readonly unsent: { add(call: object): void; delete(call: object): void };
}

/** A request that a replay must not send again. */
export interface ClientCall {
  name: string;
  /** What it acts on, such as a route. */
  target: string;
  content: string | Uint8Array;
  send(): Promise<unknown>;
  isEffect: boolean;
}

/** The worker sets these. The client also runs in browsers, so it cannot find the current step or turn itself. */
export const currentStep: Partial<KeySource> & { failedRuns?: () => FailedRuns | undefined } = {};
export const currentTurn: { find?: () => CurrentTurn | undefined } = {};
export const currentRun: { find?: () => CurrentRun | undefined } = {};
/** Finds none inside a step or a turn, or in an ephemeral run. */
export const currentRecorder: { find?: () => { record(call: ClientCall): Promise<unknown> } | undefined } = {};

/** Calls `send`, as a step if a replay would call it again. */
export function recorded<T>(
  name: string,
  request: { path: string; body?: unknown },
  send: () => Promise<T>,
  isEffect = true,
): Promise<T> {
  const { path: target, body } = request;
  const content = typeof body === "string" || body instanceof Uint8Array ? body : "";
  return (currentRecorder.find?.()?.record({ name, target, content, send, isEffect }) ?? send()) as Promise<T>;
}

/** The key for a request without one, in a step or in an actor's turn. */
export function derivedKey(path: string, body: string, delay?: string): DerivedKey | undefined {
  const turn = currentTurn.find?.();
  return (turn ? turn.keys : currentStep)?.take?.(path, body, delay);
}

/** Such a request would not commit with the turn, and two actors that wait for each other would deadlock. */
export function refuseInTurn(problem: string): void {
  const turn = currentTurn.find?.();
  if (!turn) return;
  throw new TypeError(
    `${problem} in a method of ${turn.path}; use ctx.send or ctx.start, which commit with the turn and take onReply`,
  );
}
