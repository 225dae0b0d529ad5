// Messages that the mesh gave up on: list, read, replay and delete.

import { actorLink } from "./actor-path.js";
import { api, poll, url } from "./api.js";
import { h, patch } from "./dom.js";
import * as format from "./format.js";
import { confirmed, empty, facts, heading, incomplete, loading, problemArea, time, toast, value } from "./widgets.js";

export function deadLettersPage({ query, signal }) {
  const [prefix, after] = [query.get("prefix") ?? "", query.get("after")];
  const list = h("div.stack", loading());
  const [problems, report] = problemArea(list);
  const [actionProblems, reportAction] = problemArea();
  const bodies = new Map();
  let page;

  async function act(action, letter) {
    if (action === "purge" && !await confirmed("Delete this dead letter?", `The message to ${letter.path} is lost for good.`, "Delete")) return;
    try {
      const { done, absent, refused } = await api(`/v1/deadletters/${action}`, { body: { ids: [letter.id] } });
      if (refused?.[letter.id]) throw { message: `${letter.id} was not replayed`, hint: refused[letter.id] };
      toast(done.length ? `${action === "purge" ? "Deleted" : "Replayed"} ${letter.id}`
        : absent.length ? `${letter.id} was already gone` : `The partition of ${letter.id} did not answer. Try again.`);
      reportAction(null);
      refresh();
    } catch (error) {
      reportAction(error);
    }
  }

  async function loadBody({ id }) {
    if (bodies.has(id)) return;
    try {
      const letter = await api(url`/v1/deadletters/${id}`, { signal });
      bodies.set(id, letter.body ?? `Base64: ${letter.body_base64}`);
      render();
    } catch (error) {
      reportAction(error);
    }
  }

  const item = (letter) => h("details.letter", { "data-key": letter.id },
    h("summary", { onclick: () => loadBody(letter) },
      h("strong.mono.clip", letter.path), h("span.muted.clip", letter.reason), h("span.number.muted", time(letter.at))),
    h("div.details.stack",
      facts([
        ["Actor", actorLink(letter.path, !letter.path.startsWith("/meshnode/"))], ["Kind", letter.kind], ["Method", letter.method && h("code", letter.method)],
        ["Reason", h("span.prose", letter.reason)], ["Failed turns", String(letter.failures)], ["Sender", letter.sender],
        ["Id", h("code", letter.id)], ["Message id", h("code", letter.message_id)],
        ["Size", format.bytes(letter.bytes)],
        ["Body", h("pre.value", format.text(bodies.get(letter.id) ?? "Loading…"))],
      ]),
      letter.replayable === false && h("p.muted", "It cannot be replayed, since its sender has been told that it failed."),
      h("div.row", letter.replayable !== false && h("button.primary", { onclick: () => act("replay", letter) }, "Replay"),
        h("button.danger", { onclick: () => act("purge", letter) }, "Delete"))));

  function render() {
    patch(list,
      incomplete(page),
      h("div.card", page.dead_letters.length ? page.dead_letters.map(item)
        : empty("deadletters", prefix ? "No dead letters under this path" : "No dead letters",
          "A message appears here when its actor has failed on it too often. You can then replay or delete it."),
      (after || page.next) && h("footer.row.end",
        after && h("a.button", { href: url`#/deadletters?prefix=${prefix}` }, "First page"),
        page.next && h("a.button", { href: url`#/deadletters?prefix=${prefix}&after=${page.next}` }, "Next"))));
  }

  const refresh = poll(signal, 5000, async () => {
    page = await api(url`/v1/deadletters?limit=50&prefix=${prefix}` + (after ? url`&after=${after}` : ""), { signal });
    render();
  }, report);
  const search = h("input", { type: "search", value: prefix, placeholder: "Path prefix, such as /orders/", "aria-label": "Path prefix" });
  const onsubmit = (event) => {
    event.preventDefault();
    location.hash = url`#/deadletters?prefix=${search.value}`;
  };
  return [heading("Dead letters", "Messages that actors could not process.", h("form", { role: "search", onsubmit }, search)),
    problems, actionProblems, list];
}
