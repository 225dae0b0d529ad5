// An actor's live state, and the repair of its keys.

import { api, listen } from "./api.js";
import { actionButton, labeled } from "./controls.js";
import { h, patch, throttled } from "./dom.js";
import { visible } from "./fields.js";
import * as format from "./format.js";
import { confirmed, loading, notice, problem, problemArea, toast } from "./widgets.js";

const KEYS_PER_PAGE = 100;
const INTERRUPTS = "A running turn is cut off, and starts again.";

/** Every number keeps its spelling, so that an edit changes nothing else in a value. */
export const exactly = (text) =>
  JSON.parse(text, (_, part, context) => (typeof part === "number" && context ? JSON.rawJSON(context.source) : part));

const json = (data) => JSON.stringify(data, null, 2);
const shown = (data) => h("pre.value", { tabindex: 0 }, format.text(json(data)));

/** `body` is JSON text. The node refuses it if the actor is no longer at `version`. */
const change = (path, version, body) => api(`/v1/state${path}`, {
  method: "PATCH", headers: { "If-Match": `"${version}"` }, body: new Blob([body], { type: "application/json" }),
});

/** Sets `key`, or a new key if that is undefined. `latest()` gives the newest `{version, state}`. */
function openEditor(path, key, latest) {
  let { version, state } = latest();
  const [problems, save] = [h("div.stack"), h("button.primary", "Save")];
  const name = h("input.mono", { required: true, value: key, readonly: key !== undefined, autocomplete: "off" });
  const editor = h("textarea.mono", { required: true, rows: 8, spellcheck: "false" }, key !== undefined && json(state[key]));
  editor.oninput = () => {
    try {
      JSON.parse(editor.value);
      editor.setCustomValidity("");
    } catch {
      editor.setCustomValidity("Enter valid JSON. Text needs double quotes.");
    }
  };

  async function onsubmit(event) {
    event.preventDefault();
    const target = key ?? name.value;
    save.disabled = true;
    try {
      if (key === undefined && Object.hasOwn(state, target)) {
        throw { message: `The key ${target} exists already`, hint: "Edit it instead." };
      }
      await change(path, version, `{"set":{${JSON.stringify(target)}:${editor.value}}}`);
      dialog.close();
      toast(`Set ${target}`);
    } catch (error) {
      if (error.status !== 412) return patch(problems, problem(error));
      // The next try replaces only a value that the user has seen.
      ({ version, state } = latest());
      patch(problems, notice("warn", "The actor has changed since you began", "Nothing was saved. Check your value, and save again."),
        Object.hasOwn(state, target) && h("section.part", h("h3", "Its value now"), shown(state[target])));
    } finally {
      save.disabled = false;
    }
  }

  const title = key === undefined ? "Add key" : "Edit key";
  const dialog = h("dialog.form", { "aria-label": title, onclose: () => dialog.remove() }, h("form.stack", { onsubmit }, h("h2", title),
    labeled("Key", name), labeled("Value as JSON", editor),
    h("p.muted.small", key !== undefined && "The stored value is lost for good. ", INTERRUPTS), problems,
    h("div.row.end", h("button", { type: "button", onclick: () => dialog.close() }, "Go back"), save)));
  document.body.appendChild(dialog).showModal();
  (key === undefined ? name : editor).focus();
}

/** The watch shows a value that is not JSON under the name `KEY_base64`, for which `isStored` is false. */
export function liveState(path, isStored, signal) {
  const content = h("section.card", { "aria-label": "State" }, loading());
  const [[problems, report], [editProblems, reportEdit]] = [problemArea(content), problemArea()];
  let [latest, keysMax] = [undefined, KEYS_PER_PAGE];

  async function remove(key, version) {
    if (!(await confirmed(`Delete the key ${key}?`, `Its value is lost for good. ${INTERRUPTS}`, "Delete"))) return null;
    await change(path, version, JSON.stringify({ delete: [key] }));
    return `Deleted ${key}`;
  }

  function showMore() {
    keysMax += KEYS_PER_PAGE;
    render();
  }

  function render() {
    const { version, state, unmigrated, storedBy } = latest;
    const keys = Object.keys(state);
    const edit = (key) => () => openEditor(path, key, () => latest);
    patch(content,
      h("header", h("h2", "State"),
        h("div.row", h("span.muted.small", `Version ${version}`), h("button.slight", { onclick: edit() }, "Add key"))),
      h("div", unmigrated && h("div.padded", notice("warn", "This state is not migrated yet",
        `It has the form of ${storedBy ? `version ${storedBy}` : "code without a version"}. The actor's next turn migrates it.`))),
      h("div", keys.slice(0, keysMax).map((key) => h("div.schema", { "data-key": key },
        h("div.row.apart", h("code", visible(key)), (!key.endsWith("_base64") || isStored(key)) && h("div.row",
          h("button.slight", { onclick: edit(key), "aria-label": `Edit ${key}` }, "Edit"),
          actionButton("button.slight.danger", "Delete", reportEdit, () => remove(key, version), { "aria-label": `Delete ${key}` }))),
        shown(state[key])))),
      keys.length === 0 && h("p.padded.muted", "Nothing is stored."),
      keys.length > keysMax && h("footer", h("button", { onclick: showMore }, `Show more of ${format.counted(keys.length, "key")}`)));
  }

  // A busy actor sends more versions than anyone can read.
  const renderSoon = throttled(render, 100);
  listen(`/v1/watch${path}`, signal, ({ event, id, data }) => {
    if (event !== "state") return;
    const { state, unmigrated, code_version: storedBy } = exactly(data);
    latest = { version: id, state, unmigrated, storedBy };
    renderSoon();
  }, report);
  return [problems, editProblems, content];
}
