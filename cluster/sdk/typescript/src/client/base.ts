import { encode } from "../values.ts";
import { text } from "../worker/options.ts";
import type { WaitOptions } from "./deadline.ts";
import { segment, type Transport, withQuery } from "./transport.ts";
import type { BaseInfo } from "./types.ts";
import { deadlineOf, PUT_MS, type PutFiles, upload, Workspace } from "./workspace.ts";

export interface BasePutOptions extends WaitOptions {
  /** The directory of the base that gets the files. */
  path?: string;
  /** With false, that directory also keeps what it had before. */
  replace?: boolean;
}

/**
 * Files that are stored once, and that an agent's new workspaces begin with. Every caller of the agent can read them.
 *
 * @example
 * const { warnings } = await putDirectory(mesh.base("coder"), "./repo");
 */
export class Base extends Workspace {
  readonly #transport: Transport;
  readonly #path: string;

  /** @internal */
  constructor(transport: Transport, agent: string, name: string) {
    const path = `${pathOfBases(agent)}/${segment(name, "a base's name")}`;
    super(transport, path, {});
    this.#transport = transport;
    this.#path = path;
  }

  /** Replaces the base with files by their paths, or with the members of a plain tar archive. */
  async put(files: PutFiles, options: BasePutOptions = {}): Promise<BaseInfo> {
    const deadline = deadlineOf(options, " path replace", PUT_MS);
    const query = { path: options.path, replace: options.replace?.toString() };
    return upload(this.#transport, `${this.#path}/workspace`, query, files, deadline);
  }

  /** Makes a session's files the base. The error's code is `conflict` if the session has an end user or an open run. */
  async take(session: string, options: WaitOptions & { owner?: string } = {}): Promise<BaseInfo> {
    const deadline = deadlineOf(options, " owner", PUT_MS);
    const path = withQuery(this.#path, { owner: options.owner });
    const body = encode({ session: text(session, "a session's name") }, "the session's name");
    return this.#transport.change("base.take", { method: "POST", path, body, once: true, waits: true }, deadline);
  }

  /** Deletes the base. Sessions that have begun with it keep their files. */
  async delete(options: WaitOptions = {}): Promise<void> {
    const request = { method: "DELETE", path: this.#path } as const;
    await this.#transport.remove("base.delete", request, deadlineOf(options, ""));
  }
}

export function pathOfBases(agent: string): string {
  return `/v1/agents/${segment(agent, "an agent's name")}/bases`;
}
