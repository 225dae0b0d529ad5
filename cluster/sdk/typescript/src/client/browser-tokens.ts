// Tokens that a backend makes for its pages.

import { ActorGroup, addressOf } from "../actors/interface.ts";
import type { Address, Group } from "../actors/types.ts";
import { encode, isPlainObject } from "../values.ts";
import { checkOptions, count, text } from "../worker/options.ts";
import { Deadline, type WaitOptions } from "./deadline.ts";
import type { Transport } from "./transport.ts";
import type { BrowserToken } from "./types.ts";

export interface TokenOptions extends WaitOptions {
  /** The end user whose page gets the token. */
  user?: string;
  /** An hour by default, and at most a day. */
  expiresInMs?: number;
}

export interface ActorTokenOptions extends TokenOptions {
  /**
   * Each is one actor from `at`, several from `all`, or a pattern in which `*` stands for any one segment. Never put an
   * id into a pattern yourself, since it could be `*`.
   */
  actors: readonly (Address | Group | string)[];
  user: string;
  /** JSON of up to 2 KiB, which the actors get as `ctx.caller.claims`. */
  claims?: Record<string, unknown>;
  /** For each user on each node. The default is 600. */
  requestsPerMinute?: number;
}

export function sessionToken(transport: Transport, agent: string, session: string, options: TokenOptions) {
  checkOptions(options, "user expiresInMs signal timeoutMs", "createToken");
  return create(transport, { agent, session }, options);
}

export function actorToken(transport: Transport, options: ActorTokenOptions) {
  checkOptions(options, "actors user claims requestsPerMinute expiresInMs signal timeoutMs", "createToken");
  const { actors, claims } = options;
  text(options.user, "`user` of createToken");
  if (!Array.isArray(actors)) throw new TypeError('`actors` of createToken is a list, such as [chat.at("ann")]');
  if (claims !== undefined && !isPlainObject(claims)) throw new TypeError("`claims` of createToken is an object");
  const scopes = actors.map((each) => {
    if (each instanceof ActorGroup) return each["~pattern"];
    return typeof each === "string" ? each : { path: addressOf(each, "`actors` of createToken").path };
  });
  const rate = count(options.requestsPerMinute, "requestsPerMinute");
  return create(transport, { actors: scopes, claims, requests_per_minute: rate }, options);
}

function create(transport: Transport, scope: object, options: TokenOptions): Promise<BrowserToken> {
  const { user, expiresInMs = 3_600_000 } = options;
  const body = encode({ ...scope, user, expires_in: Math.ceil(expiresInMs / 1000) }, "the token");
  return transport.json({ method: "POST", path: "/v1/tokens", body }, new Deadline("the request for a token", options));
}
