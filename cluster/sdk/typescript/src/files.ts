// Copies a local directory to and from a workspace. It needs Node's file system, so the main entry does not have it.

import { createReadStream } from "node:fs";
import * as fs from "node:fs/promises";
import { Base, type BasePutOptions } from "./client/base.ts";
import { type Member, readArchive, writeArchive } from "./client/tar.ts";
import type { BaseInfo, PutResult } from "./client/types.ts";
import type { PathOptions, PutOptions, SessionWorkspace, Workspace } from "./client/workspace.ts";
import { Comparison } from "./comparison.ts";
import { sdkError } from "./errors.ts";
import { leavesOut } from "./local-secrets.ts";
import { checkOptions, text } from "./worker/options.ts";

export interface KeepOptions {
  /**
   * Keeps what only the receiving side has changed since the last such put or get with this directory. If both sides
   * have changed a file, the error's code is `conflict`, and `details.paths` names the files. A put then stores nothing,
   * and a get copies the other files.
   */
  keepChanges?: boolean;
}

/**
 * Puts the content of a directory, all or nothing, with modes, times, links and hidden files such as `.git`. It
 * follows no link inside the directory, and leaves out sockets, pipes, devices and untracked `.env` files.
 *
 * @example
 * await putDirectory(mesh.session("coder", "s1").workspace(), "./repo");
 */
export function putDirectory(
  workspace: SessionWorkspace,
  directory: string,
  options?: PutOptions & KeepOptions,
): Promise<PutResult>;
/** Replaces a base with the content of a directory. */
export function putDirectory(base: Base, directory: string, options?: BasePutOptions): Promise<BaseInfo>;
export async function putDirectory(
  workspace: SessionWorkspace | Base,
  directory: string,
  options: PutOptions & KeepOptions = {},
): Promise<PutResult> {
  checkOptions(options, "signal timeoutMs path replace ifRevision base keepChanges", "putDirectory");
  const { keepChanges, ...putOptions } = options;
  const members = membersIn(text(directory, "a directory"), "");
  if (workspace instanceof Base) return await workspace.put(writeArchive(members), options);
  if (!keepChanges) return await workspace.put(writeArchive(members), putOptions);
  const { replace, ifRevision, base: _, ...pathOptions } = putOptions;
  const versions = await workspace.versions(pathOptions);
  const comparison = await Comparison.of(directory, versions);
  const archive = writeArchive(await comparison.toPut(members, replace ?? false));
  const result = await workspace.put(archive, { ...putOptions, ifRevision: ifRevision ?? versions.revision });
  await comparison.lastCopy.save();
  return result;
}

/**
 * Writes the files of a workspace into a directory, and returns how many files and links there were. It replaces those
 * of the same name, and removes no others. It leaves a `.git` that is there as it is. It follows no link, so it writes
 * nothing outside the directory, provided that no other process changes the directory meanwhile.
 *
 * @example
 * await getDirectory(run.workspace(), "./result");
 */
export async function getDirectory(
  workspace: Workspace,
  directory: string,
  options: PathOptions & KeepOptions = {},
): Promise<number> {
  checkOptions(options, "signal timeoutMs path keepChanges", "getDirectory");
  text(directory, "a directory");
  const { keepChanges, ...pathOptions } = options;
  const archive = await workspace.archive(pathOptions);
  await fs.mkdir(directory, { recursive: true });
  if (!keepChanges) return await unpack(archive, directory);
  // After the archive has been fixed, so that a rewind in between shows as a conflict.
  const versions = await workspace.versions(pathOptions).catch(async (error) => {
    await archive.cancel().catch(() => {});
    throw error;
  });
  const comparison = await Comparison.of(directory, versions);
  await comparison.forgetIfEmptied();
  const count = await unpack(archive, directory, comparison).finally(() => comparison.lastCopy.save());
  comparison.throwConflicts("your versions were kept");
  return count;
}

