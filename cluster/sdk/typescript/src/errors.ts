// The error that crosses the mesh, and its form on the wire.

/** The codes that callers usually test for. An agent or a node may use others. */
export type ErrorCode =
  | "agent_died"
  | "budget_exceeded"
  | "canceled"
  | "chunk_sequence_error"
  | "conflict"
  | "connection_denied"
  | "connection_failed"
  | "gap"
  | "handler_error"
  | "input_required"
  | "invalid_input"
  | "invalid_output"
  | "not_available"
  | "not_found"
  | "not_replayable"
  | "outcome_unknown"
  | "question_expired"
  | "read_only"
  | "signal_timeout"
  | "step_timeout"
  | "suspended"
  | "timeout"
  | "too_large"
  | "unknown_method"
  | (string & {});

export interface MeshErrorOptions {
  /** How to fix the cause, if that is known. */
  hint?: string | undefined;
  /** Further facts, which depend on the code. */
  details?: Record<string, unknown> | undefined;
  /** The agent that has failed. */
  agent?: string | undefined;
  /** The id of the run, if there is one. */
  run?: string | undefined;
  cause?: unknown;
}

/**
 * An error with a stable `code`. An agent may throw one to give its callers a code of its own.
 *
 * @example
 * throw new MeshError("out_of_stock", `${item} is sold out`, { hint: "order another size" });
 */
export class MeshError extends Error {
  override name = "MeshError";
  readonly code: ErrorCode;
  readonly hint: string | undefined;
  readonly details: Record<string, unknown>;
  readonly agent: string | undefined;
  readonly run: string | undefined;

  constructor(code: ErrorCode, message: string = code, options: MeshErrorOptions = {}) {
    super(message, "cause" in options ? { cause: options.cause } : undefined);
    this.code = code;
    this.hint = options.hint;
    this.details = options.details ?? {};
    this.agent = options.agent;
    this.run = options.run;
  }
}

const raised = new WeakSet<MeshError>();

/** An error of this package. If an actor's method lets one escape, that is a fault, and not the method's own refusal. */
export function sdkError(code: ErrorCode, message?: string, options?: MeshErrorOptions): MeshError {
  const error = new MeshError(code, message, options);
  raised.add(error);
  return error;
}

export const isFromSdk = (error: MeshError): boolean => raised.has(error);

/** An error as the HTTP API and the worker protocol send it. */
export interface WireError {
  code: string;
  message: string;
  hint?: string | null | undefined;
  details?: Record<string, unknown> | null | undefined;
}

const HTTP_CODES = new Map([
  ["invalid_argument", "invalid_input"],
  ["unauthenticated", "connection_denied"],
  ["forbidden", "connection_denied"],
  ["deadline_exceeded", "timeout"],
  ["handler_failed", "handler_error"],
]);

export function fromWire(error: WireError, origin: Pick<MeshErrorOptions, "agent" | "run"> = {}): MeshError {
  const options = { ...origin, hint: error.hint || undefined, details: error.details ?? undefined };
  return sdkError(HTTP_CODES.get(error.code) ?? error.code, error.message, options);
}

/** A refusal keeps its code, also if the HTTP API has one of that name. */
export function fromActor({ code, message, hint, details }: WireError): MeshError {
  const options = { hint: hint || undefined, details: details ?? undefined };
  return sdkError(code === "handler_failed" ? "handler_error" : code, message, options);
}
