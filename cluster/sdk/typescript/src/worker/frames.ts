// The frames of the worker protocol, as far as this worker reads them.

import { hash } from "node:crypto";
import type { WireError } from "../errors.ts";
import type { Note } from "./notes.ts";

export type Fields = Record<string, unknown>;

export interface Outcome {
  value?: unknown;
  error?: WireError | null;
}

/** The run and the step key from which an earlier try has derived its keys, and the keys to pass over. */
export interface EarlierRequests {
  run: string;
  key: string;
  failed: string[];
}

/** The call of a model that a step executes: the key of the model's step, and the call's position in its reply. */
export interface Serves {
  step: string;
  index: number;
}

export interface Usage {
  tokens_in: number;
  tokens_out: number;
  cost: number;
  model?: string;
}

/** What the node says about one execution. */
export interface Frame extends Outcome {
  type: string;
  key: string;
  keys?: string[];
  until?: number;
  after?: number;
  idempotency_key?: string;
  requests?: EarlierRequests;
  traceparent?: string | null | undefined;
  record_input?: boolean | undefined;
  replayed?: boolean;
  reason?: string;
  step?: string | null;
  data?: unknown;
  input?: unknown;
  changes?: unknown;
  events?: Note[];
}

export interface RunFrame extends Frame {
  id: number;
  agent: string;
  run: string;
  attempt: number;
  session?: string | null;
  owner?: string | null;
  actor?: string;
  /** The caller of the turn that has started the run. A node of 0.7.0 does not say. */
  actor_owner?: string | null;
  parent?: string | null;
  user?: string;
  labels?: Record<string, string>;
  context?: Fields | null;
  files?: { name: string; media_type: string; size: number }[];
  ephemeral?: boolean;
  changed?: boolean;
  diagnostics?: boolean;
  retries?: boolean;
  derives_keys?: boolean;
  keeps_answers?: boolean;
  earlier?: string[];
  undo?: string[];
  order?: {
    ended: string[];
    optional: string[];
    open: string[];
    seen: number;
    copied: number;
    notes?: number;
    exact: boolean;
  };
  grant?: { seed: string; ask: string[]; open_max: number; spans?: boolean; record_input?: boolean };
}

/** JSON text as the `set` of a frame, or the `reply` of its answer. A large value is then encoded only once. */
export class Encoded {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }

  toJSON(): unknown {
    return JSON.parse(this.text);
  }
}

export function lineOf(frame: Fields): string {
  const { set, answer } = frame as { set?: unknown; answer?: Fields };
  return set instanceof Encoded || answer?.reply instanceof Encoded ? joined(frame) : JSON.stringify(frame);
}

/** The JSON of a frame or of its answer, whose names need no escapes. */
function joined(fields: Fields): string {
  let members = "";
  for (const name of Object.keys(fields)) {
    const value = fields[name];
    if (value === undefined) continue;
    if (value instanceof Encoded) members += `,"${name}":${value.text}`;
    else members += `,"${name}":${name === "answer" ? joined(value as Fields) : JSON.stringify(value)}`;
  }
  return `{${members.slice(1)}}`;
}

/** An execution's way to its node. */
export interface Link {
  readonly isDraining: boolean;
  /** Queues a frame. Those of one turn of the event loop share a message. */
  send(frame: Fields): void;
  flush(): void;
  /** A promise to wait for if too much is unsent. */
  backlog(): Promise<void> | undefined;
  log(message: string): void;
}

export const digest = (text: string): string => hash("sha256", text).slice(0, 24);

/** At most `limit` UTF-16 units, and no half of a character. */
export const clipped = (text: string, limit: number): string => text.slice(0, limit).toWellFormed();

/** Text of at most `limit` bytes that is as unique as the whole. */
export function shortened(text: string, limit: number): string {
  const fits = text.length * 3 <= limit || new TextEncoder().encode(text).length <= limit;
  return fits ? text : `${clipped(text.replaceAll("/", "."), 20)}~${digest(text)}`;
}

/** A name as part of a key. */
export function escaped(name: string): string {
  const percent = (sign: string) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`;
  return shortened(name.replace(/[%/#~:@]/g, percent), 96);
}
