// A call's arguments as fields and text. A person approves what this shows, so it shows every character.

import { h } from "./dom.js";

/** Above this number of lines, a text has no line numbers, since laying them out would freeze the tab. */
const NUMBERED_MAX = 5000;
const CALL = /^Approve the call of (\S+) with (.*)\?$/s;
const LITERAL = /^(-?\d[\d.eE+-]*|true|false|null|\[\]|\{\})$/;
const UNSEEN = /((?![ \n\t])[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800])/u;
/** An emoji with the selectors and joiners that shape it. */
const EMOJI = /(\p{Extended_Pictographic}[\uFE0F\p{Emoji_Modifier}]?(?:\u200D\p{Extended_Pictographic}[\uFE0F\p{Emoji_Modifier}]?)*)/u;

const codePoint = (character) => `U+${character.codePointAt(0).toString(16).toUpperCase().padStart(4, "0")}`;
const remark = (text) => h("span.gloss", text);

export const isObject = (data) => data !== null && typeof data === "object" && !Array.isArray(data) && !JSON.isRawJSON?.(data);

/** The text, with the number of each character that would be invisible or would reorder others. */
export const visible = (text) => text.split(EMOJI).map((part, index) => (index % 2 ? part
  : part.split(UNSEEN).map((piece, place) => (place % 2 ? h("span.unseen", { title: "An invisible character" }, codePoint(piece)) : piece))));

/** Spaces at the ends of one line are marked. Lines are numbered, so that one that wraps cannot pass for two. */
function textOf(text) {
  if (text === "") return remark("empty text");
  const lines = text.split(/(?<=\n)/);
  if (text.includes("\n")) {
    return h("pre.text.lines", lines.length > NUMBERED_MAX ? visible(text) : lines.map((line) => h("span.line", visible(line))));
  }
  const [start, core] = [text.length - text.trimStart().length, text.trim()];
  const edge = (spaces) => spaces && h("span.edge", { title: "White space" }, visible(spaces));
  return [
    h("pre.text", edge(text.slice(0, start)), visible(core), edge(text.slice(start + core.length))),
    LITERAL.test(text) && remark("text"),
  ];
}

/** Any value of JSON. Nothing is folded or cut. */
export function fields(data) {
  if (typeof data === "string") return textOf(data);
  const entries = Array.isArray(data) ? data.map((item, index) => [`${index + 1}.`, item]) : isObject(data) && Object.entries(data);
  if (!entries) return h("code.literal", JSON.stringify(data ?? null));
  if (entries.length === 0) return remark(Array.isArray(data) ? "empty list" : "no fields");
  const isBlock = (part) => (typeof part === "string" ? part.includes("\n") : (Array.isArray(part) || isObject(part)) && Object.keys(part).length > 0);
  // A name with white space is quoted, so that it cannot pass for another name or for two.
  const nameOf = (name) => visible(/^\S+$/.test(name) ? name : JSON.stringify(name));
  return h("dl.members", { class: Array.isArray(data) && "items" }, entries.map(([name, part]) =>
    h("div", { class: isBlock(part) && "block" }, h("dt", nameOf(name)), h("dd", fields(part)))));
}

/** Undefined unless the text is JSON of which reading loses nothing. Numbers keep their digits. */
function exactly(text) {
  let members = -1;
  try {
    const data = JSON.parse(text, function keep(_, part, context) {
      if (!Array.isArray(this)) members++;
      if (typeof part !== "number") return part;
      if (context) return JSON.rawJSON(context.source);
      if (String(part).length > 14 || !text.includes(String(part))) throw new RangeError("this browser may have rounded a number");
      return part;
    });
    // Of a name that is repeated, only the last value is read.
    return members === text.replace(/\\./gs, "").replace(/"[^"]*"/g, "").split(":").length - 1 ? data : undefined;
  } catch {
    return undefined;
  }
}

/** For a line that has no room for all arguments, since a part of them could mislead. */
export const briefPrompt = (prompt) => prompt.replace(CALL, "Approve the call of $1?");

/** A question's prompt. The node writes the arguments of a call into it as JSON. */
export function readablePrompt(prompt) {
  const [, tool, json] = CALL.exec(prompt) ?? [];
  const data = exactly(json ?? prompt);
  if (tool && data !== undefined) {
    return [h("p.prompt", "Approve the call of ", h("code", visible(tool)), "?"), h("div.arguments", { role: "group", "aria-label": "Arguments" }, fields(data))];
  }
  return isObject(data) || Array.isArray(data) ? h("div.arguments", fields(data)) : h("p.prompt.prose", visible(prompt));
}
