// The state of one conversation. With the AI SDK, `useChat` does what `read` and `actions` do here.

import { applyChunk, MeshChatTransport } from "meshnode/chat";
import { button, element, messageView } from "./view.js";

const $ = (id) => document.getElementById(id);

async function backend(method, path) {
  const response = await fetch(`/api/conversations${path}`, { method });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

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

let messages = [];
let isBusy = false;

function render() {
  const [log, send, stop] = ["log", "send", "stop"].map($);
  const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 40;
  log.replaceChildren(...messages.map((each) => messageView(each, actions, isBusy, each === messages.at(-1))));
  log.ariaBusy = String(isBusy);
  if (isAtEnd) log.scrollTop = log.scrollHeight;
  [send.disabled, stop.hidden] = [isBusy, !isBusy];
}

/** The first error stays, because later ones are often its effects. */
function showError(error) {
  // A browser reports an origin that the node does not allow as a failed connection.
  const hint =
    error.code === "connection_failed" ? `. Does the node run, and allow the origin ${location.origin}?` : "";
  $("error").textContent ||= error.message + hint;
}

/** Shows a stream in the last message, or in a new one if the last is the user's. */
async function read(open) {
  [isBusy, $("error").textContent] = [true, ""];
  render();
  try {
    for await (const chunk of (await open()) ?? []) {
      if (chunk.type === "error") throw new Error(chunk.errorText);
      if (messages.at(-1)?.role !== "assistant") messages.push({ role: "assistant", parts: [] });
      applyChunk(messages.at(-1), chunk);
      render();
    }
  } catch (error) {
    showError(error);
  }
  isBusy = false;
  render();
  await Promise.all([listConversations(), listFiles()]).catch(showError);
}

const submit = (options) => read(() => transport.sendMessages({ messages, ...options }));

const actions = {
  edit(message, text) {
    const parts = [...message.parts.filter(({ type }) => type === "file"), { type: "text", text }];
    messages = [...messages.slice(0, messages.indexOf(message)), { ...message, parts }];
    submit({ messageId: message.id });
  },
  regenerate(message) {
    messages = messages.slice(0, messages.indexOf(message));
    submit({ trigger: "regenerate-message" });
  },
  approve(part, approved) {
    Object.assign(part, { state: "approval-responded", approval: { ...part.approval, approved } });
    submit();
  },
  download: (part) => transport.file(part).then((file) => save(file, file.name), showError),
};

function save(content, name) {
  const href = URL.createObjectURL(content);
  element("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
}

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
  const download = (path) => workspace.read(path).then((content) => save(content, path), showError);
  $("workspace").replaceChildren(...files.map(({ path }) => button(path, () => download(path), "file")));
}

$("stop").onclick = () => transport.stop().catch(showError);
$("form").onsubmit = (event) => {
  event.preventDefault();
  const { text, files } = event.target.elements;
  const parts = [...files.files].map((file) => {
    return { type: "file", filename: file.name, mediaType: file.type, url: URL.createObjectURL(file) };
  });
  messages.push({ id: crypto.randomUUID(), role: "user", parts: [...parts, { type: "text", text: text.value }] });
  event.target.reset();
  submit();
};

await read(async () => {
  messages = await transport.messages();
  listConversations().catch(showError);
  return transport.reconnectToStream();
});
