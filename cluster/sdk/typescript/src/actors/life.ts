// What a turn does with its actor's life: rows, events, and its end. A turn that uses none of them has no `Life`.

import { type MeshError, sdkError } from "../errors.ts";
import { encode } from "../values.ts";
import { checkOptions } from "../worker/options.ts";
import type { ActorDefinition } from "./definition.ts";
import { checkName } from "./limits.ts";
import { Reads } from "./reads.ts";
import { Rows, type RowsHost } from "./rows.ts";
import type { Versions } from "./versions.ts";

/** What a turn needs of its activation. */
export interface LifeHost {
  readonly definition: ActorDefinition;
  readonly path: string;
  readonly versions: Versions;
  /** Whether all nodes know lives. */
  readonly hasLives: boolean;
  readonly isReadonly: boolean;
  readonly signal: AbortSignal;
  checkOpen(what: string): void;
  /** Sends a `read` frame, and returns its number. */
  sendRead(fields: object): number;
}

export class Life {
  isDestroyed = false;
  /** The turn must wait for newer code or newer nodes, even if its method has caught this error. */
  obstacle: MeshError | undefined;
  readonly #host: LifeHost;
  readonly #events: { name: string; data: unknown; keep?: false }[] = [];
  #tables: Readonly<Record<string, Rows>> | undefined;
  #reads: Reads | undefined;

  constructor(host: LifeHost) {
    this.#host = host;
  }

  get tables(): Readonly<Record<string, Rows>> {
    if (this.#tables) return this.#tables;
    const { definition, path, versions, isReadonly, checkOpen } = this.#host;
    const isNewer = (version: string | undefined, what: string) => {
      this.#stopAt(versions.refusal(version, what));
      return versions.isNewer(version);
    };
    const host: RowsHost = {
      path,
      version: definition.version,
      isReadonly,
      checkOpen,
      reads: () => this.reads,
      isNewer,
    };
    const tables = Array.from(definition.tables, ([name, table]) => [name, new Rows(name, table, host)]);
    this.#tables = Object.freeze(Object.fromEntries(tables)) as Record<string, Rows>;
    return this.#tables;
  }

  get reads(): Reads {
    this.#reads ??= new Reads(this.#host.sendRead, this.#host.signal);
    return this.#reads;
  }

  /** What a read-only method must not have done. */
  get deed(): string | undefined {
    if (this.isDestroyed) return "destroyed its actor";
    if (this.#used.some((each) => each.hasWrites)) return "written a row";
    return this.#events.some((each) => each.keep !== false) ? "emitted an event without `keep: false`" : undefined;
  }

  /** Throws unless the mesh can do what `what` names. */
  require(what: string): void {
    if (this.#host.hasLives) return;
    const hint = "finish the upgrade of the mesh";
    this.#stopAt(sdkError("newer_state", `${what} needs meshnode 0.8.0 on every node`, { hint }));
  }

  emit(name: string, data: unknown, options: { keep?: boolean }): void {
    checkOptions(options, "keep", "ctx.emit");
    if (typeof (options.keep ?? true) !== "boolean") throw new TypeError("`keep` of ctx.emit is true or false");
    checkName(name, "the name of an event", 128);
    const copy = JSON.parse(encode(data, `the data of the event '${name}'`, "invalid_output"));
    this.require("ctx.emit");
    this.#events.push(options.keep === false ? { name, data: copy, keep: false } : { name, data: copy });
  }

  /** Call it as soon as the method has returned a result. */
  checkResult(what: string): void {
    if (this.#reads?.unsettled) throw new TypeError(`${what} has returned before one of its reads; await that read`);
    if (this.#reads?.unawaited.size) {
      throw new TypeError(`${what} has not awaited one of its reads; put \`await\` before get, list and listTimers`);
    }
    if (!this.isDestroyed) for (const table of this.#used) table.checkUnchanged();
  }

  end(): void {
    this.#reads?.end();
  }

  /** Its members of the `answer` object. */
  async answer(): Promise<object> {
    const emit = this.#events.length > 0 ? this.#events : undefined;
    if (this.isDestroyed) return { emit, destroy: true };
    const rows: object[] = [];
    for (const table of this.#used) if (table.hasWrites) rows.push(...(await table.pending()));
    return { emit, rows: rows.length > 0 ? rows : undefined };
  }

  get #used(): Rows[] {
    return Object.values(this.#tables ?? {});
  }

  #stopAt(obstacle: MeshError | undefined): void {
    if (!obstacle) return;
    this.obstacle ??= obstacle;
    throw obstacle;
  }
}
