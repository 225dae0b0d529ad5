// What a draft changes, and the dialog that shows it before it is applied.

import { api, url } from "./api.js";
import { sideBySide } from "./diff.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { notice } from "./widgets.js";

export function difference([leftTitle, left], [rightTitle, right]) {
  const trimmed = (text) => text.replace(/\n$/, "");
  return h("div.difference", h("div.pair.titles", h("span.bad", leftTitle), h("span.good", rightTitle)),
    sideBySide(trimmed(left), trimmed(right)));
}

/** The applied definition as the base of a draft. Null if there is none. */
export async function applied(name, signal) {
  try {
    return { name, ...await api(url`/v1/drafts/${name}`, { signal }) };
  } catch (error) {
    if (error.status === 404) return null;
    throw error;
  }
}

/** What has happened to the name since the draft began, as a title. `version` is the one that is applied now. */
export function conflict(base, name, version) {
  if (name !== base.name) return version == null ? null : `${name} already exists`;
  if (version === base.version) return null;
  return version == null ? `${name} was deleted after you began this draft`
    : `${name} was changed after you began this draft (version ${base.version}, now ${version})`;
}

/** Resolves to true if the user wants the report's text to replace `current`, which is null for a new name. */
export function reviewed(base, current, { name, definition, warnings }) {
  const clash = conflict(base, name, current?.version);
  const dialog = h("dialog.stack.review", { "aria-label": `Apply ${name}` },
    h("h2", `Apply ${name}?`),
    clash ? notice("warn", clash, current ? "Applying removes what is marked in red, including the changes of others." : "Applying creates it again.")
      : h("p.muted", current ? "New runs use the draft. Open runs keep their definition."
        : `This creates ${name}.${base.name ? ` ${base.name} stays as it is.` : ""}`),
    difference([current ? `Applied, version ${current.version}` : "Nothing is applied", current?.definition ?? ""], ["Draft", definition]),
    warnings.map(({ message }) => h("p.remark.warn", format.sentence(message))),
    h("div.row.end", h("button", { onclick: () => dialog.close(), autofocus: true }, "Go back"),
      h(clash && current ? "button.danger" : "button.primary", { onclick: () => dialog.close("yes") },
        clash && current ? "Overwrite" : "Apply now")));
  document.body.appendChild(dialog).showModal();
  return new Promise((resolve) => {
    dialog.onclose = () => {
      dialog.remove();
      resolve(dialog.returnValue === "yes");
    };
  });
}
