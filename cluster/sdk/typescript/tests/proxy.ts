import { createServer, type IncomingMessage } from "node:http";

/** What the proxy does with one request. A number cuts the response after that many bytes. */
export type Fault =
  | "none"
  | "lose-response"
  | "hang"
  | "bytewise"
  | number
  | { status: number; body: string; headers?: Record<string, string> };

/** Stands in front of a node, and spoils requests as `faults` says. Later requests pass. It refuses WebSockets. */
export async function startProxy(target: string, faults: Fault[] = []) {
  const requests: IncomingMessage[] = [];
  let open = 0;
  const server = createServer(async (request, response) => {
    if (request.url === "/v1/connect") return response.writeHead(404).end();
    const fault = faults[requests.push(request) - 1] ?? "none";
    const connection = new AbortController();
    open++;
    response.on("close", () => {
      open--;
      connection.abort();
    });
    if (fault === "hang") return;
    if (typeof fault === "object") return response.writeHead(fault.status, fault.headers).end(fault.body);
    try {
      const body = request.method === "POST" ? new Blob(await Array.fromAsync(request)) : undefined;
      const { method, headers } = request;
      const answer = await fetch(target + request.url, { method, headers, body, signal: connection.signal });
      if (fault === "lose-response") return response.destroy();
      response.writeHead(answer.status, { "Content-Type": answer.headers.get("Content-Type") ?? "" });
      let room = typeof fault === "number" ? fault : Infinity;
      for await (const bytes of answer.body ?? []) {
        const pieces =
          fault === "bytewise" ? Array.from(bytes, (byte) => Uint8Array.of(byte)) : [bytes.subarray(0, room)];
        for (const piece of pieces) await new Promise<void>((resolve) => response.write(piece, resolve));
        room -= bytes.length;
        if (room <= 0) return response.destroy();
      }
      response.end();
    } catch {
      response.destroy();
    }
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    requests,
    open: () => open,
    close: () => server.close().closeAllConnections(),
  };
}
