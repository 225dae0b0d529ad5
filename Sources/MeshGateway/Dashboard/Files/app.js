// Sign-in, navigation and routing. A page is a function of `{name, rest, query, caller, signal}` that returns its elements.
// Its address is `#/SECTION/NAME/REST...?QUERY`, and `signal` aborts when the user leaves it.

import { actorsPage } from "./actors.js";
import { agentPage, agentsPage } from "./agents.js";
import { absent, api, credentials, poll, url } from "./api.js";
import { builderPage } from "./builder.js";
import { costPage } from "./cost.js";
import { deadLettersPage } from "./deadletters.js";
import { documentsPage } from "./documents.js";
import { h, patch } from "./dom.js";
import { evaluatePage } from "./evaluate.js";
import { sentence } from "./format.js";
import { inboxPage, openQuestions } from "./inbox.js";
import * as login from "./login.js";
import { meshPage } from "./mesh.js";
import { runPage } from "./run.js";
import { runsPage } from "./runs.js";
import { schedulesPage } from "./schedules.js";
import { sessionsPage } from "./sessions.js";
import { empty, icon, loading, notice, problem } from "./widgets.js";
import { workersPage } from "./workers.js";

// `item` is the page of an address with a name. A phone shows the sections that are not `pinned` under "More".
const SECTIONS = [
  { path: "mesh", title: "Mesh", list: meshPage, roles: ["observer", "admin"], isMeshWide: true, pinned: true },
  { path: "agents", title: "Agents", list: agentsPage, item: agentPage, pinned: true },
  { path: "runs", title: "Runs", list: runsPage, item: runPage, pinned: true },
  { path: "inbox", title: "Inbox", list: inboxPage, pinned: true },
  { path: "sessions", title: "Sessions", list: sessionsPage, item: sessionsPage },
  { path: "actors", title: "Actors", list: actorsPage, item: actorsPage, roles: ["observer", "admin"] },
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

/** Shows the ways to sign in below `message`. Returns a function that replaces the message. */
function showSignIn(message, offersSwitch) {
  endSession();
  session = new AbortController();
  const [messages, company, submit] = [h("div.stack", message), h("div.stack"), h("button.primary", "Sign in")];
  const report = (next) => patch(messages, next);
  const input = h("input", { type: "password", required: true, pattern: "\\s*[!-~]+\\s*", autocomplete: "off" });
  const onsubmit = (event) => {
    event.preventDefault();
    credentials.token = input.value.trim();
    start();
  };
  const leave = (switchesAccount) => login.begin(switchesAccount).catch((error) => report(failure(error)));
  document.title = "Sign in · meshnode";
  document.body.replaceChildren(h("main.sign-in", h("form.card.stack.padded", { onsubmit },
    brand(), h("h1", "Sign in"), messages, company,
    h("label.field", h("span", "Token or API key"), input),
    submit,
    h("p.muted", "Use an API key, or the file ", h("code", "admin.token"), " in this node's data directory. ",
      h("code", "meshnode dev"), " prints a link that signs you in."))));
  input.focus();
  const { signal } = session;
  const asking = new AbortController();
  poll(AbortSignal.any([signal, asking.signal]), 2000, async () => {
    const issuer = await login.issuer(signal);
    asking.abort();
    if (!issuer) return;
    patch(company,
      h("button.primary", { type: "button", title: issuer, onclick: () => leave(false) }, "Sign in with your company account"),
      offersSwitch && h("button", { type: "button", onclick: () => leave(true) }, "Use another account"),
      h("p.or.muted", "or"));
    submit.classList.remove("primary");
    if (!input.value) company.firstChild.focus();
  });
  return report;
}

const explained = ({ message, hint }) => [message, hint].filter(Boolean).map(sentence).join(". ");

const failure = (error) => (error.status === 403 ? notice("warn", "Ask an administrator for access", explained(error)) : problem(error));

function refused(error) {
  const hadLogin = Boolean(credentials.login);
  sessionStorage.clear();
  showSignIn(hadLogin ? notice("warn", "Your session has ended", explained({ message: error.message, hint: "sign in again." })) : problem(error));
}

async function signOut() {
  const ended = credentials.login;
  sessionStorage.clear();
  const report = showSignIn();
  try {
    if (ended) await login.end(ended);
  } catch (error) {
    report(notice("warn", "You are signed out here, but not at the identity provider", explained(error)));
  }
}

async function returnFromProvider() {
  document.body.replaceChildren(h("main.sign-in", loading()));
  try {
    await login.finish();
  } catch (error) {
    if (!credentials.token) return showSignIn(failure(error), error.status === 403);
  }
  start();
}

/** Null after a failure, which is left to the page. A person who must choose a namespace begins in the first. */
async function identify(signal) {
  try {
    return await api("/v1/whoami", { signal });
  } catch (error) {
    const first = credentials.login?.namespaces?.[0];
    if (error.status !== 403 || !first || credentials.namespace || signal.aborted) return null;
    credentials.namespace = first;
    return identify(signal);
  }
}

function namespaceChoice() {
  const names = credentials.login?.namespaces;
  const onchange = ({ target }) => {
    credentials.namespace = target.value;
    // What the address names belongs to the other namespace.
    history.replaceState(null, "", location.hash.match(/^#\/\w*/)?.[0] ?? "#/");
    start();
  };
  return names && caller?.namespace && h("label.field.namespace", h("span", "Namespace"),
    h("select", { onchange }, names.map((name) => h("option", { selected: name === caller.namespace }, name))));
}

/** A renewed token can have another role or namespace. */
async function checkIdentity() {
  const { signal } = session;
  const identity = await identify(signal);
  const rights = (each) => JSON.stringify([each?.id, each?.role, each?.namespace, each?.namespaces,
    each?.added_roles?.map(({ role, namespace }) => [role, namespace])]);
  if (identity && !signal.aborted && rights(identity) !== rights(caller)) start();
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
  session = new AbortController();
  const { signal } = session;
  const identity = await identify(signal);
  if (signal.aborted) return;
  caller = identity;
  const offered = SECTIONS.filter(({ path, roles, isMeshWide }) => caller?.role === "approver" ? path === "inbox"
    : !roles || !caller || [caller, ...caller.added_roles ?? []].some(({ role, namespace }) => roles.includes(role) && !(isMeshWide && namespace)));
  home = offered[0].path;
  const count = h("span.count");
  main = h("main", { tabindex: -1 });
  document.body.replaceChildren(
    h("button.skip", { onclick: () => main.focus() }, "Skip to content"),
    h("aside", brand(), namespaceChoice(),
      navigation(offered, count, signal),
      h("footer",
        h("div.caller", { title: caller?.id }, h("strong", credentials.login?.name ?? caller?.id ?? "Signed in"),
          h("span.muted", caller?.role, caller?.namespace && ` in ${caller.namespace}`)),
        h("button.plain", { onclick: switchTheme, title: "Switch theme", "aria-label": "Switch theme" }, icon("theme")),
        h("button.plain", { onclick: signOut, title: "Sign out", "aria-label": "Sign out" }, icon("leave")))),
    main, h("div.toasts", { role: "status" }));
  const recount = poll(signal, 10_000, () => openQuestions(signal).catch(absent));
  addEventListener("renewed", checkIdentity, { signal });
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

addEventListener("refused", ({ detail }) => refused(detail));
addEventListener("hashchange", () => {
  if (takeToken()) return start();
  route();
  main?.focus({ preventScroll: true });
});
if (localStorage.theme) document.documentElement.dataset.theme = localStorage.theme;
if (login.hasReturned()) {
  returnFromProvider();
} else {
  takeToken();
  start();
}
