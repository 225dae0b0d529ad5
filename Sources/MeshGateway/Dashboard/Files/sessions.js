// The list of sessions, and one session with its conversation, its memory and its files.

import { absent, api, poll, url, withQuery } from "./api.js";
import { continueSession } from "./chat.js";
import { actionButton, agentField, breadcrumb, filters, isAdmin, liveArea, mayChange, textField } from "./controls.js";
import { Conversation } from "./conversation.js";
import { passage } from "./documents.js";
import { h } from "./dom.js";
import { download } from "./download.js";
import { FileTree, save } from "./files.js";
import * as format from "./format.js";
import { badge, card, confirmed, empty, facts, heading, notice, problem, problemArea, table, tag, time } from "./widgets.js";

const PAGE_SIZE = 25;
const MESSAGES_SHOWN = 100;
const [EPISODES_SHOWN, PASSAGES_SHOWN, FILES_SHOWN] = [20, 10, 5000];

/** An empty owner is the admin token, so it is not left out. */
const ownerQuery = (owner) => (owner == null ? "" : url`owner=${owner}&`);

function columns(caller) {
  const address = ({ agent, session, owner }) =>
    url`#/sessions/${agent}/${session}` + ((owner ?? null) === (caller?.id ?? null) ? "" : url`?owner=${owner}`);
  return [
    ["Session", (each) => h("a.cover", { href: address(each) }, h("strong.clip", each.title ?? each.session),
      h("span.clip.muted.small", each.agent, each.title && ` · ${each.session}`))],
    ["State", (each) => (each.open ? h("span.badge.busy", `${each.open} open`) : badge("idle"))],
    ["User", (each) => format.clip(each.user ?? "–", 24), "wide nowrap"],
    ["Owner", (each) => format.clip(each.owner ?? "–", 24), "wide nowrap"],
    ["Exchanges", (each) => format.number(each.exchanges), "wide number"],
    ["Tokens", (each) => format.tokens(each.usage), "wide number"],
    ["Cost", (each) => format.cost(each.usage), "wide number"],
    ["Last active", (each) => time(each.updated), "number"],
  ];
}

function listPage({ name, query, caller, signal }) {
  const list = liveArea(signal, 4000);
  const show = (filter, after) => list.show(async (current) => {
    const { sessions, next } = await api(withQuery("/v1/sessions", { ...filter, after, limit: PAGE_SIZE }), { signal: current });
    const isFiltered = Object.values(filter).some(Boolean) || after || next;
    return h("div.card",
      sessions.length ? table(columns(caller), sessions, ({ agent, session, owner }) => JSON.stringify([agent, session, owner]))
        : isFiltered ? empty("search", "No sessions match", next ? "Older ones may match. Continue with the next page." : "Change or clear the filters.")
          : empty("sessions", "No sessions yet", "A session keeps a conversation. Chat with an agent on its page, or in a terminal.", "meshnode chat AGENT"),
      // A stored session without an entry in the index is not listed until its next message.
      !sessions.length && filter.agent && filter.q && h("footer.small",
        h("a", { href: withQuery(url`#/sessions/${filter.agent}/${filter.q}`, { owner: filter.owner }) }, "Open the session of exactly this name")),
      (next || after) && h("footer.row.end",
        after && h("a.button", { href: withQuery("#/sessions", filter) }, "Newest"),
        next && h("a.button", { href: withQuery("#/sessions", { ...filter, after: next }) }, "Older")));
  });
  const form = filters([
    textField("Search", "q", query.get("q"), { placeholder: "Part of a name or title" }), agentField(query.get("agent") ?? name, signal),
    textField("User", "user", query.get("user")),
    !["invoker", "worker"].includes(caller?.role) && textField("Owner", "owner", query.get("owner")),
  ], (filter, isChanged) => show(filter, isChanged ? null : query.get("after")));
  return [heading("Sessions", "Conversations and what agents remember of them, the latest first."), form, list.element];
}

const episode = (each) => h("article.item",
  h("div.row.apart", badge(each.type), h("a.small", { href: url`#/runs/${each.run}` }, time(each.time))),
  h("p", format.clip(each.input, 200)), h("p.muted", format.clip(each.output, 300)), h("div.row", each.tools.map(tag)));

const note = (...text) => h("p.padded.muted", text);

