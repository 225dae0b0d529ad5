import { isPlainObject } from "../values.ts";
import { checkOptions, text } from "../worker/options.ts";
import { Deadline, type WaitOptions } from "./deadline.ts";
import { isStream } from "./fetch.ts";
import { recorded } from "./keys.ts";
import { type Member, writeArchive } from "./tar.ts";
import { type Transport, withQuery } from "./transport.ts";
import type { FileChange, IgnoredChanges, PutResult, WorkspaceEntry } from "./types.ts";

export interface PathOptions extends WaitOptions {
  /** A directory or a file of the workspace. The default is all of it. */
  path?: string;
}

export interface DiffOptions extends PathOptions {
  /** Includes the files that git ignores. */
  ignored?: boolean;
  /** Is called before the first change, if the diff leaves out files that git ignores. */
  onIgnored?: (ignored: IgnoredChanges) => void;
}

export interface PutOptions extends WaitOptions {
  /** The directory of the workspace that gets the files. */
  path?: string;
  /** Removes what that directory had before. */
  replace?: boolean;
  /** Refuses the put unless the session's files still have this `revision` of `versions()`. */
  ifRevision?: string | undefined;
  /** The base that a new session begins with, instead of "default". */
  base?: string;
}

/** The version that was last put at a path. `modified` is the file's own time, in milliseconds since 1970. */
export interface PutVersion {
  version: string;
  modified: number;
}

/** What a comparison with a local directory needs. */
export interface Versions {
  workspace: string;
  revision?: string;
  directory: string;
  files: { path: string; version?: string; put?: PutVersion; changed: boolean }[];
}

export type PutFiles =
  | Record<string, string | Uint8Array | Blob>
  | ReadableStream<Uint8Array>
  | AsyncIterable<Uint8Array>;

type Query = Record<string, string | undefined>;

const READ_MS = 300_000;
/** The node's own limit. */
export const PUT_MS = 30 * 60_000;

/**
 * The files that the tools of a run or a session work on, from `run.workspace()` or `session.workspace()`.
 *
 * @example
 * for await (const { patch } of run.workspace().diff()) console.log(patch);
 */
export class Workspace {
  readonly #transport: Transport;
  readonly #root: string;
  readonly #scope: Query;