async function unpack(
  archive: ReadableStream<Uint8Array>,
  directory: string,
  comparison?: Comparison,
): Promise<number> {
  // Nothing replaces a directory, so one that this call has seen stays one.
  const directories = new Map<string, Member>();
  // These have their user's commits, and git would execute a model's hooks and settings.
  const repositories: string[] = [];
  // In place of these directories their user has something else.
  const blocked: string[] = [];
  // These keep their user's mode, or are removed again unless a new file belongs in them.
  const changed = new Map<string, "kept" | "removed">();
  let count = 0;
  for await (const member of readArchive(archive)) {
    const isBlocked = blocked.some((start) => member.path.startsWith(start));
    const isKept = isBlocked || repositories.some((start) => member.path.startsWith(start));
    const [, parent, name] = /^(?:(.*)\/)?(.*)$/s.exec(member.path) as (string | undefined)[];
    const isPlain = !/^\.{0,2}$/.test(name ?? "") && !(process.platform === "win32" && /[\\:]/.test(name ?? ""));
    if (!isPlain || (parent !== undefined && !directories.has(parent) && !isKept)) {
      throw sdkError("mesh_error", `the archive's path ${JSON.stringify(member.path)} is not in the directory`);
    }
    const path = `${directory}/${member.path}`;
    const old = await fs.lstat(path).catch(() => undefined);
    const isDirectory = old?.isDirectory();
    if (isKept || (old && name === ".git")) {
      if (!isKept) repositories.push(`${member.path}/`);
      if (isBlocked) comparison?.skip(member);
      for await (const _ of member.content ?? []); // The next member follows these bytes.
    } else if (member.type === "directory") {
      if (comparison && !(await comparison.admits(member))) {
        if (old && !isDirectory) {
          blocked.push(`${member.path}/`);
          continue;
        }
        changed.set(member.path, old ? "kept" : "removed");
      }
      if (!isDirectory) await fs.rm(path, { force: true }).then(() => fs.mkdir(path, { mode: 0o700 }));
      directories.set(member.path, member);
    } else if (isDirectory && !comparison) {
      throw sdkError("conflict", `${path} is a directory, and a file in the workspace`, { hint: "move it away" });
    } else if (await replace(path, member, comparison)) {
      count++;
    }
  }
  for (const [path, member] of [...directories].reverse()) {
    const [local, change] = [`${directory}/${path}`, changed.get(path)];
    if (change === "removed" && (await fs.readdir(local)).length === 0) await fs.rmdir(local);
    else if (change !== "kept") await setAttributes(local, member);
  }
  return count;
}

async function* membersIn(top: string, prefix: string): AsyncGenerator<Member> {
  for (const name of (await fs.readdir(`${top}/${prefix}`)).sort()) {
    const [path, local] = [prefix + name, `${top}/${prefix}${name}`];
    const status = await fs.lstat(local);
    const member = { path, mode: status.mode, modified: status.mtimeMs / 1000, size: 0 };
    if (status.isFile()) {
      if (await leavesOut(local, path)) continue;
      const content = { [Symbol.asyncIterator]: () => createReadStream(local)[Symbol.asyncIterator]() };
      yield { ...member, type: "file", size: status.size, content };
    } else if (status.isSymbolicLink()) {
      yield { ...member, type: "link", target: await fs.readlink(local) };
    } else if (status.isDirectory()) {
      yield { ...member, type: "directory" };
      yield* membersIn(top, `${path}/`);
    }
  }
}

/** A file is replaced only by a whole one, and is never written through a symbolic or a hard link. False if it is kept. */
async function replace(path: string, member: Member, comparison?: Comparison): Promise<boolean> {
  const partial = `${path.slice(0, path.lastIndexOf("/"))}/.meshnode-${crypto.randomUUID()}`;
  try {
    if (member.type === "link") await fs.symlink(member.target ?? "", partial);
    else await fs.writeFile(partial, member.content ?? [], { flag: "wx", mode: 0o600 });
    await setAttributes(partial, member);
    const isAdmitted = (await comparison?.admits(member, partial)) ?? true;
    await (isAdmitted ? fs.rename(partial, path) : fs.rm(partial));
    return isAdmitted;
  } catch (error) {
    await fs.rm(partial, { force: true });
    throw error;
  }
}

async function setAttributes(path: string, { type, mode, modified }: Member): Promise<void> {
  if (type !== "link") await fs.chmod(path, mode & 0o777);
  // Node takes a negative number for the current time.
  const time = modified < 0 ? new Date(modified * 1000) : modified;
  await fs.lutimes(path, time, time);
}
