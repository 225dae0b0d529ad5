// The node of blocked-loop.test.ts. It answers every request, and prints its URL and then the path of each request.

import { Buffer } from "node:buffer";
import { hash } from "node:crypto";
import { createServer, type Socket } from "node:net";

/** Long enough for the test to block its event loop after it has seen a request. */
const SLOW_MS = 1000;

function upgrade(socket: Socket, key: string, path: string): void {
  const accept = hash("sha1", `${key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`, "base64");
  const headers = `Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: ${accept}`;
  socket.write(`HTTP/1.1 101 Switching Protocols\r\n${headers}\r\n\r\n`);
  const frame = path.startsWith("/browser/") ? { authorized: true } : { id: 1, status: 200, body: "WebSocket" };
  const text = Buffer.from(JSON.stringify(frame));
  socket.once("data", () => socket.write(Buffer.concat([Uint8Array.of(0x81, text.length), text])));
  socket.on("data", (data) => data[0] === 0x88 && socket.destroy());
}

const server = createServer((socket) => {
  socket.on("error", () => socket.destroy());
  socket.once("data", (head) => {
    const path = head.toString().split(" ")[1] ?? "";
    const key = /Sec-WebSocket-Key: (\S+)/i.exec(head.toString())?.[1];
    console.log(path);
    if (key && !path.startsWith("/proxy/")) return upgrade(socket, key, path);
    const answer = () => socket.end(`HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n"HTTP ${path}"`);
    setTimeout(answer, path === "/proxy/healthz" ? SLOW_MS : 0);
  });
});
server.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`));
process.stdin.on("end", () => process.exit()).resume();
