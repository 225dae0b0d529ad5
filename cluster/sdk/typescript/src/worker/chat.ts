// `ctx.chat`: the node calls the model, and the worker executes the tools that the model asks for.

import { MeshError } from "../errors.ts";
import { checkJson, decode, encode, exact, isPlainObject } from "../values.ts";
import { checkClosure } from "./closures.ts";
import type { RunFile } from "./context-types.ts";
import { clipped, digest, escaped, type Fields, type Serves } from "./frames.ts";
import { checkOptions, count, text } from "./options.ts";
import { all } from "./pending.ts";
import { describeError } from "./records.ts";
import { type JsonSchema, jsonSchemaOf, parse, type Schema } from "./schema.ts";
import type { Scope } from "./scope.ts";
import { type Step, stepFields, takeStep } from "./steps.ts";

const REPAIRS_MAX = 2;
const CUT_ARGUMENTS = "(cut off at the token limit)";
const ROLES = ["system", "user", "assistant", "tool"];
const OPTIONS =
  "system tools toolsOf output history steer files stream temperature maxTokens partial maxTurns parameters signal";

export interface ToolCall {
  id: string;
  name: string;
  /** JSON text, as the model has written it. */
  arguments: string;
}

export interface Message {
  role: "system" | "user" | "assistant" | "tool";
  content: string;
  tool_calls?: ToolCall[];
  tool_call_id?: string;
  name?: string;
}

/** A function that a model may call. `tool` makes one. `Context` is a parameter because its file imports this one. */
export interface Tool<Context> {
  readonly name: string;
  readonly description: string;
  readonly input: Schema | undefined;
  readonly parameters: JsonSchema;
  readonly strict?: boolean | undefined;
  readonly run: (input: never, ctx: Context, step: Step) => unknown;
}

/** A tool of the agent that `toolsOf` names. Those that are `ordered` work on the same files. */
interface NodeTool {
  server: string;
  name: string;
  description: string;
  parameters: JsonSchema;
  strict?: boolean | undefined;
  ordered?: boolean;
}

/** A call with the key of its step. */
interface KeyedCall {
  call: ToolCall;
  key: string;
  serves: Serves;
}

/** The message that the model gets for a call, and the error that it reports. */
interface CallResult {
  message: Fields;
  error?: unknown;
}

export interface ChatOptions<S extends Schema | undefined, Context> {
  system?: string;
  tools?: readonly Tool<Context>[];
  /**
   * A `kind: Agent` whose tools and skills the model gets too. The node executes them on this run's workspace, and
   * asks for the approvals that they require.
   */
  toolsOf?: string;
  /** The schema of the answer. The model is asked again, at most twice, while its answer does not match. */
  output?: S;
  /** How many exchanges of the session come before the prompt. With `true` the node chooses, about 50. */
  history?: boolean | number;
  /**
   * The model also gets the messages that come meanwhile with `onBusy: "steer"`. It needs `history`. The function does
   * not see those messages, so its own checks of the input do not apply to them.
   */
  steer?: boolean;
  /** Elements of `ctx.files`, which go with the last message of the user. */
  files?: readonly RunFile[];
  /** Whether the run's readers get the text as it is written. By default they do, unless there is an `output`. */
  stream?: boolean;
  temperature?: number;
  maxTokens?: number;
  /** Return an answer that ends at the token limit, instead of failing with `model_truncated`. */
  partial?: boolean;
  /**
   * Once this many replies have called tools, the chat fails with `max_iterations`. The calls of that last reply do not
   * execute, so the default of 10 allows nine rounds of calls and an answer.
   */
  maxTurns?: number;
  /** Further fields of the provider's request, such as `top_p` or `reasoning_effort`. */
  parameters?: Record<string, unknown>;
  signal?: AbortSignal;
}

/** One call of `ctx.chat`. Creating it checks the arguments. */
export class Chat<Context extends { readonly files: readonly RunFile[] }> {
  readonly #context: Context;
  readonly #scope: Scope;
  readonly #options: ChatOptions<Schema | undefined, Context>;
  readonly #tools: Map<string, Tool<Context>>;
  readonly #nodeTools = new Map<string, NodeTool>();
  readonly #messages: Fields[];
  readonly #callIds: Set<unknown>;
  readonly #fields: Fields;
  /** Providers want an object, so any other answer stands in a field `value`. */
  readonly #isWrapped: boolean;

