// A server on the loopback interface that stands in for OpenAI, Anthropic and Ollama.

import { createServer } from "node:http";

/** A call that the model makes. */
export interface ToolCall {
  tool: string;
  input?: Record<string, unknown>;
}

/** The model's text, which is JSON for a typed result, or the tools that it calls. */
export type Reply = string | ToolCall | readonly ToolCall[];

/** What a model has received, in its provider's format. */
export interface ChatRequest {
  model: string;
  messages: { role: string; content: unknown }[];
  [field: string]: unknown;
}

/** In order, or a function that makes each. */
export type Replies = readonly Reply[] | ((request: ChatRequest) => Reply | Promise<Reply>);

export interface ScriptedModel {
  /** The variables that make a node use it. */
  env: Record<string, string>;
  requests: ChatRequest[];
  close(): void;
}

export async function startModel(replies: Replies): Promise<ScriptedModel> {
  const requests: ChatRequest[] = [];
  const server = createServer(async (request, response) => {
    let answer: object;
    try {
      const chat: ChatRequest = JSON.parse(await new Blob(await Array.fromAsync(request)).text());
      const count = requests.push(chat);
      const reply = typeof replies === "function" ? await replies(chat) : replies[count - 1];
      if (reply === undefined) throw new Error(`the test has no reply for model call ${count}; add one to \`replies\``);
      answer = inFormat(request.url, reply, count);
    } catch (error) {
      response.statusCode = 400;
      answer = { error: { message: String(error) } };
    }
    response.end(JSON.stringify(answer));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const variables = ["OPENAI", "ANTHROPIC", "OLLAMA"].flatMap((provider) => [
    [`${provider}_BASE_URL`, `http://127.0.0.1:${server.address().port}`],
    [`${provider}_API_KEY`, "scripted-model-key"],
  ]);
  const env = {
    ...Object.fromEntries(variables),
    no_proxy: `127.0.0.1,${process.env.no_proxy ?? process.env.NO_PROXY ?? ""}`,
  };
  const close = () => {
    server.close();
    server.closeAllConnections();
  };
  return { env, requests, close };
}

function inFormat(path: string, reply: Reply, count: number): object {
  const text = typeof reply === "string" ? reply : "";
  const calls = (typeof reply === "string" ? [] : [reply].flat()).map(({ tool, input = {} }, place) => {
    if (typeof tool !== "string") throw new TypeError('a reply is a string, or { tool: "NAME", input: {...} }');
    return { id: `call_${count}_${place}`, name: tool, input };
  });
  if (path.endsWith("/messages")) {
    const content = text ? [{ type: "text", text }] : calls.map((call) => ({ type: "tool_use", ...call }));
    return { type: "message", role: "assistant", content, stop_reason: calls.length > 0 ? "tool_use" : "end_turn" };
  }
  const isOllama = path.endsWith("/api/chat");
  const tool_calls = calls.map(({ id, name, input }) => ({
    id,
    type: "function",
    function: { name, arguments: isOllama ? input : JSON.stringify(input) },
  }));
  const message = { role: "assistant", content: text, tool_calls };
  return isOllama
    ? { message, done: true }
    : { choices: [{ message, finish_reason: calls.length > 0 ? "tool_calls" : "stop" }] };
}