function sessionPage({ name: agent, rest: [session], query, caller, signal }) {
  const owner = query.get("owner");
  const path = (base, values = {}) => `${base}?${ownerQuery(owner)}${withQuery("", values).slice(1)}`;
  const [base, memory] = [url`/v1/agents/${agent}/sessions/${session}`, url`/v1/memory/${agent}`];
  const [conversation, episodes, recall] = [3000, 10_000, 600_000].map((period) => liveArea(signal, period));
  const [problems, report] = problemArea();
  const story = new Conversation(signal);
  let [messages, shown, version] = [[], MESSAGES_SHOWN, null];

  /** Reads all of it again only if its last page or its runs have changed. */
  async function read(current) {
    let view = await api(path(base, { after: version?.cursor }), { signal: current });
    if (JSON.stringify(view) === version?.text) return view;
    let [all, cursor] = [[], null];
    if (version?.cursor) view = await api(path(base), { signal: current });
    for (all = view.messages; view.next; all = all.concat(view.messages)) {
      cursor = view.next;
      view = await api(path(base, { after: cursor }), { signal: current });
    }
    [messages, version] = [all, { cursor, text: JSON.stringify(view) }];
    return view;
  }

  conversation.show(async (current) => {
    const view = await read(current);
    const told = await story.render(messages, shown);
    const showEarlier = () => {
      shown += MESSAGES_SHOWN;
      conversation.refresh();
    };
    return [
      view.running && notice("busy", "A run is open", [h("a", { href: url`#/runs/${view.running}` }, "View it"),
        view.waiting.length > 0 && `. ${format.counted(view.waiting.length, "more message")} in the queue.`]),
      card("Conversation",
        h("div.schema", facts([["Title", view.title], ["Agent", h("a", { href: url`#/agents/${agent}` }, agent)], ["Owner", owner], ["User", view.user]])),
        h("div.story-log.conversation",
          messages.length > shown && h("button.chapter", { onclick: showEarlier }, "Show earlier messages"),
          told, messages.length === 0 && h("p.padded.muted", "The first exchange is not finished yet."))),
    ];
  });

  async function forgetEpisodes() {
    if (!await confirmed("Forget the episodes?", "Later runs will not recall them. The conversation stays.", "Forget")) return null;
    await api(path(`${memory}/episodic`, { session }), { method: "DELETE" });
    episodes.refresh();
    return "Forgot the episodes";
  }

  episodes.show(async (current) => {
    const page = await api(path(`${memory}/episodic`, { session, limit: EPISODES_SHOWN }), { signal: current }).catch(absent);
    return page && card("Episodic memory", page.episodes.length ? [
      page.episodes.map(episode),
      h("footer.row.apart", h("span.muted.small", page.next ? `The latest ${page.episodes.length}` : format.counted(page.episodes.length, "episode")),
        mayChange(caller) && actionButton("button.danger", "Forget episodes", report, forgetEpisodes)),
    ] : note("No episodes. An agent with ", h("code", "memory.episodic"), " keeps one for each run."));
  });

  async function forgetPassage({ source }) {
    if (!await confirmed("Forget this memory?", "All that this run has added to the semantic memory is deleted.", "Forget")) return null;
    await api(memory + url`/semantic?run=${source}`, { method: "DELETE" });
    recall.refresh();
    return "Forgot the memory";
  }

  const search = h("input", { type: "search", value: query.get("q"), placeholder: "What would it recall?", "aria-label": "Search the memory" });
  const showRecall = () => recall.show(async (current) => {
    // A search needs a text to compare with, and the session's name is as good as any.
    const found = await api(path(`${memory}/semantic`, { session, top_k: PASSAGES_SHOWN, query: search.value.trim() || session }), { signal: current })
      .catch((error) => ({ error }));
    search.form.hidden = found.error?.status === 404;
    if (search.form.hidden) return note("None. An agent with ", h("code", "memory.semantic"), " recalls earlier messages by their meaning.");
    if (found.error) return h("div.padded", problem(found.error));
    return h("div", found.results.map((each) => passage(each, h("a", { href: url`#/runs/${each.source}` }, `Run ${format.shortID(each.source)}`),
      Boolean(search.value.trim()), isAdmin(caller) && actionButton("button.danger.slight", "Forget", report, () => forgetPassage(each)))),
    found.results.length === PASSAGES_SHOWN && h("footer.muted.small", `${PASSAGES_SHOWN} are shown. Search for others.`),
    found.results.length === 0 && note("This session has stored nothing."));
  });
  const semantic = card("Semantic memory", h("form.search", {
    onsubmit(event) {
      event.preventDefault();
      history.replaceState(null, "", path(location.hash.split("?")[0], { q: search.value }).replace(/[?&]$/, ""));
      showRecall();
    },
  }, search, h("button", "Search")), recall.element);
  showRecall();

  const filesPath = url`/v1/agents/${agent}/files`;
  const tree = new FileTree((file) => path(`${filesPath}/${file.path.split("/").map(encodeURIComponent).join("/")}`, { session }), signal);
  const partial = h("span.muted.small", `The first ${format.number(FILES_SHOWN)}`);
  const files = card("Files", tree.element, h("footer.row.apart",
    actionButton("button.slight", "Download workspace", tree.report, () => save(path(`${base}/workspace/archive`), "workspace.tar", signal)), partial));
  files.hidden = true;
  poll(signal, 10_000, async () => {
    const list = await api(path(filesPath, { session, limit: FILES_SHOWN }), { signal }).catch(absent);
    tree.show((list?.files ?? []).map((file) => ({ ...file, version: file.modified })));
    [files.hidden, partial.hidden] = [!list?.files.length, !list?.next];
  }, (error) => error && tree.report(error));

  async function remove() {
    if (!await confirmed("Delete this session?", "Its conversation, its files, its runs and their memories are deleted.", "Delete")) return null;
    await api(path(base, { runs: "true" }), { method: "DELETE" });
    location.hash = "#/sessions";
    return "Deleted the session";
  }

  const isOwn = (owner === null || owner === (caller?.id ?? "")) && !session.startsWith("trial:");
  return [
    breadcrumb("Sessions", "#/sessions", session),
    heading(session, null,
      isOwn && mayChange(caller) && h("a.button", { href: url`#/agents/${agent}`, onclick: () => continueSession(agent, session) }, "Continue in chat"),
      h("a.button", { href: withQuery("#/runs", { agent, session, owner }) }, "View runs"),
      actionButton("button", "Download", report, async () => {
        await read(signal);
        download("session.json", JSON.stringify({ agent, session, messages }, null, 2), "application/json");
      }),
      mayChange(caller) && actionButton("button.danger", "Delete", report, remove)),
    problems,
    h("div.split", h("div.stack", conversation.element), h("div.stack", semantic, episodes.element, files)),
  ];
}

export const sessionsPage = (page) => (page.rest[0] ? sessionPage(page) : listPage(page));
