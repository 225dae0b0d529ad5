// Markdown as elements. HTML stays text, links keep only safe schemes, and images become links.
// The chat template has a copy, which scripts/bundle-chat renews.
// The text is untrusted and may end anywhere, so nesting is bounded and no pattern backtracks far.

import { h } from "./dom.js";
import * as format from "./format.js";

const DEPTH_MAX = 12;
const COLUMNS_MAX = 64;
const SCHEMES = ["http:", "https:", "mailto:"];
const ENTITIES = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'", nbsp: "\u00a0" };

/** Nothing for a relative address, which would lead into the dashboard. */
function link(address, content) {
  let target;
  try {
    target = new URL(address);
  } catch {
    return null;
  }
  return SCHEMES.includes(target.protocol)
    ? h("a", { href: target.href, title: target.href, target: "_blank", rel: "noopener noreferrer nofollow" }, content) : null;
}

/** Marks a link or an image that may name a file of the workspace. It stays text unless the page replaces it. */
function fileReference(address) {
  // Some models put this scheme before the path of a file that their code has written.
  const path = address.replace(/^sandbox:/, "");
  return /^[^:#?\\]+$/.test(path) && !path.startsWith("//") ? h("span", { "data-path": path }) : null;
}

// Inline content

const TOKEN = /\\[!-/:-@[-`{-~\n]|`+|\*+|_+|~~+|!?\[|\]|<(?:https?|mailto):[^\s<>]{1,2048}>|\bhttps?:\/\/[^\s<>`"]{1,2048}|&#?\w{1,8};/g;
const DESTINATION = /\( ?(?:<([^<>\n]{0,2048})>|((?:[^\s()]|\([^\s()]{0,256}\)){0,2048}))(?: "[^"\n]{0,256}")? ?\)/y;
const isSpace = (character) => !character || /\s/.test(character);
const isWord = (character) => /[\p{L}\p{N}]/u.test(character ?? "");

function entity(text) {
  const name = text.slice(1, -1);
  const code = /^#(\d+|x[\da-f]+)$/i.test(name) && Number(`0${name.slice(1)}`);
  return code > 0 && code <= 0x10ffff ? String.fromCodePoint(code) : Object.hasOwn(ENTITIES, name) ? ENTITIES[name] : text;
}

/** A bare address without the punctuation of the sentence around it. */
function trimmedAddress(text) {
  let end = text.includes("](") ? text.indexOf("](") : text.length;
  let excess = text.slice(0, end).split(")").length - text.slice(0, end).split("(").length;
  while (".,:;!?'*_~]".includes(text[end - 1]) || (text[end - 1] === ")" && excess-- > 0)) end--;
  return text.slice(0, end);
}

/** Joins neighboring strings. The browser takes quadratic time to join as many text nodes. */
function joined(parts) {
  const all = [];
  for (const part of parts) {
    if (typeof part === "string" && typeof all.at(-1) === "string") all[all.length - 1] += part;
    else all.push(part);
  }
  return all;
}

function inline(text) {
  // An open mark is text in `parts` until its closing mark comes.
  const [parts, open, unclosed] = [[], [], new Set()];
  const tokens = new RegExp(TOKEN);
  let position = 0;

  function begin(mark) {
    if (open.length === DEPTH_MAX) open.shift();
    open.push({ mark, at: parts.push(mark) - 1 });
  }

  /** Takes the content since an open mark out of `parts`, with that mark. */
  const take = (index) => joined(parts.splice(open.splice(index)[0].at).slice(1));

  function code(ticks) {
    const closing = new RegExp(`(?<!\`)\`{${ticks.length}}(?!\`)`, "g");
    closing.lastIndex = position;
    const found = !unclosed.has(ticks) && closing.exec(text);
    if (!found) return unclosed.add(ticks), parts.push(ticks);
    parts.push(h("code", text.slice(position, found.index).replaceAll("\n", " ").replace(/^ (.+) $/, "$1")));
    position = closing.lastIndex;
  }

  function emphasis(run, before) {
    const [sign, after] = [run[0], text[position]];
    // Neither snake_case nor 2*3*4 is emphasis.
    const isInside = sign === "_" ? isWord(before) && isWord(after) : /^\d\d$/.test(`${before}${after}`);
    let count = run.length;
    if (isInside || count > 3) return parts.push(run);
    while (count > 0 && !isSpace(before) && (sign !== "_" || !isWord(after))) {
      const index = open.findLastIndex(({ mark }) => mark[0] === sign);
      const mark = open[index]?.mark;
      // In *a**b**c* the double mark opens.
      if (!mark || (mark.length + count === 3 && count === run.length && isWord(before) && isWord(after))) break;
      const used = Math.min(2, count, mark.length);
      const content = take(index);
      if (mark.length > used) begin(mark.slice(used));
      parts.push(h(sign === "~" ? "del" : used === 2 ? "strong" : "em", content));
      count -= used;
    }
    if (count === 0) return;
    if (isSpace(after) || (sign === "_" && isWord(before))) parts.push(sign.repeat(count));
    else begin(sign.repeat(count));
  }

  function closeBracket() {
    const index = open.findLastIndex(({ mark }) => mark.endsWith("["));
    DESTINATION.lastIndex = position;
    const found = index >= 0 && DESTINATION.exec(text);
    const address = found && (found[1] ?? found[2]);
    const element = found && (link(address) ?? fileReference(address));
    if (!element) return index >= 0 && open.splice(index, 1), parts.push("]");
    const { mark } = open[index];
    const content = h("span", take(index));
    for (const inner of content.querySelectorAll("a")) inner.replaceWith(...inner.childNodes);
    if (element.href) element.append(mark === "![" ? "Image: " : "", ...(content.textContent ? content.childNodes : [element.href]));
    else {
      Object.assign(element.dataset, { kind: mark === "![" ? "image" : "link", label: content.textContent });
      element.append(mark, ...content.childNodes, "]", found[0]);
    }
    parts.push(element);
    position = DESTINATION.lastIndex;
  }

  for (let found; (tokens.lastIndex = position, found = tokens.exec(text));) {
    const token = found[0].startsWith("http") ? trimmedAddress(found[0]) : found[0];
    parts.push(text.slice(position, found.index));
    position = found.index + token.length;
    if (token[0] === "\\") parts.push(token[1]);
    else if (token[0] === "`") code(token);
    else if ("*_~".includes(token[0])) emphasis(token, text[found.index - 1]);
    else if (token === "]") closeBracket();
    else if (token === "[" || token === "![") begin(token);
    else if (token[0] === "&") parts.push(entity(token));
    else if (token[0] === "<") parts.push(link(token.slice(1, -1), token.slice(1, -1)) ?? token);
    else parts.push(link(token, token) ?? token);
  }
  return joined([...parts, text.slice(position)]);
}

// Blocks. Each reader takes the lines and an index, and returns `[element, next index]` or nothing.

const FENCE = /^( {0,3})(`{3,}(?=[^`]*$)|~{3,})(.*)$/;
const HEADING = /^ {0,3}(#{1,6}) (.*)$/;
const QUOTE = /^ {0,3}> ?/;
const ITEM = /^( {0,3})([-+*]|\d{1,9}[.)])( {1,4}(?! )| |$)/;
const isRule = (line) => /^(-{3,}|\*{3,}|_{3,})$/.test(line.replaceAll(" ", ""));
const isBlank = (line) => !line?.trim();
const indentOf = (line) => line.search(/[^ ]|$/);
const interrupts = (line) => FENCE.test(line) || HEADING.test(line) || QUOTE.test(line) || isRule(line);

