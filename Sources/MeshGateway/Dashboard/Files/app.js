// Sign-in, navigation and routing. A page is a function of `{name, rest, query, caller, signal}` that returns its elements.
// Its address is `#/SECTION/NAME/REST...?QUERY`, and `signal` aborts when the user leaves it.

import { agentPage, agentsPage } from "./agents.js";
import { absent, api, credentials, poll, url } from "./api.js";
import { builderPage } from "./builder.js";
import { costPage } from "./cost.js";
import { deadLettersPage } from "./deadletters.js";
import { documentsPage } from "./documents.js";
import { h, patch } from "./dom.js";
import { evaluatePage } from "./evaluate.js";
import { inboxPage, openQuestions } from "./inbox.js";
import { meshPage } from "./mesh.js";
import { runPage } from "./run.js";
import { runsPage } from "./runs.js";
import { schedulesPage } from "./schedules.js";
import { sessionsPage } from "./sessions.js";
import { empty, icon, problem } from "./widgets.js";
import { workersPage } from "./workers.js";

// `item` is the page of an address with a name. A phone shows the sections that are not `pinned` under "More".
const SECTIONS = [
  { path: "mesh", title: "Mesh", list: meshPage, roles: ["observer", "admin"], isMeshWide: true, pinned: true },
  { path: "agents", title: "Agents", list: agentsPage, item: agentPage, pinned: true },
  { path: "runs", title: "Runs", list: runsPage, item: runPage, pinned: true },
  { path: "inbox", title: "Inbox", list: inboxPage, pinned: true },
  { path: "sessions", title: "Sessions", list: sessionsPage, item: sessionsPage },
  { path: "builder", title: "Builder", list: builderPage, item: builderPage, startsGroup: true },
  { path: "evaluate", title: "Evaluate", list: evaluatePage, item: evaluatePage },
  { path: "documents", title: "Documents", list: documentsPage, item: documentsPage, roles: ["admin"] },
  { path: "workers", title: "Workers", list: workersPage, item: workersPage, roles: ["observer", "admin"], startsGroup: true },
  { path: "schedules", title: "Schedules", list: schedulesPage, item: schedulesPage, roles: ["admin"] },
  { path: "cost", title: "Cost", list: costPage },
  { path: "deadletters", title: "Dead letters", list: deadLettersPage, roles: ["admin"], isMeshWide: true },
];

let session, page, main, home, caller;
const brand = () => h("div.brand", h("img", { src: "/ui/icon.svg", alt: "" }), "meshnode");

/** Takes the token from a link of `meshnode dev`, and removes it from the address and the tab's history. */
function takeToken() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token");
  if (token == null) return false;
  history.replaceState(null, "", `${location.pathname}#/`);
  credentials.token = /^[!-~]+$/.test(token) ? token : null;
  return true;
}

function endSession() {
  session?.abort();
  page?.abort();
  main = null;
}

function showSignIn(error) {
  endSession();
  const input = h("input", { type: "password", required: true, pattern: "\\s*[!-~]+\\s*", autocomplete: "off" });
  const onsubmit = (event) => {
    event.preventDefault();
    credentials.token = input.value.trim();
    start();
  };
  document.title = "Sign in · meshnode";
  document.body.replaceChildren(h("main.sign-in", h("form.card.stack.padded", { onsubmit },
    brand(), h("h1", "Sign in"), problem(error),
    h("label.field", h("span", "Token or API key"), input),
    h("button.primary", "Sign in"),
    h("p.muted", "Use an API key, or the file ", h("code", "admin.token"), " in this node's data directory. ",
      h("code", "meshnode dev"), " prints a link that signs you in."))));
  input.focus();
}

function signOut(error) {
  sessionStorage.clear();
  showSignIn(error);
}

function switchTheme() {
  const current = document.documentElement.dataset.theme;
  const isDark = current ? current === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  localStorage.theme = document.documentElement.dataset.theme = isDark ? "light" : "dark";
}

function navigation(sections, count, signal) {
  const more = h("button.more", { "aria-expanded": "false" }, icon("more"), h("span", "More"));
  addEventListener("click", ({ target }) => {
    more.ariaExpanded = String(more.contains(target) && more.ariaExpanded === "false");
  }, { signal });
  addEventListener("keydown", ({ key }) => { if (key === "Escape") more.ariaExpanded = "false"; }, { signal });
  const link = ({ path, title, startsGroup }) =>
    h("a", { href: `#/${path}`, class: startsGroup && "starts-group" }, icon(path), h("span", title), path === "inbox" && count);
  const others = sections.filter(({ pinned }) => !pinned);
  return h("nav", { "aria-label": "Pages" }, sections.filter(({ pinned }) => pinned).map(link),
    others.length > 0 && [more, h("div.others", others.map(link))]);
}

async function start() {
  endSession();
  if (!credentials.token) return showSignIn();
  const { signal } = (session = new AbortController());
  // Any failure but a refusal is left to the page, which retries.
  const identity = await api("/v1/whoami", { signal }).catch(() => null);
  if (signal.aborted) return;
  caller = identity;
  const offered = SECTIONS.filter(({ path, roles, isMeshWide }) => caller?.role === "approver" ? path === "inbox"
    : !roles || !caller || (roles.includes(caller.role) && !(isMeshWide && caller.namespace)));
  home = offered[0].path;
  const count = h("span.count");
  main = h("main", { tabindex: -1 });
  document.body.replaceChildren(
    h("button.skip", { onclick: () => main.focus() }, "Skip to content"),
    h("aside", brand(),
      navigation(offered, count, signal),
      h("footer",
        h("div.caller", h("strong", caller?.id ?? "Signed in"), h("span.muted", caller?.role)),
        h("button.plain", { onclick: switchTheme, title: "Switch theme", "aria-label": "Switch theme" }, icon("theme")),
        h("button.plain", { onclick: () => signOut(), title: "Sign out", "aria-label": "Sign out" }, icon("leave")))),
    main, h("div.toasts", { role: "status" }));
  const recount = poll(signal, 10_000, () => openQuestions(signal).catch(absent));
  addEventListener("answered", recount, { signal });
  addEventListener("questions", ({ detail }) => patch(count, detail), { signal });
  route();
}

function decoded(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

function route() {
  if (!main) return;
  page?.abort();
  page = new AbortController();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  const [path, search] = location.hash.slice(2).split(/\?(.*)/);
  const [first, name, ...rest] = path.split("/").map(decoded);
  const section = SECTIONS.find((each) => each.path === (first || home));
  const show = name ? section?.item : section?.list;
  for (const link of document.querySelectorAll("nav a")) {
    link.ariaCurrent = link.hash === url`#/${section?.path}` ? "page" : null;
  }
  document.title = [name, section?.title, "meshnode"].filter(Boolean).join(" · ");
  main.replaceChildren(h("div.page.stack", show?.({ name, rest, query: new URLSearchParams(search), caller, signal: page.signal })
    ?? empty("search", "There is no such page", "Choose a page from the navigation.")));
  scrollTo(0, 0);
}

addEventListener("refused", ({ detail }) => signOut(detail));
addEventListener("hashchange", () => {
  if (takeToken()) return start();
  route();
  main?.focus({ preventScroll: true });
});
if (localStorage.theme) document.documentElement.dataset.theme = localStorage.theme;
takeToken();
start();
