// The page of a customer, or of a member of staff. It calls the actors of desk.py, and listens to their events.

import { ActorStore, Client, MeshError } from "./meshnode.js";

const TYPING_MS = 3000;
// A message that is written offline waits this long for the network.
const PATIENT = { timeoutMs: 5 * 60_000 };

const $ = (id) => document.getElementById(id);
// Users' text only ever goes into `textContent` and `value`, so it cannot become HTML.
const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

function showError(error) {
  $("error").textContent = error.hint ? `${error.message}; ${error.hint}` : error.message;
}

/** Makes an event handler that shows the action's error. */
function handler(action) {
  return (event) => {
    event.preventDefault();
    $("error").textContent = "";
    action().catch(showError);
  };
}

async function signIn() {
  const response = await fetch("/api/token", { method: "POST", headers: { "Staff-Key": location.hash.slice(1) } });
  if (response.ok) return response.json();
  // The client gives up after a MeshError, and tries again after any other.
  const text = await response.text();
  throw response.status < 500 ? new MeshError("signed_out", text) : new Error(text);
}

/** Shows a store's value after each change. Returns a function that stops. */
function follow(store, show) {
  let hasError = false;
  return store.subscribe(() => {
    const { status, value, error } = store.getSnapshot();
    if (error) showError(error);
    else if (hasError) $("error").textContent = "";
    hasError = Boolean(error);
    if (status === "ready") show(value);
  });
}

/** Returns a function that closes the conversation. */
function openConversation(client, customer, role) {
  const chat = client.actor("/conversations/{customer}", customer);
  const closed = new AbortController();
  let earlier = [];
  let typedAt = 0;
  let typingTimer;

  function showTyping(who) {
    clearTimeout(typingTimer);
    $("typing").textContent = who ? `The ${who} is typing.` : "";
    if (who) typingTimer = setTimeout(showTyping, 2 * TYPING_MS);
  }

  const store = new ActorStore(client, chat, {
    load(options) {
      earlier = [];
      return chat.page({}, options);
    },
    reduce(page, { name, data }) {
      if (name === "typing" && data !== role) showTyping(data);
      if (name === "refund") return { ...page, refund: data };
      if (name !== "message") return page;
      showTyping();
      return { ...page, messages: [...page.messages, data] };
    },
  });

  function show({ messages, refund }, scroll = true) {
    const all = [...earlier, ...messages];
    $("log").replaceChildren(...all.map(({ by, text }) => element("p", { className: by, textContent: text })));
    $("conversation").hidden = false;
    $("log").scrollTop = scroll ? $("log").scrollHeight : 0;
    $("earlier").hidden = !(all[0]?.number > 1);
    $("earlier").onclick = handler(async () => {
      const shown = earlier;
      const page = await chat.page({ before: all[0].number });
      if (shown !== earlier || closed.signal.aborted) return;
      earlier = [...page.messages, ...earlier];
      show(store.getSnapshot().value, false);
    });
    // Hiding a button is only a courtesy. The actor checks the role.
    $("draft").hidden = role !== "staff";
    $("refund").hidden = role === "staff" || refund !== null;
    $("decision").hidden = role !== "staff" || refund === null;
    $("approve").textContent = `Approve $${refund?.amount}`;
    $("approve").onclick = handler(() => chat.decide({ number: refund.number, approve: true }));
    $("decline").onclick = handler(() => chat.decide({ number: refund.number, approve: false }));
  }

  $("text").oninput = () => {
    if (Date.now() - typedAt < TYPING_MS) return;
    typedAt = Date.now();
    chat.typing({}, { timeoutMs: TYPING_MS }).catch(() => {}); // It may be lost.
  };
  $("composer").onsubmit = handler(async () => {
    const text = $("text").value;
    $("text").value = "";
    await chat.post({ text }, PATIENT).catch((error) => {
      throw new Error(`"${text}" may not have arrived: ${error.message}`);
    });
  });
  $("refund").onsubmit = handler(() => chat.request_refund({ amount: $("amount").valueAsNumber }, PATIENT));
  $("draft").onclick = handler(async () => {
    const run = client.run(await chat.draft());
    let draft = "";
    for await (const chunk of run.stream({ onReset: () => (draft = "") })) {
      if (closed.signal.aborted) return; // The field now belongs to another conversation.
      draft += chunk;
      $("text").value = draft;
    }
  });

  const unsubscribe = follow(store, show);
  return () => {
    unsubscribe();
    closed.abort();
    showTyping();
    $("text").value = "";
    $("conversation").hidden = true;
  };
}

function openInbox(client) {
  const inbox = client.actor("/inboxes/{team}", "support");
  const store = new ActorStore(client, inbox, {
    load: (options) => inbox.customers({}, options),
    reduce(customers, { name, data }) {
      if (name === "answered") return customers.filter((customer) => customer !== data);
      return customers.includes(data) ? customers : [...customers, data];
    },
  });
  let close;
  function button(customer) {
    const label = `Customer ${customer.slice(0, 6)}`;
    const onclick = () => {
      close?.();
      $("title").textContent = label;
      close = openConversation(client, customer, "staff");
    };
    return element("button", { textContent: label, onclick });
  }
  follow(store, (customers) => {
    $("inbox").replaceChildren(...(customers.length > 0 ? customers.map(button) : ["Nobody is waiting."]));
  });
}

async function main() {
  const { url, role, name } = await signIn();
  const client = new Client({ url, token: async () => (await signIn()).token });
  if (role === "staff") openInbox(client);
  else openConversation(client, name, role);
}

addEventListener("hashchange", () => location.reload());
main().catch(showError);
