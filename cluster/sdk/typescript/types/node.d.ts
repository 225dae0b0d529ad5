// The parts of Node's API that this package and its tests use. The published declarations mention none of them.

interface NodeStream extends AsyncIterable<Uint8Array> {
  on(event: "data", listener: (data: Uint8Array) => void): this;
  on(event: "end" | "close" | "error", listener: () => void): this;
  write(text: string, onWritten?: () => void): boolean;
  end(text?: string): void;
  resume(): this;
  unref?(): void;
}

declare const process: {
  readonly argv: string[];
  readonly env: Record<string, string | undefined>;
  readonly execPath: string;
  readonly pid: number;
  readonly platform: string;
  readonly version: string;
  readonly stdin: NodeStream;
  readonly stdout: NodeStream;
  readonly stderr: NodeStream;
  exitCode: number | undefined;
  cwd(): string;
  exit(code?: number): never;
  geteuid?(): number;
  getBuiltinModule(name: "node:buffer"): typeof import("node:buffer");
  getBuiltinModule(name: "node:crypto"): typeof import("node:crypto");
  getBuiltinModule(name: "node:net"): typeof import("node:net");
  getBuiltinModule(name: "node:timers"): typeof import("node:timers");
  getBuiltinModule(name: "node:tls"): typeof import("node:tls");
  getBuiltinModule(name: "node:fs"): typeof import("node:fs");
  getBuiltinModule(name: "node:http" | "node:https"): typeof import("node:http");
  getBuiltinModule(name: "node:stream"): {
    Readable: { toWeb(stream: NodeStream): ReadableStream<Uint8Array> };
    pipeline(source: AsyncIterable<Uint8Array>, target: object, onEnd: (error?: Error) => void): void;
  };
  kill(pid: number, signal?: string | number): boolean;
  on(event: string, listener: (...values: never[]) => void): void;
  setSourceMapsEnabled(isOn: boolean): void;
  listenerCount(event: string): number;
  once(event: string, listener: (...values: never[]) => void): void;
  off(event: string, listener: (...values: never[]) => void): void;
};

interface ImportMeta {
  readonly dirname: string;
  readonly filename: string;
  readonly main?: boolean;
}

declare module "node:assert/strict" {
  type Expected = RegExp | object | ((error: never) => boolean);
  interface Assert {
    (value: unknown, message?: string): asserts value;
    ok(value: unknown, message?: string): asserts value;
    equal(actual: unknown, expected: unknown, message?: string): void;
    notEqual(actual: unknown, expected: unknown, message?: string): void;
    deepEqual(actual: unknown, expected: unknown, message?: string): void;
    match(actual: string, pattern: RegExp, message?: string): void;
    doesNotMatch(actual: string, pattern: RegExp, message?: string): void;
    throws(action: () => unknown, expected?: Expected, message?: string): void;
    rejects(action: Promise<unknown> | (() => Promise<unknown>), expected?: Expected, message?: string): Promise<void>;
    fail(message?: string): never;
  }
  const assert: Assert;
  export default assert;
}

declare module "node:async_hooks" {
  export class AsyncLocalStorage<T> {
    static snapshot(): <R>(action: () => R) => R;
    getStore(): T | undefined;
    run<R>(store: T, action: () => R): R;
    enterWith(store: T): void;
  }
}

declare module "node:child_process" {
  export interface ChildProcess {
    readonly pid?: number;
    readonly exitCode: number | null;
    readonly stdin: NodeStream;
    readonly stdout: NodeStream;
    readonly stderr: NodeStream;
    kill(signal?: string): boolean;
    on(event: "error", listener: (error: Error) => void): this;
    on(event: "exit" | "close", listener: (code: number | null) => void): this;
  }
  interface Options {
    cwd?: string;
    env?: Record<string, string | undefined>;
    stdio?: string | string[];
  }
  export function spawn(program: string, words: readonly string[], options?: Options): ChildProcess;
}

declare module "node:fs" {
  export function appendFileSync(path: string, text: string): void;
  export function createReadStream(path: string): AsyncIterable<Uint8Array>;
  export function existsSync(path: string): boolean;
  export function lstatSync(path: string): { mtimeMs: number };
  export function mkdirSync(path: string, options?: { recursive?: boolean }): void;
  export function mkdtempSync(prefix: string): string;
  export function readdirSync(path: string): string[];
  export function readFileSync(path: string | URL, encoding: "utf8"): string;
  export function realpathSync(path: string): string;
  export function rmSync(path: string, options?: { recursive?: boolean; force?: boolean; maxRetries?: number }): void;
  export function symlinkSync(target: string, path: string): void;
  export function writeFileSync(path: string, text: string): void;
}

declare module "node:fs/promises" {
  export interface Stats {
    mode: number;
    mtimeMs: number;
    size: number;
    isDirectory(): boolean;
    isFile(): boolean;
    isSymbolicLink(): boolean;
  }
  export function chmod(path: string, mode: number): Promise<void>;
  export function link(existing: string, path: string): Promise<void>;
  export function lstat(path: string): Promise<Stats>;
  export function lutimes(path: string, accessed: number | Date, modified: number | Date): Promise<void>;
  export function mkdir(path: string, options?: { recursive?: boolean; mode?: number }): Promise<unknown>;
  export function open(path: string): Promise<{
    read(target: Uint8Array, offset: number, length: number, position: number): Promise<{ bytesRead: number }>;
    close(): Promise<void>;
  }>;
  export function readdir(path: string): Promise<string[]>;
  export function readFile(path: string, encoding: "utf8" | "latin1"): Promise<string>;
  export function readlink(path: string): Promise<string>;
  export function realpath(path: string): Promise<string>;
  export function rename(from: string, to: string): Promise<void>;
  export function rm(path: string, options?: { force?: boolean }): Promise<void>;
  export function rmdir(path: string): Promise<void>;
  export function symlink(target: string, path: string): Promise<void>;
  export function writeFile(
    path: string,
    content: string | Uint8Array | Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
    options?: { flag?: string; mode?: number },
  ): Promise<void>;
}

