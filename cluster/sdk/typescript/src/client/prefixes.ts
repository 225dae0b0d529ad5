/** A key has at most 128 characters, of which 32 are random. */
const LENGTH_MAX = 96;

/** What nodes suggest as the start of the client's own idempotency keys, which saves round trips between them. */
export class KeyPrefixes {
  readonly #latest = new Map<string, { plain: string; ofSessions: string | null }>();

  note(agent: string, headers: Pick<Headers, "get">): void {
    const plain = headers.get("Meshnode-Key-Prefix") ?? "";
    this.#latest.set(agent, { plain, ofSessions: headers.get("Meshnode-Session-Key-Prefix") });
  }

  of(agent: string, session: string | undefined): string {
    const { plain = "", ofSessions } = this.#latest.get(agent) ?? {};
    // A lone surrogate cannot be encoded.
    if (!ofSessions || typeof session !== "string" || /\p{Surrogate}/u.test(session)) return plain;
    const prefix = `${ofSessions}${encodeURIComponent(session)}/`;
    return prefix.length <= LENGTH_MAX ? prefix : plain;
  }
}
