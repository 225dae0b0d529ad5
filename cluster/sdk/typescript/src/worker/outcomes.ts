// Tells whether a step that has thrown an error may still have had its effect.

import { MeshError } from "../errors.ts";

const TIMEOUT = /timed?_?out/i;
const LOST =
  /^(ECONNRESET|ECONNABORTED|EPIPE|UND_ERR_SOCKET|UND_ERR_RES_CONTENT_LENGTH_MISMATCH|ERR_STREAM_PREMATURE_CLOSE)$/;
const UNCONNECTED = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT|ERR_SOCKET_CONNECTION_TIMEOUT)$/;
/** Node gives a dropped TLS handshake the code of any reset. */
const DROPPED_HANDSHAKE = /before secure TLS connection was established/;

// With these a gateway says that it has lost the server behind it, which may have got the request.
const GATEWAY_STATUSES: unknown[] = [502, 504, 520, 524];

type Answer = { status?: unknown; statusCode?: unknown };
type Failure = Error & Answer & { code?: unknown; syscall?: unknown; errors?: unknown; response?: Answer };

/** Whether the error is a timeout or the loss of a connection, or has one among its causes. */
export function isOutcomeUnknown(error: unknown, seen = new Set<unknown>()): boolean {
  // An error and its causes describe one failure.
  const chain: Failure[] = [];
  for (let each = error; each instanceof Error && !seen.has(each); each = each.cause) {
    seen.add(each);
    chain.push(each);
  }
  if (chain.some(isUnconnected)) return false;
  return chain.some(isInterruption) || chain.flatMap(membersOf).some((each) => isOutcomeUnknown(each, seen));
}

const membersOf = ({ errors }: Failure): unknown[] => (Array.isArray(errors) ? errors : []);

/** Node tries each address of a host, and reports all of those failures in one error. */
function isUnconnected(error: Failure): boolean {
  if (DROPPED_HANDSHAKE.test(error.message)) return true;
  const [members, isConnect] = [membersOf(error), (each: unknown) => (each as Failure)?.syscall === "connect"];
  return UNCONNECTED.test(String(error.code)) || isConnect(error) || (members.length > 0 && members.every(isConnect));
}

function isInterruption(error: Failure): boolean {
  // A signal or an answer that has not come leaves nothing in doubt.
  if (error instanceof MeshError) return error.code === "step_timeout" || error.code === "timeout";
  const statuses = [error, error.response].flatMap((each) => [each?.status, each?.statusCode]);
  if (statuses.some((status) => GATEWAY_STATUSES.includes(status))) return true;
  return LOST.test(String(error.code)) || TIMEOUT.test(`${error.name} ${error.constructor.name} ${String(error.code)}`);
}
