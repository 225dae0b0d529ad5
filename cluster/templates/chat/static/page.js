// The state of one conversation. With the AI SDK, `useChat` does what `read` and `submit` do here.

import { applyChunk, MeshChatTransport } from "meshnode/chat";
import { composer } from "./composer.js";
import { button, element, setChildren } from "./dom.js";
import { save } from "./files.js";
import { Status } from "./status.js";
import { MessageView } from "./view.js";

const $ = (id) => document.getElementById(id);

async function backend(method, path) {
  const response = await fetch(`/api/conversations${path}`, { method });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

const restoreText = composer($("form"), (parts) => {
  messages.push({ id: crypto.randomUUID(), role: "user", parts });
  submit();
});

if (!location.hash) history.replaceState(null, "", `#${crypto.randomUUID()}`);
addEventListener("hashchange", () => location.reload());
const conversation = location.hash.slice(1);
const access = () => backend("POST", `/${encodeURIComponent(conversation)}/token`);
const { url, agent, session } = await access().catch((error) => {
  showError(error);
  throw error;
});
const transport = new MeshChatTransport({ url, agent, session, token: async () => (await access()).token });
const workspace = transport.client.session(agent, session).workspace();
const status = new Status($("status"), transport.client);

let messages = [];
/** By the ids of their messages. */
let views = new Map();
/** The request whose stream is being read, if any. */
let request;
/** Whether the log stays at its end, as it does until the user scrolls up. */
let isFollowing = true;
let frame;

function render() {
  cancelAnimationFrame(frame);
  views = new Map(messages.map(({ id }) => [id, views.get(id) ?? new MessageView(actions)]));
  for (const message of messages) views.get(message.id).render(message, Boolean(request), message === messages.at(-1));
  setChildren(
    $("log"),
    [...views.values()].map((view) => view.element),
  );
  [$("log").ariaBusy, $("stop").hidden] = [String(Boolean(request)), !request];
  follow();
}

function renderSoon() {
  cancelAnimationFrame(frame);
  frame = requestAnimationFrame(render);
}

function follow() {
  if (isFollowing) $("log").scrollTop = $("log").scrollHeight;
}

/** The first error stays, because later ones are often its effects. */
function showError(error) {
  // A browser reports an origin that the node does not allow as a failed connection.
  const hint =
    error.code === "connection_failed" ? `. Does the node run, and allow the origin ${location.origin}?` : "";
  $("error").textContent ||= error.message + hint;
}

/** Shows a stream in the last message, or in a new one if the last is the user's. A later request ends the stream. */
async function read(open, onError = showError) {
  const own = {};
  [request, isFollowing, $("error").textContent] = [own, true, ""];
  status.show();
  render();
  try {
    for await (const chunk of (await open()) ?? []) {
      if (request !== own) return;
      if (messages.at(-1)?.role !== "assistant") messages.push({ role: "assistant", parts: [] });
      const answer = messages.at(-1);
      if (chunk.type === "error") throw await status.failure(answer.metadata.run, chunk.errorText);
      applyChunk(answer, chunk);
      status.show(answer);
      renderSoon();
    }
  } catch (error) {
    if (request === own) onError(error);
    else if (error.name !== "AbortError") showError(error);
  }
  if (request !== own) return;
  request = undefined;
  status.hide();
  render();
  await Promise.all([listConversations(), listFiles()]).catch(showError);
}

const load = () =>
  read(async () => {
    $("send").disabled = true;
    [messages, views] = [await transport.messages(), new Map()];
    $("send").disabled = false;
    render();
    listConversations().catch(showError);
    return transport.reconnectToStream();
  });

const submit = (options, onError) => read(() => transport.sendMessages({ messages, ...options }), onError);

/** The transport refuses to remove messages that this page has not shown. `edited` is a text that would be lost. */
function replace(options, edited) {
  submit(options, (error) => {
    if (error.code !== "conflict") return showError(error);
    restoreText(edited);
    load();
    showError(new Error("This conversation has changed in another tab, so nothing was removed. It is now up to date."));
  });
}

const actions = {
  redraw: render,
  edit(message, text) {
    const parts = [...message.parts.filter(({ type }) => type === "file"), { type: "text", text }];
    messages = [...messages.slice(0, messages.indexOf(message)), { ...message, parts }];
    replace({ messageId: message.id }, text);
  },
  regenerate(message) {
    messages = messages.slice(0, messages.indexOf(message));
    replace({ trigger: "regenerate-message" });
  },
  approve(part, approved) {
    Object.assign(part, { state: "approval-responded", approval: { ...part.approval, approved } });
    submit();
  },
  download: (read, name) => read().then((content) => save(content, name), showError),
  read: (part) => transport.file(part),
  /** The files that an answer's calls have written. */
  async filesOf({ metadata }) {
    const run = transport.client.run(metadata.run);
    const { files = [] } = await run.get();
    return files.flatMap(({ name, media_type: type, size, step }, index) =>
      step ? { name, type, size, index, read: () => run.file(index) } : [],
    );
  },
  /** A file as an answer has written it, or else as it is now. */
  async readPath(message, path) {
    const written = await actions.filesOf(message).catch(() => []);
    return written.findLast(({ name }) => name === path)?.read() ?? workspace.read(path);
  },
};

async function listConversations() {
  const listed = await backend("GET", "");
  // The list may lag behind a conversation that has just begun.
  const own = { id: conversation, title: messages[0]?.parts.find(({ type }) => type === "text")?.text };
  const all = [...(own.title ? [own] : []), ...listed.filter(({ id, title }) => title && id !== conversation)];
  const link = ({ id, title }) => element("a", { href: `#${id}`, ariaCurrent: String(id === conversation) }, title);
  $("conversations").replaceChildren(...all.map(link));
}

async function listFiles() {
  // A conversation has no session until a run has added to it.
  const orNone = (error) => (error.code === "not_found" ? [] : Promise.reject(error));
  const entries = messages.length > 0 ? await Array.fromAsync(workspace.list()).catch(orNone) : [];
  const files = entries.filter(({ type }) => type === "file");
  const download = (path) => actions.download(() => workspace.read(path), path);
  $("workspace").replaceChildren(...files.map(({ path }) => button(path, () => download(path), "file")));
}

let scrolled = 0;
$("log").onscroll = ({ target: { scrollTop, scrollHeight, clientHeight } }) => {
  isFollowing = scrollHeight - scrollTop - clientHeight < 40 || (isFollowing && scrollTop >= scrolled);
  scrolled = scrollTop;
};
// An image gets its height when it has loaded.
$("log").addEventListener("load", follow, { capture: true });
new ResizeObserver(follow).observe($("log"));
$("stop").onclick = () => transport.stop().catch(showError);

await load();
