// How a worker with two nodes leaves the one that fails its health check.

import assert from "node:assert/strict";
import { connect, createServer } from "node:net";
import { after, mock, test } from "node:test";
import { Client } from "../src/index.ts";
import { agent, Worker } from "../src/worker/index.ts";
import { startNode, until } from "./helpers.ts";

const { url, token, stop } = await startNode();
after(stop);
mock.timers.enable({ apis: ["setInterval"] });

/** A second address of the node, at which the health checks with these paths fail. */
async function startFront(failing: string[]) {
  const server = createServer((client) => {
    client.on("error", () => client.destroy());
    client.once("data", (head) => {
      const path = head.toString().split(" ")[1] ?? "";
      if (path.startsWith("/readyz")) {
        const status = failing.includes(path) ? "503 Service Unavailable" : "200 OK";
        return client.end(`HTTP/1.1 ${status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n`);
      }
      const node = connect({ host: "127.0.0.1", port: Number(new URL(url).port) });
      node.on("error", () => client.destroy()).write(head);
      client.pipe(node).pipe(client);
    });
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return { url: `http://127.0.0.1:${server.address().port}`, close: () => server.close() };
}

/** The output of a run whose `once` step returns only after the worker has moved to its second address. */
async function payWhileFailing(name: string, failing: string[]): Promise<unknown> {
  const [began, gate] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()];
  const charge = () => {
    began.resolve();
    return gate.promise;
  };
  const pay = agent({ name, run: (_, ctx) => ctx.step("charge", charge, { once: true }) });
  const front = await startFront(failing);
  const logged: string[] = [];
  const worker = new Worker([pay], { url: [front.url, url], token, log: (line) => logged.push(line) });
  try {
    await worker.ready;
    const run = await new Client({ url, token }).start(pay, null);
    await began.promise;
    mock.timers.tick(10_000);
    await until("the worker has moved", () => logged.filter((line) => line.startsWith("serving")).length === 2);
    gate.resolve("paid");
    return await run.result();
  } finally {
    await worker.close({ drainTimeoutMs: 0 });
    front.close();
  }
}

test("a step finishes at a node that shuts down and has not sent `drain`", async () => {
  assert.equal(await payWhileFailing("stopping", ["/readyz?connected=true", "/readyz"]), "paid");
});

test("a step at a node that is cut off is interrupted", async () => {
  await assert.rejects(payWhileFailing("cut-off", ["/readyz?connected=true"]), { code: "outcome_unknown" });
});
