// What defines an actor, without the worker. A page can import a module that uses only this, to call its actor with types.

export { type ErrorCode, MeshError } from "../errors.ts";
export { type Call, rawCall } from "./call.ts";
export { actor, type Method, method } from "./define.ts";
export type { ActorOptions, ActorRetry } from "./definition.ts";
export { remoteActor } from "./interface.ts";
export type { TimerOptions } from "./limits.ts";
export { type ListOptions, type Table, type TableType, table } from "./table.ts";
export type { TimerInfo } from "./timers.ts";
export type { ActorContext, Callbacks, Caller, SendOptions } from "./turn.ts";
export type { Actor } from "./types.ts";
