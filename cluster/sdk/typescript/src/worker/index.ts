// What a process needs to define agents and actors, and to serve them.

export * from "../actors/index.ts";
export { type Agent, agent } from "./agent.ts";
export type { Message, ToolCall } from "./chat.ts";
export type { ActorCallOptions, CallOptions, TraverseOptions } from "./children.ts";
export type { Context } from "./context.ts";
export type { Answer, AskOptions, Passage, RunFile, SearchOptions, WaitOptions } from "./context-types.ts";
export type { AgentOptions } from "./definition.ts";
export type { Accepted, JsonSchema, Parsed, Schema, StandardSchema } from "./schema.ts";
export { type CheckedRun, check, serve } from "./serve.ts";
export type { Retry, Step, StepOptions } from "./steps.ts";
export type { StreamOptions } from "./stream.ts";
export { type ChatOptions, type Tool, tool } from "./tool.ts";
export { Worker, type WorkerOptions } from "./worker.ts";
