// The client, for servers and browsers. Agents and actors are defined with "meshnode/worker".

export { type Call, rawCall } from "./actors/call.ts";
export { remoteActor } from "./actors/interface.ts";
export type { Actor, Positioned } from "./actors/types.ts";
export type { ActorEvent, EventOptions, Gap, ListedActor } from "./client/actor-reads.ts";
export { ActorStore, type ActorStoreOptions, type Snapshot } from "./client/actor-store.ts";
export type { MessageOptions, TellOptions } from "./client/actors.ts";
export type { Base, BasePutOptions } from "./client/base.ts";
export type { ActorTokenOptions, TokenOptions } from "./client/browser-tokens.ts";
export {
  type CallOptions,
  Client,
  type ClientOptions,
  type RunFilter,
  type SessionFilter,
  type StartOptions,
  type Target,
} from "./client/client.ts";
export type { WaitOptions } from "./client/deadline.ts";
export type { KVEntry, KVStore, WriteOptions } from "./client/kv.ts";
export type { ResumeOptions, RetryOptions, RetryPreviewOptions, Run, Settlement, StreamOptions } from "./client/run.ts";
export type { Session } from "./client/session.ts";
export type { PublishOptions, SubscribeOptions } from "./client/subjects.ts";
export type { TokenSource } from "./client/token.ts";
export type * from "./client/types.ts";
export type {
  DiffOptions,
  PathOptions,
  PutOptions,
  PutVersion,
  SessionWorkspace,
  Versions,
  Workspace,
} from "./client/workspace.ts";
export { type ErrorCode, MeshError } from "./errors.ts";
export type { NodeOptions } from "./nodes.ts";