declare module "node:module" {
  interface Context {
    parentURL?: string | undefined;
    importAttributes?: Record<string, string>;
  }
  type Resolved = { url: string; importAttributes?: Record<string, string>; format?: string };
  type Loaded = { format: string; source: string; shortCircuit?: boolean };
  export function createRequire(from: string | URL): (name: string) => unknown;
  export function registerHooks(hooks: {
    resolve(name: string, context: Context, next: (name: string, context: Context) => Resolved): Resolved;
    load(url: string, context: Context, next: (url: string, context: Context) => Loaded): Loaded;
  }): void;
}

declare module "node:path" {
  export function basename(path: string): string;
  export const sep: string;
  export function dirname(path: string): string;
  export function isAbsolute(path: string): boolean;
}

declare module "node:os" {
  export function homedir(): string;
  export function hostname(): string;
  export function tmpdir(): string;
}

declare module "node:test" {
  interface TestContext {
    after(action: () => unknown): void;
  }
  type Body = (context: TestContext) => unknown;
  export function test(name: string, body: Body): Promise<void>;
  export function test(name: string, options: { timeout?: number; skip?: boolean | string }, body: Body): Promise<void>;
  export function describe(name: string, options: { concurrency?: boolean | number }, body: () => void): void;
  export function before(action: () => unknown): void;
  export function after(action: () => unknown): void;
  export const mock: { timers: { enable(options: { apis: string[] }): void; tick(ms: number): void } };
}

declare module "node:url" {
  export function fileURLToPath(url: URL | string): string;
  export function pathToFileURL(path: string): URL;
}

declare module "node:http" {
  export interface IncomingMessage extends AsyncIterable<Uint8Array<ArrayBuffer>> {
    readonly method: string;
    readonly url: string;
    readonly headers: Record<string, string>;
  }
  export interface ServerResponse {
    statusCode: number;
    writeHead(status: number, headers?: Record<string, string>): this;
    write(data: Uint8Array | string, onWritten?: () => void): void;
    end(data?: Uint8Array | string): void;
    destroy(): void;
    on(event: "close", listener: () => void): void;
  }
  export interface Server {
    listen(port: number, host: string, onListening: () => void): void;
    address(): { port: number };
    close(): this;
    closeAllConnections(): void;
  }
  interface ClientRequest {
    end(body?: string | Uint8Array): void;
    on(event: "error", listener: (error: Error) => void): this;
    on(
      event: "response",
      listener: (answer: NodeStream & { statusCode: number; headers: Record<string, string> }) => void,
    ): this;
  }
  export function request(url: string, options: object): ClientRequest;
  export function createServer(handle: (request: IncomingMessage, response: ServerResponse) => unknown): Server;
}

declare module "node:buffer" {
  export const Buffer: {
    new (): never;
    allocUnsafe(size: number): Buffer;
    byteLength(text: string): number;
    concat(parts: readonly Uint8Array[]): Buffer;
    from(data: string | Uint8Array, encoding?: "base64"): Buffer;
  };
  export interface Buffer extends Uint8Array<ArrayBuffer> {
    readUIntBE(offset: number, size: number): number;
    writeUIntBE(value: number, offset: number, size: number): number;
    subarray(start?: number, end?: number): Buffer;
    toString(encoding?: "base64" | "latin1"): string;
    write(text: string, offset: number): number;
  }
}

declare module "node:crypto" {
  export function hash(algorithm: string, data: string | Uint8Array, encoding?: "base64"): string;
  export function randomInt(limit: number): number;
}

declare module "node:net" {
  import type { Buffer } from "node:buffer";
  import type { Server } from "node:http";
  export interface Socket {
    readonly writableLength: number;
    destroy(): void;
    end(data?: string): void;
    off(event: "data", listener: (data: Buffer) => void): this;
    on(event: "data", listener: (data: Buffer) => void): this;
    on(event: "close" | "drain" | "end", listener: () => void): this;
    on(event: "error", listener: (error: Error & { code?: string }) => void): this;
    once(event: "data", listener: (data: Buffer) => void): this;
    pipe(destination: Socket): Socket;
    setKeepAlive(isOn: boolean, delayMs: number): this;
    setNoDelay(): this;
    unref(): this;
    write(data: Uint8Array | string): boolean;
  }
  export function connect(options: object): Socket;
  export function createServer(accept: (socket: Socket) => void): Omit<Server, "closeAllConnections">;
  export function isIP(host: string): number;
}

declare module "node:tls" {
  export { connect } from "node:net";
}

declare module "node:process" {
  export function nextTick(action: () => void): void;
}

declare module "node:util" {
  export function format(...values: unknown[]): string;
  export function inspect(value: unknown, options?: { depth?: number }): string;
  export function isDeepStrictEqual(one: unknown, other: unknown): boolean;
}

declare module "node:timers" {
  interface Timer {
    unref(): this;
  }
  export function setTimeout(action: () => void, ms: number): Timer;
  export function clearTimeout(timer: Timer): void;
  export function setInterval(action: () => void, ms: number): Timer;
  export function clearInterval(timer: Timer): void;
  export function setImmediate(action: () => void): object;
  export function clearImmediate(immediate: object | undefined): void;
}

declare module "node:timers/promises" {
  export function setTimeout(ms: number): Promise<void>;
}