  /** @internal */
  constructor(transport: Transport, owner: string, scope: Query) {
    [this.#transport, this.#root, this.#scope] = [transport, `${owner}/workspace`, scope];
  }

  /** The files, directories and links, ordered by path. `timeoutMs` applies to each page. */
  async *list(options: PathOptions = {}): AsyncGenerator<WorkspaceEntry> {
    for await (const page of this.#pages<{ files: WorkspaceEntry[] }>("", options, " path")) yield* page.files;
  }

  /**
   * What the run or the step has changed, or the session since the last put. It leaves out what git ignores, unless
   * `ignored` is set or `path` names that. `timeoutMs` applies to each page.
   */
  async *diff(options: DiffOptions = {}): AsyncGenerator<FileChange> {
    type Page = { changes: FileChange[]; ignored?: IgnoredChanges };
    const query = { ignored: options.ignored ? "true" : undefined };
    for await (const page of this.#pages<Page>("/diff", options, " path ignored onIgnored", query)) {
      if (page.ignored) options.onIgnored?.(page.ignored);
      yield* page.changes;
    }
  }

  /** The bytes of one file. It follows no link. */
  async read(path: string, options: WaitOptions = {}): Promise<Blob> {
    const route = this.#route("/file", { path: text(path, "a file's path") });
    return this.#transport.download(route, deadlineOf(options, "", READ_MS), (file) => file.blob());
  }

  /** A tar archive of the files. `timeoutMs` applies until the stream begins, and `signal` also ends the stream. */
  async archive(options: PathOptions = {}): Promise<ReadableStream<Uint8Array>> {
    const deadline = deadlineOf(options, " path", READ_MS);
    const route = this.#route("/archive", { path: options.path });
    const body = await this.#transport.download(route, deadline, async (done) => done.body ?? new Blob().stream());
    return body.pipeThrough(new TransformStream(), { signal: options.signal });
  }

  /** The version of each path, and of what was last put there. `meshnode/files` compares a directory with them. */
  async versions(options: PathOptions = {}): Promise<Versions> {
    const request = { path: this.#route("/versions", { path: options.path }), waits: true };
    return this.#transport.json<Versions>(request, deadlineOf(options, " path", READ_MS));
  }

  async *#pages<Content>(route: string, options: PathOptions, known: string, query: Query = {}) {
    let from: string | undefined;
    do {
      const deadline = deadlineOf(options, known, READ_MS);
      const request = { path: this.#route(route, { ...query, path: options.path, from }), waits: true };
      const page = await this.#transport.json<Content & { next?: string }>(request, deadline);
      yield page;
      from = page.next;
    } while (from);
  }

  #route(rest: string, query: Query): string {
    return withQuery(this.#root + rest, { ...query, ...this.#scope });
  }
}

/** The workspace of a session, which also takes files. */
export class SessionWorkspace extends Workspace {
  readonly #transport: Transport;
  readonly #path: string;
  readonly #scope: Query;

  /** @internal */
  constructor(transport: Transport, session: string, scope: Query) {
    super(transport, session, scope);
    this.#transport = transport;
    this.#path = `${session}/workspace`;
    this.#scope = scope;
  }

  /**
   * Stores files by their paths, or the members of a plain tar archive, all or none. It creates the session. The
   * error's code is `conflict` while the session has an open run. A browser holds the whole archive in memory.
   *
   * @example
   * await mesh.session("coder", "s1").workspace().put({ "AGENTS.md": "Run make test.", "data/sales.csv": file });
   */
  async put(files: PutFiles, options: PutOptions = {}): Promise<PutResult> {
    const deadline = deadlineOf(options, " path replace ifRevision base", PUT_MS);
    const query = {
      path: options.path,
      replace: options.replace ? "true" : undefined,
      if_revision: options.ifRevision,
      base: options.base,
      ...this.#scope,
    };
    return upload(this.#transport, this.#path, query, files, deadline);
  }
}

/** @internal */
export async function upload<Result>(
  transport: Transport,
  path: string,
  query: Query,
  files: PutFiles,
  deadline: Deadline,
): Promise<Result> {
  return await recorded("workspace.put", { path: withQuery(path, { ...query, if_revision: undefined }) }, async () => {
    const archive = isStream(files) ? files : writeArchive(membersOf(files));
    // A refusal in the middle of an upload may arrive only as a closed connection.
    await transport.json({ method: "PUT", path: withQuery(path, { ...query, dry_run: "true" }) }, deadline);
    let failure: unknown;
    async function* body() {
      try {
        yield* archive;
      } catch (error) {
        failure = error;
        throw error;
      }
    }
    const request = { method: "PUT", path: withQuery(path, query), body: body(), once: true } as const;
    return transport.json<Result>(request, deadline).catch((error) => {
      throw error?.code === "connection_failed" ? (failure ?? error) : error;
    });
  });
}

function membersOf(files: unknown): Member[] {
  if (!isPlainObject(files)) throw new TypeError("put takes an object of files by their paths, or a tar stream");
  return Object.entries(files).map(([path, value]) => {
    if (!(typeof value === "string" || value instanceof Uint8Array || value instanceof Blob)) {
      throw new TypeError(`the file '${path}' is a string, a Uint8Array or a Blob`);
    }
    const blob = new Blob([value as BlobPart]);
    async function* content() {
      yield new Uint8Array(await blob.arrayBuffer());
    }
    return { path, type: "file", mode: 0o644, modified: Date.now() / 1000, size: blob.size, content: content() };
  });
}

/** @internal */
export function deadlineOf(options: WaitOptions, others: string, defaultMs?: number): Deadline {
  checkOptions(options, `signal timeoutMs${others}`, "this method of a workspace");
  return new Deadline("the request about a workspace", options, defaultMs);
}