function until(lines, start, isEnd) {
  let end = start;
  while (end < lines.length && !isEnd(lines[end], end)) end++;
  return end;
}

const codeBlock = (lines, language) => h("pre", { tabindex: 0, "data-language": language || null }, h("code", lines.join("\n")));

function fencedCode(lines, start) {
  const [, indent, fence, info] = FENCE.exec(lines[start]) ?? [];
  if (!fence) return null;
  const end = until(lines, start + 1, (line) => indentOf(line) < 4 && line.trim().startsWith(fence) && /^(`+|~+)$/.test(line.trim()));
  const code = lines.slice(start + 1, end).map((line) => line.slice(Math.min(indent.length, indentOf(line))));
  return [codeBlock(code, info.trim().split(" ")[0].slice(0, 24)), end + 1];
}

function indentedCode(lines, start) {
  let end = until(lines, start, (line) => indentOf(line) < 4 && !isBlank(line));
  while (end > start && isBlank(lines[end - 1])) end--;
  return end > start && [codeBlock(lines.slice(start, end).map((line) => line.slice(4))), end];
}

function heading(lines, start) {
  const [, signs, text] = HEADING.exec(lines[start]) ?? [];
  return signs && [h(`h${signs.length}`, inline(text.trim().replace(/ #{1,6}$/, ""))), start + 1];
}

const rule = (lines, start) => isRule(lines[start]) && [h("hr"), start + 1];

function quote(lines, start, depth) {
  const end = until(lines, start, (line) => !QUOTE.test(line));
  return end > start && [h("blockquote", blocks(lines.slice(start, end).map((line) => line.replace(QUOTE, "")), depth + 1)), end];
}

function listItem([first, ...rest], depth) {
  const [box, state] = /^\[([ xX])\] /.exec(first) ?? [""];
  return h(box ? "li.task" : "li", box && h("input", { type: "checkbox", disabled: true, checked: state !== " " }),
    blocks([first.slice(box.length), ...rest], depth + 1));
}

function list(lines, start, depth) {
  const markerAt = (index) => !isRule(lines[index] ?? "") && ITEM.exec(lines[index] ?? "");
  const [first, items] = [markerAt(start), []];
  if (!first) return null;
  let end = start;
  for (let marker; (marker = markerAt(end)) && marker[2].at(-1) === first[2].at(-1);) {
    // Models often indent by two spaces below a number, which is less than the standard asks for.
    const isInside = (line) => indentOf(line) >= marker[1].length + 2;
    const next = until(lines, end + 1, (line, index) =>
      !isBlank(line) && !isInside(line) && (isBlank(lines[index - 1]) || interrupts(line) || ITEM.test(line) || isTable(lines, index)));
    const width = marker[0].length;
    const rest = lines.slice(end + 1, next).map((line) => line.slice(Math.min(width, indentOf(line))));
    items.push(listItem([lines[end].slice(width), ...rest], depth));
    end = next;
  }
  const number = parseInt(first[2], 10);
  return [Number.isNaN(number) ? h("ul", items) : h("ol", { start: number }, items), end];
}

const cellsOf = (line) =>
  line.trim().replace(/^\||(?<!\\)\|$/g, "").split(/(?<!\\)\|/).map((cell) => cell.trim().replaceAll("\\|", "|"));

function isTable(lines, start) {
  if (!lines[start].includes("|") || !lines[start + 1]?.includes("|")) return false;
  const rules = cellsOf(lines[start + 1]);
  return rules.length <= COLUMNS_MAX && rules.every((cell) => /^:?-+:?$/.test(cell)) && cellsOf(lines[start]).length === rules.length;
}

function table(lines, start) {
  if (!isTable(lines, start)) return null;
  const sides = cellsOf(lines[start + 1]).map((cell) => cell.endsWith(":") && (cell.startsWith(":") ? "center" : "right"));
  const end = until(lines, start + 2, (line) => !line.includes("|") || interrupts(line));
  // The last cell takes those that a row has too many, so that no text is lost.
  const row = (tag, line) => h("tr", cellsOf(line).slice(0, sides.length).map((cell, index) =>
    h(tag, { class: sides[index] }, inline(index + 1 < sides.length ? cell : cellsOf(line).slice(index).join(" | ")))));
  return [h("div.scroll", { tabindex: 0 }, h("table",
    h("thead", row("th", lines[start])), h("tbody", lines.slice(start + 2, end).map((line) => row("td", line))))), end];
}

function paragraph(lines, start) {
  const isUnderline = (line) => /^(={3,}|-{3,})$/.test(line?.trim());
  const end = until(lines, start + 1, (line, index) =>
    isBlank(line) || interrupts(line) || isUnderline(line) || /^ {0,3}([-+*]|1[.)]) +\S/.test(line) || isTable(lines, index));
  const content = inline(lines.slice(start, end).map((line) => line.trim()).join("\n"));
  return isUnderline(lines[end]) ? [h(lines[end].includes("=") ? "h1" : "h2", content), end + 1] : [h("p", content), end];
}

const READERS = [indentedCode, fencedCode, heading, rule, quote, table, list, paragraph];

function blocks(lines, depth) {
  if (depth > DEPTH_MAX) return h("p", lines.join("\n"));
  const elements = [];
  for (let index = 0; (index = until(lines, index, (line) => !isBlank(line))) < lines.length;) {
    let found;
    READERS.some((read) => (found = read(lines, index, depth)));
    elements.push(found[0]);
    index = found[1];
  }
  return elements;
}

/** The elements for a text. Put them into an element of the class `markdown`. */
export function markdown(text) {
  const lines = format.text(text).split(/\r\n?|[\n\u2028\u2029]/);
  // Tabs that indent a list count as spaces. Those in code are kept.
  return blocks(lines.map((line) => line.replace(/^\t+(?=([-+*]|\d+[.)]) )/, (tabs) => "    ".repeat(tabs.length))), 0);
}
