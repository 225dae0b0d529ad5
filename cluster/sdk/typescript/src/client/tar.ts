// Tar archives in the pax format, as far as workspaces need them.

import { sdkError } from "../errors.ts";
import type { WorkspaceEntry } from "./types.ts";

export interface Member {
  path: string;
  type: WorkspaceEntry["type"];
  mode: number;
  /** In seconds since 1970. */
  modified: number;
  size: number;
  target?: string | undefined;
  content?: Iterable<Uint8Array> | AsyncIterable<Uint8Array>;
}

const BLOCK = 512;
const FLAGS = { file: "0", link: "2", directory: "5" };
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

const paddingAfter = (size: number) => (BLOCK - (size % BLOCK)) % BLOCK;

/** Each member has an extended header, which holds a name of any length and an exact time. */
export async function* writeArchive(members: Iterable<Member> | AsyncIterable<Member>): AsyncGenerator<Uint8Array> {
  for await (const { path, type, mode, modified, size, target, content = [] } of members) {
    const fields = [`path=${path}`, `mtime=${modified.toFixed(6)}`, ...(target ? [`linkpath=${target}`] : [])];
    const records = encoder.encode(fields.map(record).join(""));
    const start = new Uint8Array(2 * BLOCK + records.length + paddingAfter(records.length));
    start.set(header("x", 0, records.length));
    start.set(records, BLOCK);
    start.set(header(FLAGS[type], mode, size), start.length - BLOCK);
    yield start;
    let left = size;
    for await (const piece of content) {
      left -= piece.length;
      if (left >= 0) yield piece;
      else break;
    }
    if (left !== 0) throw sdkError("conflict", `${path} has changed while it was read`, { hint: "put it again" });
    yield new Uint8Array(paddingAfter(size));
  }
  yield new Uint8Array(2 * BLOCK);
}

/** Its length counts its own digits. */
function record(field: string): string {
  const rest = encoder.encode(field).length + 2;
  return `${rest + String(rest + String(rest).length).length} ${field}\n`;
}

function header(flag: string, mode: number, size: number): Uint8Array {
  const block = new Uint8Array(BLOCK);
  const put = (offset: number, text: string) => block.set(encoder.encode(text), offset);
  const octal = (value: number, digits: number) => value.toString(8).padStart(digits, "0");
  put(0, "member");
  put(100, octal(mode & 0o777, 7));
  put(124, octal(size, 11));
  put(148, `        ${flag}`);
  put(257, "ustar\x0000");
  const sum = block.reduce((total, byte) => total + byte, 0);
  put(148, octal(sum, 7));
  return block;
}

/** Reads a node's archive, whose members all have an extended header. Read each `content` before the next member. */
export async function* readArchive(stream: ReadableStream<Uint8Array>): AsyncGenerator<Member> {
  const reader = stream.getReader();
  let buffer: Uint8Array = new Uint8Array();
  async function* pieces(size: number): AsyncGenerator<Uint8Array> {
    for (let left = size; left > 0; ) {
      if (buffer.length === 0) {
        const { value } = await reader.read().catch((error) => {
          if (error?.name === "TypeError" || error?.code === "ECONNRESET") return { value: undefined };
          throw error;
        });
        if (!value) throw sdkError("connection_failed", "the archive has ended early", { hint: "get it again" });
        buffer = value;
      }
      const piece = buffer.subarray(0, left);
      [buffer, left] = [buffer.subarray(left), left - piece.length];
      yield piece;
    }
  }
  async function read(size: number): Promise<Uint8Array> {
    let [bytes, offset] = [new Uint8Array(size), 0];
    for await (const piece of pieces(size)) {
      bytes.set(piece, offset);
      offset += piece.length;
    }
    return bytes;
  }
  try {
    for (let fields = new Map<string, string>(); ; ) {
      const block = await read(BLOCK);
      if (block.every((byte) => byte === 0)) return;
      const octal = (start: number, end: number) => Number.parseInt(decoder.decode(block.subarray(start, end)), 8);
      const [flag, mode, size] = [decoder.decode(block.subarray(156, 157)), octal(100, 108), octal(124, 136)];
      if (flag === "x") {
        // A workspace has no name with a line break.
        const records = decoder.decode(await read(size)).matchAll(/\d+ (\w+)=([^\n]*)\n/g);
        fields = new Map(Array.from(records, ([, name = "", value = ""]) => [name, value]));
      } else {
        const type = (["file", "link", "directory"] as const).find((each) => FLAGS[each] === flag);
        const [path, modified] = [fields.get("path"), Number(fields.get("mtime"))];
        if (!type || !path) throw sdkError("mesh_error", "the node has not sent an archive of a workspace");
        yield { path, type, mode, modified, size, target: fields.get("linkpath"), content: pieces(size) };
        fields.clear();
      }
      await read(paddingAfter(size));
    }
  } finally {
    await reader.cancel().catch(() => {});
  }
}
