// What the methods of a context take and return.

import type { Parsed, Schema } from "./schema.ts";

export type Typed<S, Otherwise> = S extends Schema ? Parsed<S> : Otherwise;

/** A file that the caller sent with the input. */
export interface RunFile {
  readonly name: string;
  readonly mediaType: string;
  readonly size: number;
  /** The whole content. It is not recorded, and each execution may read it again. */
  bytes(): Promise<Uint8Array>;
}

export interface WaitOptions<S extends Schema | undefined = undefined> {
  /** What the answer or the signal must match. */
  schema?: S;
  timeoutMs?: number;
  signal?: AbortSignal;
}

export interface AskOptions<S extends Schema | undefined = undefined> extends WaitOptions<S> {
  /** The callers who may answer, by name or by a pattern such as `ops-*`. */
  approvers?: readonly string[];
  /** The caller that started the run may not answer. */
  excludeOwner?: boolean;
  /** The run's user may answer too, with a browser's token or in Slack. */
  endUser?: boolean;
}

/** A part of a document that a search has found. */
export interface Passage {
  content: string;
  /** The cosine of its vector and the query's. The order of results also depends on their words. */
  score: number;
  source: string;
  /** Its position in the document, from 0. */
  chunk: number;
  metadata: Record<string, unknown>;
}

/** A person's answer, with who gave it and why. */
export interface Answer<T> {
  value: T;
  by: string | undefined;
  comment: string | undefined;
  /** The API key or JWT subject that answered. `by` is only what that caller has said. */
  credential: string | undefined;
}

export interface SearchOptions {
  /** The default is the pipeline's `top_k`. */
  topK?: number;
  /** For each key of the metadata, or `source`, the value that a document must have, or a list of such values. */
  filter?: Record<string, string | number | boolean | readonly (string | number | boolean)[]>;
  signal?: AbortSignal;
}
