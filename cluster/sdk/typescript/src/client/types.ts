// What the HTTP API returns, under its own field names.

export type RunStatus = "pending" | "running" | "input_required" | "completed" | "failed" | "canceled";

export interface Usage {
  tokens_in: number;
  tokens_out: number;
  cost: number;
}

export interface RunError {
  code: string;
  message: string;
  hint?: string;
  details?: Record<string, unknown>;
}

/** An open question of a run or of one of its children. */
export interface Question {
  id: string;
  prompt: string;
  /** The JSON Schema of the answer. */
  schema: unknown;
  run: string;
  agent: string;
  step: string;
  deadline: string | null;
  approvers?: string[];
  /** The run's user may answer it, with a browser's token. */
  end_user?: boolean;
}

/** The call of a model that a step serves. */
export interface ServedCall {
  /** The key of the model's step. */
  step: string;
  /** The call's position among the `tool_calls` of that step's output, from 0. */
  index: number;
  /** The step only belongs to the call, as an approval or an inner step does. Its outcome is not the call's result. */
  part?: boolean;
}

export interface StepInfo {
  key: string;
  kind: string;
  name: string | null;
  node: string;
  started: string;
  ended: string | null;
  usage: Usage;
  child: string | null;
  error: RunError | null;
  /** Present if the step serves a call of a model. */
  call?: ServedCall;
  /** Present if the step is a question that has been answered. */
  answer?: { input: unknown; by: string | null; comment: string | null };
  /** Present if the step's sandbox has written to the network. */
  writes?: NetworkWrite[];
  /** The other requests of its sandbox, once the step has ended. `reads` counts them by host. */
  network?: { reads: Record<string, number>; refusals: string[] };
}

/** A request of a sandbox that may have changed something on a server. It is recorded before it is sent. */
export interface NetworkWrite {
  method: string;
  url: string;
  /** The branches of a push, each with its new commit. */
  branches?: string[];
  /** The HTTP status of the answer. */
  status?: number;
  outcome: "answered" | "pending" | "unknown";
}

/** A step with its values, as far as the caller may read them. */
export interface StepDetail extends StepInfo {
  input?: unknown;
  output?: unknown;
}

/** A run at one moment. The OpenAPI document describes its further fields. */
export interface RunInfo<Output = unknown> {
  id: string;
  agent: string;
  status: RunStatus;
  session: string | null;
  parent: string | null;
  input: unknown;
  output: Output | null;
  error: RunError | null;
  usage: Usage;
  attempts: number;
  questions: Question[];
  steps: StepInfo[];
  created: string;
  ended: string | null;
  waiting_for: string | null;
  /** Why an open run cannot go on. Unlike `waiting_for`, a browser's token gets it. */
  wait_reason?: "model" | "queue" | "worker" | "delay" | "stalled" | "paused";
  version?: string | null;
  labels?: Record<string, string>;
  progress?: unknown;
  stalled?: { step: string | null; reason: string; hint?: string; unsettled?: string[] } | null;
  warnings?: { step: string | null; message: string }[];
  files?: { name: string; media_type: string; size: number; step?: string | null }[];
  continued_as?: string;
  retried_as?: string | null;
  /** The run that has taken this run's message with `onBusy: "steer"`. Only that run has chunks and usage. */
  joined?: string;
  [field: string]: unknown;
}

/** A step that a retry does not execute until a person has settled it. A child's step is `CHILD-STEP/STEP`. */
export interface UnsettledStep {
  step: string;
  name: string;
  input?: unknown;
  reason: string;
  /** The steps of earlier runs that it could be. */
  candidates: { step: string; state: "completed" | "unknown"; input?: unknown; result?: unknown }[];
}

/** What a retry would do. */
export interface RetryPreview {
  /** The steps that may have had an effect, and would execute again. */
  repeats: string[];
  /** Those that would execute again if their input has changed. */
  repeats_if_changed: string[];
  /** The steps whose writes to the network stay, although the retry does not keep those steps. */
  staying_writes: string[];
  /** False if the lists may lack steps. */
  complete: boolean;
  unsettled: UnsettledStep[];
  /** The `once` steps that would fail with `outcome_unknown` unless they are settled. */
  interrupted: string[];
  /** The failures that a retry only replays, unless it settles them with `execute`. */
  replayed_failures: { step: string; name: string; error: string }[];
  /** The `once` steps that have failed with a known outcome. They execute again, unless they get a `result`. */
  failed_once: { step: string; name: string; error: string }[];
}

/** An event of a run or of one of its children. Pass `id` as `after` to continue from it. */
export type RunEvent = {
  id: string | undefined;
  run: string;
  agent: string;
  parent_run: string | null;
  attempt: number | null;
  step: string | null;
} & (
  | { name: "started"; data: RunInfo }
  | { name: "completed" | "failed" | "canceled"; data: RunInfo }
  | { name: "step"; data: StepInfo }
  | { name: "input_required"; data: Question }
  | { name: "chunk" | "reasoning" | "progress" | "reset"; data: unknown }
);

/** A session in a list. */
export interface SessionEntry {
  agent: string;
  session: string;
  title: string | null;
  owner: string | null;
  user: string | null;
  updated: string;
  exchanges: number;
  /** How many of its runs have not ended. */
  open: number;
  usage: Usage;
}

export interface SessionMessage {
  id: string;
  role: "system" | "user" | "assistant" | "tool";
  content: string;
  run?: string;
  time?: string;
  tool_calls?: { id: string; name: string; arguments: string }[];
  tool_call_id?: string;
  name?: string;
  files?: RunInfo["files"];
}

/** A session with all its messages. */
export interface SessionInfo {
  agent: string;
  session: string;
  title: string | null;
  user?: string;
  messages: SessionMessage[];
  /** The id of the run that holds the session. */
  running: string | null;
  waiting: string[];
}

/** A token with which a web page takes part in one conversation, or reaches some actors. */
export interface BrowserToken {
  token: string;
  expires: string;
}

/** What a rewind has removed. */
export interface Rewind {
  messages: number;
  /** Their effects are not undone. */
  tool_calls: { id: string; name: string; arguments: string; run?: string }[];
  /** What became of the session's files: "restored" or "unchanged". */
  files: string;
}

/** A file, a directory or a symbolic link of a workspace. */
export interface WorkspaceEntry {
  path: string;
  type: "file" | "directory" | "link";
  size: number;
  /** In octal digits, such as "644". */
  mode: string;
  modified: string;
  target?: string;
}

export interface FileChange {
  path: string;
  change: "added" | "modified" | "deleted";
  /** In the format of `git diff --binary`. For a file of more than 32 MiB, it only says that the file differs. */
  patch: string;
}

/** The changed files that a diff has left out, because git ignores them. */
export interface IgnoredChanges {
  count: number;
  /** The first 20 of their paths. If a whole directory is ignored, it is listed once, with a slash. */
  paths: string[];
}

/** How many files and links a put has stored, and their size. */
export interface PutResult {
  files: number;
  bytes: number;
}

/** A base of an agent. */
export interface BaseInfo extends PutResult {
  name: string;
  modified: string;
  /** After `put` and `take`, the files that may hold credentials. */
  warnings?: string[];
}

/** An agent's contract. */
export interface AgentInfo {
  name: string;
  kind: string;
  description: string;
  version: string | null;
  input_schema: unknown;
  output_schema: unknown;
  streaming: boolean;
  [field: string]: unknown;
}
