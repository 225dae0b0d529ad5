// A session's messages, shown like the transcript of a run. They outlast their runs, so only images come from those.

import { absent, api, url } from "./api.js";
import { fileChip } from "./attachments.js";
import { isJSON } from "./chat.js";
import { h } from "./dom.js";
import { jsonOrText } from "./form.js";
import * as format from "./format.js";
import { markdown } from "./markdown.js";
import { runImages } from "./preview.js";
import { readableArguments } from "./step.js";
import { dot, excerpts, hasCodeExcerpt, inputLine, oneLine } from "./transcript.js";
import { time, value } from "./widgets.js";

/** The messages of each run, which has its position before the dot of their ids. Each call gets its `result`. */
function exchangesOf(messages) {
  const exchanges = Map.groupBy(messages, ({ id }) => id.split(".")[0]);
  return [...exchanges.values()].map((own) => {
    const told = [];
    for (const message of own) {
      // Some providers give every call the same id.
      const call = message.role === "tool" && told.at(-1)?.calls.find(({ id, result }) => id === message.tool_call_id && !result);
      if (call) call.result = message;
      else told.push({ ...message, calls: (message.tool_calls ?? []).map((each) => ({ ...each })) });
    }
    return told;
  });
}

const speech = (selector, speaker, ...content) => h(`div.speech${selector}`, h("span.speaker", speaker), content);

const folded = (title, ...content) => h("details.call", h("summary", title), h("div.stack", content));

const labeled = (label, content) => h("section.part", h("h3", label), content);

const mentions = ({ arguments: text, result }, name) => text.includes(name) || result?.content.includes(name);

function callView({ name, arguments: text, result }, images) {
  const input = jsonOrText(text);
  // A note in brackets may precede an error, as for a call that was undone.
  const error = /^(?:\[[^\]]*\] )?Error: (.*)/s.exec(result?.content ?? "")?.[1];
  const status = !result ? "canceled" : error === undefined ? "completed" : "failed";
  const printed = status === "completed" && typeof input?.code === "string" ? result.content : "";
  const isWrite = typeof input?.path === "string" && typeof input.content === "string";
  return h("div.told",
    folded([h("span.name", dot(status), h("span.clip", name)), h("code.clip", !hasCodeExcerpt(input) && inputLine(isWrite ? input.path : input))],
      labeled("Arguments", readableArguments(input)), result && labeled("Result", value(result.content))),
    excerpts(input, printed, status === "completed"),
    error && h("p.aside-note.clip.bad", oneLine(error)),
    images);
}

export class Conversation {
  /** The files of the runs that have made calls, by run. */
  #files = new Map();
  #signal;

  constructor(signal) { this.#signal = signal; }

  /** The exchanges of the last `count` messages. A result is not separated from its call. */
  async render(messages, count) {
    const start = messages.findLastIndex(({ role }, index) => role !== "tool" && index <= messages.length - count);
    const shown = messages.slice(Math.max(start, 0));
    const runs = new Set(shown.filter(({ role, run }) => role === "tool" && run).map(({ run }) => run));
    await Promise.all([...runs].filter((id) => !this.#files.has(id)).map(async (id) => {
      const run = await api(url`/v1/runs/${id}?steps=0`, { signal: this.#signal }).catch(absent);
      this.#files.set(id, run?.files ?? []);
    }));
    return exchangesOf(shown).map((exchange) => this.#exchange(exchange));
  }

  #exchange(messages) {
    const [{ id, run, time: moment }] = messages;
    const calls = messages.flatMap((message) => message.calls);
    const source = calls[0]?.result?.run;
    // A session does not say which call has written a file, so an image follows the last call that names it.
    const images = (call) => runImages({ id: source, files: this.#files.get(source) },
      ({ name, step }) => step && calls.findLast((each) => mentions(each, name)) === call);
    return h("section.exchange", { "data-key": id },
      h("header.small.muted", h("span", moment && time(moment), calls.length > 1 && ` · ${format.counted(calls.length, "call")}`),
        run && h("a", { href: url`#/runs/${run}` }, `Run ${format.shortID(run)}`)),
      messages.map((message) => this.#message(message, images)), h("div.told", images(undefined)));
  }

  #message({ role, content, files = [], run, calls, name }, images) {
    if (role === "system") return h("div.told", folded("Summary of the earlier messages", value(content)));
    if (role === "tool") return h("div.told", folded(`Result of ${name ?? "a tool"}`, value(content)));
    const text = isJSON(content) ? h("p.prose.mono", format.text(content))
      : role === "user" ? h("p.prose", format.text(content)) : h("div.markdown", markdown(content));
    if (role === "user") {
      return speech(".asked", "user", text, run && runImages({ id: run, files }, () => true),
        files.length > 0 && h("div.row", files.map((file) => fileChip(file))));
    }
    return [content.trim() && speech("", "model", text), calls.map((call) => callView(call, images(call)))];
  }
}
