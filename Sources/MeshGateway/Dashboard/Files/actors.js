// The types of actors, and the paths of one type.

import { actorPage } from "./actor.js";
import { actorAddress, filled, placeholders, prefixOf } from "./actor-path.js";
import { api, poll, remember, url, withQuery } from "./api.js";
import { breadcrumb, filters, isAdmin, labeled, liveArea, select, textField } from "./controls.js";
import { h, patch } from "./dom.js";
import * as format from "./format.js";
import { badge, empty, heading, incomplete, loading, problemArea, stats, table, tag } from "./widgets.js";

const PAGE_SIZE = 50;
const SHOWN = [["", "All"], ["true", "Only stuck ones"]];

const workers = ({ handler, workers: count }) => (handler === "exec" ? tag("exec")
  : h("span.badge", { class: count ? "good" : "warn" }, count ? format.counted(count, "worker") : "No workers"));

const typeColumns = (caller) => [
  ["Type", (type) => h(isAdmin(caller) ? "a.cover" : "div", { href: isAdmin(caller) && url`#/actors/${type.name}` },
    h("strong.clip", type.name), h("span.clip.mono.muted", type.path))],
  ["Methods", (type) => type.methods?.map(({ name, readonly }) => (readonly ? `${name} (read-only)` : name)).join(", "), "wide fill"],
  ["Version", (type) => [format.clip(type.pinned ?? type.version ?? "–", 16), type.pinned && [" ", tag("Pinned")]], "wide nowrap"],
  ["Served by", workers],
  ["Dead letters", (type) => format.number(type.dead_letters), "wide number"],
  ["Waiting", (type) => format.number(type.waiting), "number"],
];

const PATH_COLUMNS = [
  ["Path", ({ path }) => h("a.mono.breaks", { href: actorAddress(path) }, path)],
  ["Status", (actor) => badge(actor.stuck ? "stuck" : actor.state)],
  ["Problem", (actor) => actor.stuck ?? actor.last_error, "wide fill"],
  ["Worker", (actor) => format.clip(actor.worker ?? "–", 24), "wide nowrap"],
  ["Waiting", (actor) => format.number(actor.depth), "number"],
];

function typesPage({ caller, signal }) {
  const area = liveArea(signal, 4000);
  area.show(async (current) => {
    const view = await api("/v1/actor-types", { signal: current });
    return [incomplete(view), h("div.card", view.types.length ? table(typeColumns(caller), view.types, (type) => type.name)
      : empty("actors", "No actors yet", "Start a worker that defines an actor, or apply a definition.", "meshnode worker actors.py"))];
  });
  return [heading("Actors", "Each actor has a path, a state and a mailbox."), area.element];
}

/** An actor exists once it gets a message, so one that no list has can be opened too. */
function opener({ path }) {
  function onsubmit(event) {
    event.preventDefault();
    location.hash = actorAddress(filled(path, new FormData(event.target)));
  }
  return h("form.row.opener", { onsubmit },
    placeholders(path).map((name) => h("input", { name, required: true, placeholder: name, "aria-label": name, autocomplete: "off" })),
    h("button", "Open actor"));
}

/** The actors that are active or have stored data. A prefix without a slash continues that of the type. */
function pathList(type, query, signal) {
  const area = liveArea(signal, 3000);
  const start = prefixOf(type.path);

  function show({ prefix, stuck }, after) {
    const turn = (cursor) => () => {
      remember({ prefix, stuck, after: cursor });
      show({ prefix, stuck }, cursor);
    };
    const parameters = { prefix: prefix.startsWith("/") ? prefix : start + prefix, stuck, after, limit: PAGE_SIZE };
    area.show(async (current) => {
      const view = await api(withQuery("/v1/actor-list", parameters), { signal: current });
      // The paths of several types can begin alike.
      const actors = view.actors.filter(({ definition }) => definition === type.name);
      const none = view.next || after ? empty("search", "This page has none", "Try another page.")
        : prefix || stuck ? empty("search", stuck ? "None is stuck" : "No actors match", "Change or clear the filters.")
          : empty("actors", "No actors of this type yet", "An actor appears here while it is active or has stored data.");
      return [incomplete(view), h("div.card", actors.length ? table(PATH_COLUMNS, actors, ({ path }) => path) : none,
        (after || view.next) && h("footer.row.end",
          after && h("button", { onclick: turn(null), "data-key": "first" }, "First page"),
          view.next && h("button", { onclick: turn(view.next), "data-key": "next" }, "Next")))];
    });
  }

  const form = filters([
    textField("Path prefix", "prefix", query.get("prefix"), { type: "search", placeholder: start }),
    labeled("Show", select("stuck", SHOWN, query.get("stuck"))),
  ], (values, isChange) => show(values, isChange ? null : query.get("after")));
  form.classList.add("roomy");
  return h("div.stack", form, area.element);
}

function typePage({ name, query, caller, signal }) {
  const [top, figures, list] = [h("div.stack", loading()), h("div.stack"), h("div.stack")];
  const [problems, report] = problemArea(top);
  poll(signal, 4000, async () => {
    const type = (await api("/v1/actor-types", { signal })).types.find((each) => each.name === name);
    if (!type) throw { message: `There is no actor type ${name}`, hint: "Choose one from the list of actors." };
    if (list.dataset.key !== type.path) {
      list.dataset.key = type.path;
      top.replaceChildren(heading([name, h("code.muted", type.path)], type.description, opener(type)));
      list.replaceChildren(pathList(type, query, signal));
    }
    const letters = format.number(type.dead_letters);
    patch(figures, stats([
      ["Workers", type.handler === "exec" ? "–" : format.number(type.workers), type.handler === "exec" && "Nodes start its program"],
      ["Version", type.pinned ?? type.version ?? "–",
        type.pinned ? "Pinned" : type.versions?.length > 1 && `Attached: ${type.versions.join(", ")}`],
      ["Waiting messages", format.number(type.waiting)],
      ["Dead letters", type.dead_letters > 0 && !caller?.namespace
        ? h("a", { href: url`#/deadletters?prefix=${prefixOf(type.path)}` }, letters) : letters],
    ]));
  }, report);
  return [breadcrumb("Actors", "#/actors", name), problems, top, figures, list];
}

/** A path begins with a slash, and the name of a type does not. */
export const actorsPage = (page) => (!page.name ? typesPage : page.name.startsWith("/") ? actorPage : typePage)(page);
