// Reads a model's request, in the form of any provider, as a list of messages.
//
// A message is `{role, name, parts}`. A part is `{text, label, isCode}`. What is not understood is shown as JSON.

import { parse } from "./api.js";
import * as format from "./format.js";

const MEDIA = { image: "Image", image_url: "Image", input_image: "Image", input_audio: "Audio", file: "File", input_file: "File", document: "File" };

const list = (items) => [items ?? []].flat();
const json = (data) => JSON.stringify(data ?? null, null, 2);

function call(name, given) {
  try {
    return { label: `Calls ${name}`, text: json(typeof given === "string" ? parse(given) : given), isCode: true };
  } catch {
    return { label: `Calls ${name}, with arguments that are not JSON`, text: given, isCode: true };
  }
}

function media(kind, part) {
  const name = part.filename ?? part.file?.filename ?? part.title;
  const address = [part.image_url?.url, part.image_url, part.source?.url].find((each) => /^https?:/.test(each));
  return { label: kind, text: [name, address ?? `${format.bytes(json(part).length)} as sent`].filter(Boolean).join(", ") };
}

function partsOf(content, tools) {
  return list(content).flatMap((part) => {
    if (typeof part === "string") return part ? { text: part } : [];
    if (typeof part?.text === "string") return { text: part.text };
    if (Object.hasOwn(MEDIA, part?.type)) return media(MEDIA[part.type], part);
    switch (part?.type) {
      case "tool_use": case "function_call":
        tools.set(part.call_id ?? part.id, part.name);
        return call(part.name, part.input ?? part.arguments);
      case "tool_result":
        return [{ label: `${part.is_error ? "Error" : "Result"} of ${tools.get(part.tool_use_id) ?? "a tool"}`, text: "" }, ...partsOf(part.content, tools)];
      case "thinking": case "redacted_thinking": case "reasoning":
        return { label: "Reasoning", text: part.thinking ?? (list(part.summary).map((each) => each?.text).join("\n") || "Encrypted") };
      default: return { text: json(part), isCode: true };
    }
  });
}

function messageOf(item, tools) {
  if (typeof item === "string") return { role: "user", parts: partsOf(item, tools) };
  if (item?.type === "function_call_output") return { role: "tool", name: tools.get(item.call_id), parts: partsOf(item.output, tools) };
  if (!item?.role) return { role: "assistant", parts: partsOf([item], tools) };
  const reasoning = item.reasoning_content ?? item.reasoning ?? item.thinking;
  const calls = list(item.tool_calls).map((each) => ({ ...each?.function, id: each?.id, type: "function_call" }));
  return {
    role: String(item.role),
    name: item.name ?? item.tool_name ?? (item.tool_call_id && tools.get(item.tool_call_id)),
    parts: [
      ...(typeof reasoning === "string" && reasoning ? [{ label: "Reasoning", text: reasoning }] : []),
      ...partsOf(item.content, tools), ...list(item.images).map((data) => media("Image", { data })), ...partsOf(calls, tools),
    ],
  };
}

/** `{messages, tools, settings}`, or null if this is no request for a chat. */
export function readRequest(request) {
  const { messages, input, system, instructions, tools, ...settings } = request ?? {};
  if (!messages && !input) return null;
  const names = new Map();
  const preamble = partsOf(system ?? instructions, names);
  return {
    messages: [...(preamble.length ? [{ role: "system", parts: preamble }] : []), ...list(messages ?? input).map((item) => messageOf(item, names))],
    tools: list(tools).map((tool) => tool?.function ?? tool ?? {}),
    settings,
  };
}

/** The output of a model step as a message, or null if it has another form. */
export function readAnswer(output) {
  if (!Array.isArray(output?.tool_calls)) return null;
  const calls = output.tool_calls.map((each) => ({ function: each }));
  return messageOf({ role: "assistant", content: output.text, reasoning: output.reasoning, tool_calls: calls }, new Map());
}

/** Messages as plain text, without the ids of calls, which differ in every run. */
export const transcript = (messages) => messages.map(({ role, name, parts }) =>
  [`[${[role, name].filter(Boolean).join(" ")}]`, ...parts.flatMap(({ label, text }) => [label && `${label}:`, text])]
    .filter(Boolean).join("\n")).join("\n\n");
