// A form for each method of an actor.

import { api, randomID, withQuery } from "./api.js";
import { h, keyed, patch } from "./dom.js";
import { field, simplified } from "./form.js";
import { card, notice, problem, tag, value } from "./widgets.js";

/** Shorter than the timeout of `api`, so that the node's own error arrives first. */
const DEADLINE_MS = 30_000;

const section = (title, data) => h("section.part", h("h3", title), value(data));

/** A refusal has the status 422, and a fault 502. The handler's own text is shown as it is. */
function failure(error) {
  if (error.status !== 422 && error.status !== 502) return problem(error);
  const isRefusal = error.status === 422;
  return [
    notice(isRefusal ? "warn" : "bad", [isRefusal ? "Refused: " : "Failed: ", h("code", error.code)],
      h("span.prose", [error.message, error.hint].filter(Boolean).join("\n"))),
    Object.keys(error.details ?? {}).length > 0 && section("Details", error.details),
  ];
}

function methodForm(path, { name, description, readonly, input_schema: schema = {} }, didCall) {
  const input = Object.keys(simplified(schema).properties ?? {}).length > 0 && field(schema, "Arguments");
  const [outcome, button] = [h("div.stack", { role: "status" }), h("button.primary", `Call ${name}`)];
  // A call whose outcome is unknown keeps its key, so that calling again does not have the effect twice.
  let unsettled;

  async function onsubmit(event) {
    event.preventDefault();
    const body = input ? input.read() : {};
    const text = JSON.stringify(body);
    const key = unsettled?.text === text ? unsettled.key : randomID();
    unsettled = null;
    button.disabled = true;
    patch(outcome);
    try {
      const headers = { "Idempotency-Key": key, "Meshnode-Deadline-Ms": DEADLINE_MS };
      const reply = await api(withQuery(`/v1/call${path}`, { method: name }), { body, headers });
      patch(outcome, section("Reply", reply));
    } catch (error) {
      if (error.isTransient && error.status !== 502) unsettled = { text, key };
      patch(outcome, failure(error));
    } finally {
      button.disabled = false;
      didCall();
    }
  }

  return h("details.method",
    h("summary", h("strong.mono", name), h("span.muted", description?.split("\n")[0]), readonly && tag("Read-only")),
    h("form.details.stack", { onsubmit, "aria-label": name },
      description?.includes("\n") && h("p.prose.muted", description), input?.element, h("div.row", button), outcome));
}

/** `{element, show}`. A form keeps what was typed for as long as its method stays the same. */
export function methodForms(path, didCall) {
  const list = h("div");
  const element = card("Methods", list);
  element.hidden = true;
  function show(methods) {
    element.hidden = methods.length === 0;
    keyed(list, methods, (method) => JSON.stringify(method), (method) => methodForm(path, method, didCall));
  }
  return { element, show };
}
