// Calls actors.

import { type Call, checkCall } from "../actors/call.ts";
import type { Positioned } from "../actors/types.ts";
import { MeshError, sdkError } from "../errors.ts";
import { exact } from "../values.ts";
import { checkOptions, duration } from "../worker/options.ts";
import { parse } from "../worker/schema.ts";
import { Deadline, type WaitOptions } from "./deadline.ts";
import { derivedKey, idempotencyKey, recorded, refuseInTurn } from "./keys.ts";
import { keyOf, type Slot } from "./slots.ts";
import { type Transport, withQuery } from "./transport.ts";

export interface MessageOptions extends WaitOptions {
  /** Requests with the same key have their effect once, and get the same reply. A step derives one if none is given. */
  idempotencyKey?: string;
}

export interface TellOptions extends MessageOptions {
  /** The message is delivered after this time, of up to a year. */
  delayMs?: number;
}

export interface AskOptions extends MessageOptions {
  /** The result is `{ value, position }`. From that position, `events` yields exactly the events of later turns. */
  withPosition?: boolean;
}

const CONSUMED_KEYS_MAX = 100;
const ERASED = "was deleted before it had processed the message";
const DEADLINE_MS_MAX = 3_600_000;

export async function ask(transport: Transport, call: Call, options: AskOptions): Promise<unknown> {
  checkOptions(options, "idempotencyKey withPosition signal timeoutMs", "the call of an actor");
  const { withPosition = false } = options;
  if (typeof withPosition !== "boolean") throw new TypeError("withPosition is true or false");
  const result = await post(transport, "call", call, options);
  const [what, reply] = [`the reply of ${call}`, withPosition ? (result as Positioned<unknown>).value : result];
  const value = await parse(call.method?.reply, exact(reply, what), what, "invalid_output");
  return withPosition ? { value, position: (result as Positioned<unknown>).position } : value;
}

export async function tell(transport: Transport, call: Call, options: TellOptions): Promise<string> {
  checkOptions(options, "delayMs idempotencyKey signal timeoutMs", "tell");
  return ((await post(transport, "send", call, options)) as { id: string }).id;
}

async function post(
  transport: Transport,
  verb: "call" | "send",
  call: Call,
  options: TellOptions & AskOptions,
): Promise<unknown> {
  checkCall(call, verb === "call" ? "ask" : "tell");
  refuseInTurn(`a client cannot send ${call}`);
  const path = withQuery(routeOf(verb, call.path), { method: call.method?.name });
  const deadline = new Deadline(`the ${verb} of ${call}`, options);
  const delay = `${duration(options.delayMs, "delayMs", 0) || ""}`;
  const isEffect = verb !== "call" || !call.method?.isReadonly;
  const send = async () => {
    for (let consumed = 0; ; consumed++) {
      const derived = isEffect && options.idempotencyKey === undefined ? derivedKey(path, call.json, delay) : undefined;
      const given = options.idempotencyKey === undefined ? derived?.key : idempotencyKey(options.idempotencyKey);
      let [slot, isAnswered] = [undefined as Slot | undefined, false];
      const lateHeaders = () => {
        if (given === undefined) slot ??= transport.slots.take(call.path);
        const headers: Record<string, string> = { "Idempotency-Key": given ?? keyOf(slot as Slot) };
        if (delay) headers["Meshnode-Delay-Ms"] = delay;
        if (verb === "call") {
          headers["Meshnode-Deadline-Ms"] = `${Math.min(Math.max(Math.ceil(deadline.leftMs), 1), DEADLINE_MS_MAX)}`;
        }
        return headers;
      };
      const onRefusal = () => {
        isAnswered = deadline.wasRefused !== false; // Otherwise an earlier attempt may still arrive.
        derived?.giveBack();
      };
      const onFailure = () => {
        isAnswered = true;
        derived?.noteFailure();
      };
      let isConsumed = false;
      const onConflict = (message: string) => {
        isConsumed = !message.includes(ERASED);
      };
      let position: string | undefined;
      const onHeaders = (headers: Pick<Headers, "get">) => {
        position = headers.get("Meshnode-Position") ?? undefined;
      };
      try {
        const request = { path, body: call.json, actor: call.path, waits: verb === "call", lateHeaders, onHeaders };
        const reply = await transport.json({ method: "POST", ...request, onRefusal, onFailure, onConflict }, deadline);
        isAnswered = true;
        return options.withPosition ? { value: reply, position } : reply;
      } catch (error) {
        // An earlier execution of the step has sent this message, and it has ended without an effect.
        if (derived && isConsumed && consumed < CONSUMED_KEYS_MAX) continue;
        // A call that never had room has no slot, and any new key repeats it safely.
        throw withKey(error, slot ? keyOf(slot) : idempotencyKey(given));
      } finally {
        if (slot) transport.slots.finish(slot, isAnswered);
      }
    }
  };
  const name = verb === "send" ? "tell" : options.withPosition ? "ask_with_position" : "ask";
  return await recorded(name, { path, body: call.json }, send, isEffect);
}

/** `URL` would resolve a segment of dots, and the request would go to another actor or route. */
export function routeOf(verb: string, path: string): string {
  if (/\/\.\.?(\/|$)/.test(path)) throw new TypeError(`a client cannot reach ${path}, since URLs have no '.' or '..'`);
  return `/v1/${verb}${path}`;
}

/** If the client gave up, the error says how to repeat the request safely. A refusal has no `accepted` in its details. */
function withKey(error: unknown, key: string): unknown {
  if (!(error instanceof MeshError)) return error;
  if (error.code !== "connection_failed" && !(error.code === "timeout" && error.details.accepted)) return error;
  const repeat = `repeat the request with the idempotencyKey '${key}', so that it has its effect only once`;
  const details = { ...error.details, idempotency_key: key };
  return sdkError(error.code, error.message, { hint: error.hint ?? repeat, details });
}
