// The further parts of Node's API that the worker uses.

declare module "node:async_hooks" {
  interface AsyncLocalStorage<T> {
    enterWith(store: T): void;
  }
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
    toString(encoding?: "base64"): string;
    write(text: string, offset: number): number;
  }
}

declare module "node:crypto" {
  export function hash(algorithm: string, text: string, encoding?: "base64"): string;
  export function randomInt(limit: number): number;
}

declare module "node:http" {
  import type { Buffer } from "node:buffer";
  export interface Socket {
    readonly writableLength: number;
    destroy(): void;
    end(): void;
    on(event: "data", listener: (data: Buffer) => void): this;
    on(event: "close" | "drain" | "end" | "error", listener: () => void): this;
    setKeepAlive(isOn: boolean, delayMs: number): this;
    setNoDelay(): this;
    setTimeout(ms: number): this;
    write(data: Uint8Array): boolean;
  }
  export interface Answer {
    readonly statusCode: number;
    readonly headers: Record<string, string | undefined>;
    destroy(): void;
  }
  export interface ClientRequest {
    destroy(error: Error): void;
    end(): void;
    on(event: "error", listener: (error: Error & { code?: string }) => void): this;
    on(event: "response" | "upgrade", listener: (answer: Answer, socket: Socket, rest: Buffer) => void): this;
    on(event: "timeout", listener: () => void): this;
  }
  export function request(url: string, options: object): ClientRequest;
}

declare module "node:https" {
  export { request } from "node:http";
}

declare module "node:process" {
  export function nextTick(action: () => void): void;
}

declare module "node:timers" {
  export function setImmediate(action: () => void): void;
}

declare module "node:url" {
  export function fileURLToPath(url: URL | string): string;
}

declare module "node:timers/promises" {
  export function setTimeout(ms: number): Promise<void>;
}
