// The YAML editor: a text area over a copy of its lines, which has their numbers and marks the problems.

import { h, patch } from "./dom.js";

export function yamlEditor(draft) {
  const lines = h("div.lines", { "aria-hidden": "true" });
  const area = h("textarea", {
    "aria-label": "YAML", spellcheck: "false", autocapitalize: "off", autocomplete: "off",
    oninput: () => draft.type(area.value), onkeydown: keepIndentation,
  });

  function keepIndentation(event) {
    if (event.key !== "Enter" || event.isComposing || area.readOnly) return;
    const line = area.value.slice(0, area.selectionStart).split("\n").at(-1);
    const indentation = " ".repeat(line.match(/^ *(- +)?/)[0].length + (/:( [|>][+-]?)?$/.test(line) ? 2 : 0));
    // Unlike a change of `value`, this can be undone.
    if (document.execCommand("insertText", false, `\n${indentation}`)) event.preventDefault();
  }

  function render(problems, isLocked) {
    if (area.value !== draft.text) area.value = draft.text;
    area.readOnly = isLocked;
    const texts = draft.text.split("\n");
    patch(lines, texts.map((text, index) => {
      const problem = problems.find(({ line }) => Math.min(line, texts.length) === index + 1);
      return h("div", { class: problem && `marked ${problem.tone}` }, `${text}\n`);
    }));
  }

  /** Puts the cursor there. The node counts columns in code points. */
  function goTo(line, column = 1) {
    const texts = area.value.split("\n");
    const offset = [...texts.slice(0, line - 1), [...texts[line - 1] ?? ""].slice(0, column - 1).join("")].join("\n").length;
    area.focus({ preventScroll: true });
    area.setSelectionRange(offset, offset);
    (lines.children[line - 1] ?? lines.lastChild)?.scrollIntoView({ block: "center" });
  }

  return { element: h("div.yaml", lines, area), render, goTo };
}