  constructor(
    context: Context,
    scope: Scope,
    model: string,
    prompt: string | readonly Message[],
    options: ChatOptions<Schema | undefined, Context>,
  ) {
    checkOptions(options, OPTIONS, "ctx.chat");
    const { system, tools = [], toolsOf, output, history, steer, temperature, parameters } = options;
    const { execution } = scope;
    if (steer && !history) throw new TypeError("steer needs history, since a steering message belongs to the session");
    if (!Array.isArray(tools) || !tools.every((each) => each?.parameters)) {
      throw new TypeError("tools is a list of what `tool` returns, or of methods such as cart.at(user).add");
    }
    [this.#context, this.#scope, this.#options] = [context, scope, options];
    this.#tools = new Map(tools.map((each) => [each.name, each]));
    if (this.#tools.size < tools.length) throw new TypeError("two tools have the same name");
    for (const each of tools) checkClosure(scope, each.run, `the tool '${each.name}'`, true);
    if (temperature !== undefined && !(typeof temperature === "number" && temperature >= 0)) {
      throw new RangeError("temperature is a number that is not negative");
    }
    count(options.maxTurns, "maxTurns");
    let schema = output && jsonSchemaOf(output, "input", "the output of ctx.chat");
    this.#isWrapped = schema !== undefined && schema.type !== "object";
    if (schema && this.#isWrapped) {
      const { $defs, $schema: _, ...value } = schema;
      schema = { type: "object", properties: { value }, required: ["value"], $defs };
    }
    const given = messagesOf(prompt, options.files ?? [], context.files);
    const instructions = system ? [text(system, "system")] : [];
    while (given[0]?.role === "system") instructions.push(given.shift()?.content as string);
    if (schema)
      instructions.push(`Your final answer is only JSON that matches this schema:\n${JSON.stringify(schema)}`);
    this.#messages =
      instructions.length > 0 ? [{ role: "system", content: instructions.join("\n\n") }, ...given] : given;
    this.#callIds = new Set(["", ...given.map((message) => message.tool_call_id)]);
    const asked = digest(JSON.stringify(given));
    this.#fields = {
      model: text(model, "the model's name"),
      schema,
      tools: offered(tools),
      tools_of: toolsOf === undefined ? undefined : text(toolsOf, "toolsOf"),
      history: history === true ? 50 : count(history || undefined, "history"),
      history_blocks: history === true || undefined,
      steer: steer ? true : undefined,
      recall: true,
      // A generator's chunks are what it yields.
      stream: !!(options.stream ?? (!output && !execution.definition.contract.streaming)),
      temperature,
      max_tokens: count(options.maxTokens, "maxTokens"),
      partial: options.partial ? true : undefined,
      parameters,
      // The part after the dot counts only for changed code. In a retry, concurrent chats may have swapped their keys.
      digest: `${scope.isConcurrent || scope.isWaiting ? asked : "chat"}.${asked}`,
    };
    checkJson(this.#fields, "the options of ctx.chat");
  }

  /** Its steps take their turns among those of the function, so their keys have no slash. */
  async run(key: string): Promise<unknown> {
    const { output, toolsOf, maxTurns = 10, signal } = this.#options;
    const { execution } = this.#scope;
    if (toolsOf) await this.#listNodeTools(`${key}.tools#0`);
    // What the node has already: the key of the last frame, and the number of messages up to it.
    let [after, sent]: [string | undefined, number] = [undefined, 0];
    for (let [round, turns, repairs, calls] = [0, 0, 0, 0]; ; round++) {
      type Reply = { text: string; calls?: ToolCall[]; reasoning?: unknown; recall?: boolean };
      const fields = { ...this.#fields, after, messages: this.#messages.slice(sent) };
      const step = `${key}.model#${round}`;
      const reply = (await execution.wait(this.#scope, "chat", step, fields, signal)).value as Reply;
      [after, sent] = [step, this.#messages.length];
      const asked = reply.calls?.length ? this.#withUniqueIds(reply.calls) : undefined;
      this.#messages.push({ role: "assistant", content: reply.text, tool_calls: asked, reasoning: reply.reasoning });
      if (asked) {
        if (++turns === maxTurns) {
          const hint = "raise maxTurns, or tell the model in `system` when to answer";
          throw new MeshError("max_iterations", `the model still called tools after ${turns} turns`, { hint });
        }
        const own = [...asked.entries()].filter(([, { name }]) => !(reply.recall && name === "recall"));
        const keyed = own.map(([index, call]) => ({
          call,
          key: `${key}.tool.${escaped(call.name)}#${calls++}`,
          serves: { step, index },
        }));
        await this.#execute(keyed, `${key}.model#${round + 1}`);
        continue;
      }
      if (!output) return reply.text;
      try {
        const what = "the model's answer";
        const value = exact(jsonIn(reply.text), what);
        const isWrapped = this.#isWrapped && isPlainObject(value) && Object.keys(value).join() === "value";
        // A refusal asks the model again, so a replay must accept what its journal has accepted.
        return await parse(output, isWrapped ? value.value : value, what, "invalid_output", { mayDrop: "any" });
      } catch (error) {
        if (!(error instanceof MeshError)) throw error;
        const hint = "simplify the schema, or use a stronger model";
        if (++repairs > REPAIRS_MAX) throw execution.blame(new MeshError(error.code, error.message, { hint }), step);
        const content = `${error.message}. Answer again, with only JSON that matches the schema.`;
        this.#messages.push({ role: "user", content: content.toWellFormed() });
      }
    }
  }

  /**
   * Executes the calls of one reply. No model can make up for a missing secret, so that error fails the chat. It does
   * so only after the other calls have ended, since a retry cannot repeat a canceled one.
   */
  async #execute(calls: KeyedCall[], nextModelKey: string): Promise<void> {
    const { journal } = this.#scope.execution;
    // A journal with a further call of the model has given this error to the model, so its replay goes on too.
    const isFatal = ({ error }: CallResult) =>
      error instanceof MeshError && error.code === "secret_unavailable" && !journal.has(nextModelKey);
    let previous: Promise<CallResult> | undefined;
    const pending = calls.map((each) => {
      if (!this.#nodeTools.get(each.call.name)?.ordered) return this.#resultOf(each);
      const follow = (before: CallResult) =>
        isFatal(before) && !journal.has(each.key) ? before : this.#resultOf(each);
      previous = previous ? previous.then(follow) : this.#resultOf(each);
      return previous;
    });
    const results = await all(pending);
    const failure = results.find(isFatal);
    if (failure) throw failure.error;
    this.#messages.push(...results.map(({ message }) => message));
  }

  /** The listing is a step, so a replay offers the same tools. */
  async #listNodeTools(key: string): Promise<void> {
    const { tools, instructions } = (await this.#askNode(key)) as { tools: NodeTool[]; instructions: string };
    for (const each of tools) {
      if (this.#tools.has(each.name)) {
        throw new TypeError(`'${this.#options.toolsOf}' has a tool '${each.name}' too; rename the one in \`tools\``);
      }
      this.#nodeTools.set(each.name, each);
    }
    this.#fields.tools = offered([...this.#tools.values(), ...tools]);
    const [first] = this.#messages;
    if (instructions && first?.role === "system") first.content = `${first.content}\n\n${instructions}`;
    else if (instructions) this.#messages.unshift({ role: "system", content: instructions });
  }

  async #askNode(key: string, fields?: Fields): Promise<unknown> {
    const { toolsOf: agent, signal } = this.#options;
    return (await this.#scope.execution.wait(this.#scope, "mcp", key, { agent, all: true, ...fields }, signal)).value;
  }

  /** The model is told of a tool's error, so that it can try something else. */
  async #resultOf({ call, key, serves }: KeyedCall): Promise<CallResult> {
    const { name } = call;
    const server = this.#nodeTools.get(name)?.server;
    const { signal } = this.#options;
    const isSent = this.#scope.execution.definition.recordSteps !== false && call.arguments.length <= 16 << 10;
    const purpose = { kind: "tool", name: clipped(name, 128), arguments: isSent ? call.arguments : undefined };
    const fields = { ...stepFields("tool", name), parks: true, purpose, serves, digest: digest(call.arguments) };
    const shown = isSent ? { input: shownArguments(call.arguments), always: true } : undefined;
    const body = (step: Step) => this.#call(call, step);
    const saying = (content: unknown) => ({ role: "tool", content, tool_call_id: call.id, name });
    try {
      const content = await (server === undefined
        ? takeStep(this.#scope, key, { fields, body, options: { signal }, shown })
        : this.#askNode(key, { server, call, serves }));
      return { message: saying(content) };
    } catch (error) {
      signal?.throwIfAborted();
      const { message, hint } = describeError(error);
      // The hint of a `MeshError` may say how the model can correct the call.
      const advice = error instanceof MeshError && hint ? `; ${hint}` : "";
      return { message: saying(`Error: ${message.replace(/^Error: /, "")}${advice}`), error };
    }
  }

  async #call({ name, arguments: written }: ToolCall, step: Step): Promise<string> {
    const found = this.#tools.get(name);
    if (!found) {
      const names = [...this.#tools.keys(), ...this.#nodeTools.keys()].join(", ") || "none";
      throw new MeshError("invalid_input", `there is no tool '${name.slice(0, 64)}'; the tools are ${names}`);
    }
    const what = `the call of ${name}`;
    if (written === CUT_ARGUMENTS) {
      const message = `${what} was cut off at the token limit, and was not executed`;
      throw new MeshError("model_truncated", message, { hint: "make the call shorter" });
    }
    const given = exact(decode(written.trim() || "{}"), what, "invalid_input");
    const input = await parse(found.input, given, what, "invalid_input");
    const result = await found.run(input as never, this.#context, step);
    if (typeof result === "string") return result.toWellFormed();
    // A model reads a date as text, so `toJSON` loses nothing here.
    const asText = (_: string, part: unknown) => {
      if (typeof part === "bigint") return String(part);
      const isOpaque = part instanceof Map || part instanceof Set || part instanceof Promise || part instanceof Error;
      if (isOpaque) checkJson(part, `the tool '${name}' has run, but a part of its result`, "invalid_output");
      return part;
    };
    return JSON.stringify(result ?? null, asText) ?? "null";
  }

  /** Providers repeat or omit the ids of calls, and refuse a conversation in which they do. */
  #withUniqueIds(calls: ToolCall[]): ToolCall[] {
    return calls.map((call, index) => {
      const id = this.#callIds.has(call.id) ? `call_${this.#messages.length}_${index}` : call.id;
      this.#callIds.add(id);
      return { ...call, id };
    });
  }
}

function offered(tools: readonly Omit<NodeTool, "server">[]): Fields[] | undefined {
  if (tools.length === 0) return undefined;
  return tools.map(({ name, description, parameters, strict }) => ({
    name,
    description,
    parameters,
    strict: strict ? true : undefined,
  }));
}

function messagesOf(prompt: string | readonly Message[], files: readonly RunFile[], all: readonly RunFile[]): Fields[] {
  const given: readonly Message[] = typeof prompt === "string" ? [{ role: "user", content: prompt }] : prompt;
  const isMessage = (each: Message) => ROLES.includes(each?.role) && typeof each.content === "string";
  if (!Array.isArray(given) || given.length === 0 || !given.every(isMessage)) {
    throw new TypeError(`a prompt is a string, or a list of { role, content } with the roles ${ROLES.join(", ")}`);
  }
  const messages: Fields[] = JSON.parse(encode(given, "the prompt"));
  const question = messages.findLast((each) => each.role === "user");
  // The node has the bytes, so the message only names them.
  const attach = [...new Set(files.map((file) => all.indexOf(file)))];
  if (attach.length === 0) return messages;
  if (attach.includes(-1) || !question)
    throw new TypeError("files are elements of ctx.files, and go with a user's message");
  question.attach = attach;
  return messages;
}

/** Models put prose and code fences around JSON. A text without any may still be the value, as for an `enum`. */
function jsonIn(answer: string): unknown {
  const between = (first: string, last: string) => answer.slice(answer.indexOf(first), answer.lastIndexOf(last) + 1);
  for (const part of [answer, between("{", "}"), between("[", "]")]) {
    try {
      return decode(part);
    } catch {
      // The next part may be JSON.
    }
  }
  return answer.trim();
}

function shownArguments(written: string): unknown {
  try {
    return JSON.parse(encode(decode(written), ""));
  } catch {
    return written;
  }
}
