// The builder: edits an agent or a flow as a form or as YAML, tries it, and applies or downloads it.

import { api, poll, send, url, withQuery } from "./api.js";
import { applied, conflict, difference, reviewed } from "./builder-diff.js";
import { Draft, savedDrafts } from "./builder-draft.js";
import { yamlEditor } from "./builder-editor.js";
import { draftForm } from "./builder-form.js";
import { isTemplate, loadTemplate, templateList, templateTitle } from "./builder-templates.js";
import { chat } from "./chat.js";
import { h, patch } from "./dom.js";
import { download } from "./download.js";
import * as format from "./format.js";
import { drawGraphDownward } from "./graph.js";
import { card, confirmed, empty, heading, loading, notice, problem, problemArea, table, tabs, toast } from "./widgets.js";

const address = (id) => (id.startsWith("+") ? url`#/builder?new=${id.slice(1)}` : url`#/builder/${id}`);
const title = (id) => (id.startsWith("+") ? templateTitle(id.slice(1)) : id);
const sentences = ({ message, hint }) => [message, hint].filter(Boolean).map(format.sentence).join(". ");

export function builderPage({ name, query, caller, signal }) {
  if (caller && caller.role !== "admin") {
    return [heading("Builder", name), h("div.card", empty("lock", "Your key may not apply definitions",
      `It has the role ${caller.role}. Reading, trying and applying a draft need the role admin, in the mesh or in a namespace.`))];
  }
  const kind = query.get("new");
  if (!name && !isTemplate(kind)) return startPage(caller, signal);
  const content = h("div.stack", loading());
  const [problems, report] = problemArea(content);
  const opened = new AbortController();
  poll(AbortSignal.any([signal, opened.signal]), 2000, async () => {
    const template = name ? null : await loadTemplate(kind, signal);
    const base = template ? { definition: template.definition } : await applied(name, signal);
    report(null);
    opened.abort();
    const [top, ...rest] = [openedPage(name ?? `+${kind}`, base, query.get("run"), caller, signal)].flat();
    content.replaceChildren(...[top, template?.advice, ...rest].filter(Boolean));
  }, report);
  return [h("p.small", h("a", { href: "#/builder" }, "Builder"), h("span.muted", ` / ${name ?? title(`+${kind}`)}`)), problems, content];
}

function startPage(caller, signal) {
  const list = h("div.stack", loading());
  const [problems, report] = problemArea(list);
  poll(signal, 5000, async () => {
    const { agents } = await api("/v1/agents", { signal });
    const drafts = savedDrafts(caller);
    const own = agents.filter((agent) => agent.kind !== "Function" && (!caller?.namespace || agent.namespace === caller.namespace));
    const rows = [...new Set([...drafts, ...own.map((agent) => agent.name)])]
      .map((id) => ({ id, ...own.find((agent) => agent.name === id) }));
    patch(list, rows.length ? card("Agents and flows", table([
      ["Name", ({ id }) => h("a.cover.clip", { href: address(id) }, h("strong", title(id)))],
      ["Kind", ({ kind }) => kind],
      ["Description", ({ description }) => h("span.muted", description), "fill wide"],
      ["Draft", ({ id }) => drafts.includes(id) && h("span.badge.warn", "Unsaved")],
    ], rows, ({ id }) => id)) : h("div.card", empty("builder", "Nothing to edit yet", "Begin with a new agent, a new flow or a template.")));
  }, report);
  return [heading("Builder", "Edit an agent or a flow, and try it before you apply it.",
    h("a.button", { href: address("+Agent") }, "New agent"), h("a.button", { href: address("+Flow") }, "New flow")),
    problems, list, templateList()];
}

function openedPage(id, base, run, caller, signal) {
  if (base?.read_only?.reason === "worker") {
    return [heading(id, "A worker's function"), h("div.card", empty("workers", "This agent cannot be edited here", `${sentences(base.read_only)}.`))];
  }
  if (base || savedDrafts(caller).includes(id)) return editorPage(id, base ?? { name: id, definition: "" }, run, caller, signal);
  return h("div.card", empty("search", `There is no agent ${id} that you may edit`, "It was deleted, or belongs to another namespace."));
}

function editorPage(id, base, run, caller, signal) {
  const draft = new Draft(caller, id, base, signal, render);
  const [yaml, form] = [yamlEditor(draft), draftForm(draft, (path) => showLine(draft.report.lines[path] ?? 1))];
  const [top, notices, modes, status] = [h("div"), h("div.stack"), h("header"), h("footer.problems", { "aria-live": "polite" })];
  const [views, view, conversation, names] = [h("div"), h("div"), h("div.stack"), h("datalist", { id: "agent-names" })];
  let mode = sessionStorage.getItem("builder/mode") ?? "form";
  let [side, failure, isBusy] = [null, null, false];

  function choose(chosen) {
    sessionStorage.setItem("builder/mode", mode = chosen);
    draft.check();
    render();
  }

  async function showLine(line, column) {
    await draft.check();
    choose("yaml");
    yaml.goTo(line, column);
  }

  const action = (work) => async () => {
    [failure, isBusy] = [null, true];
    render();
    await work().catch((error) => { failure = error; });
    isBusy = false;
    if (!signal.aborted) render();
  };

  const apply = action(async () => {
    const report = await draft.settled();
    if (!report.valid || report.read_only) return;
    const current = await applied(report.name, signal);
    if (!await reviewed(draft.base, current, report)) return;
    const body = { definition: report.definition, version: current?.version ?? null };
    const { version, warnings = [] } = await api(url`/v1/drafts/${report.name}`, { method: "PUT", body });
    toast(`Applied ${report.name}, version ${version}`);
    const isKnown = (warning) => report.warnings.some(({ message }) => message === warning);
    for (const warning of warnings) if (!isKnown(warning)) toast(format.sentence(warning));
    draft.reset({ name: report.name, definition: report.definition, version });
    if (signal.aborted) return;
    if (report.name !== id) return location.replace(withQuery(address(report.name), { run }));
    // The node masks the secrets that were typed.
    draft.reset(await applied(id, signal) ?? draft.base);
    await draft.check(true);
  });

  const save = action(async () => {
    const { name, definition } = await draft.settled();
    const response = await send("/v1/drafts", { body: { definition }, headers: { Accept: "application/yaml" }, signal });
    const text = await response.text();
    download(`${name || "definition"}.yaml`, text, "application/yaml");
    if (text !== definition) toast("The file has the secrets that this page hides");
  });

  const discard = action(async () => {
    if (!await confirmed("Discard the draft?", "Your changes are lost.", "Discard")) return;
    const current = id.startsWith("+") ? base : await applied(id, signal);
    draft.reset(current ?? draft.base);
    if (current?.definition == null) location.hash = "#/builder";
  });

  function renderHeading({ name, kind, valid, read_only: readOnly, version }) {
    const { base, isChanged } = draft;
    const isApplied = !isChanged && base.version != null;
    const why = readOnly ? readOnly.message : isApplied ? "nothing has changed" : !valid && draft.isSettled && "the draft has an error";
    patch(top, heading(
      [title(id), h("span.badge", { class: isApplied ? "good" : "warn" }, isApplied ? "Applied" : "Draft")],
      [kind, base.version != null && `version ${base.version}`, isChanged && draft.isKept && "draft kept in this browser"]
        .filter(Boolean).join(" · "),
      run && h("a.button", { href: url`#/runs/${run}` }, "Back to the run"),
      isChanged && h("button", { "data-key": "discard", onclick: discard, disabled: isBusy }, "Discard"),
      h("button", { "data-key": "download", class: readOnly && "primary", onclick: save, disabled: isBusy }, "Download"),
      h("button", {
        "data-key": "apply", class: !readOnly && "primary", onclick: apply, disabled: isBusy || Boolean(why), title: why && format.sentence(why),
      }, "Apply")));
    const clash = valid && !readOnly && !isBusy && !isApplied && conflict(base, name, version);
    patch(notices, problem(failure ?? draft.failure),
      readOnly && notice("busy", readOnly.reason === "directory" ? "Download only" : "This name is taken", `${sentences(readOnly)}.`),
      clash && notice("warn", clash, name === base.name
        ? "Apply shows what you would overwrite. Discard loads what is applied now." : "Applying would replace it. Choose another name to keep it."),
      !draft.isKept && notice("warn", "This browser cannot keep the draft", "Its storage is full. Download the draft before you leave."));
  }

  function renderEditor({ errors, warnings }) {
    const problems = [[errors, "bad"], [warnings, "warn"]]
      .flatMap(([list, tone]) => list.map((each) => ({ ...each, tone, text: sentences(each) })));
    patch(modes, tabs([["form", "Form"], ["yaml", "YAML"]], mode, choose),
      h("span.badge", { class: errors.length ? "bad" : warnings.length ? "warn" : "good", "aria-busy": String(!draft.isSettled) },
        errors.length ? "Invalid" : warnings.length ? format.counted(warnings.length, "warning") : "Valid"));
    [form.element.hidden, yaml.element.hidden] = [mode !== "form", mode === "form"];
    // Each view waits until the node has taken in what was typed in the other.
    form.element.inert = draft.report.definition !== draft.text;
    if (mode === "form") form.render(problems);
    else yaml.render(problems, draft.hasEdits);
    status.hidden = !problems.length;
    patch(status, problems.map((each) => h("button.remark", {
      class: each.tone, onclick: () => (mode === "form" && form.goTo(each)) || showLine(each.line ?? 1, each.column),
    }, each.line && h("strong", `Line ${each.line}`), h("span", each.text))));
  }

  function renderSide({ kind, valid }) {
    const isFlow = ["Flow", "Workflow"].includes(draft.lastValid?.kind ?? kind);
    const choices = [isFlow && ["graph", "Graph"], ["try", "Try it"], ["changes", "Changes"]].filter(Boolean);
    const [shown] = choices.find(([choice]) => choice === side) ?? choices[0];
    patch(views, tabs(choices, shown, (choice) => {
      side = choice;
      render();
    }));
    const { contract, graph } = draft.lastValid ?? {};
    const key = JSON.stringify([contract?.kind, contract?.input_schema]);
    if (contract && conversation.dataset.key !== key) {
      conversation.dataset.key = key;
      conversation.replaceChildren(chat(contract, signal, { path: () => url`/v1/drafts/${draft.report.name}/run`, extra: runFields }),
        h("p.muted.small", "Each message runs the draft as it is then, apart from real sessions and long-term memory. Its tools have their real effects."));
    }
    conversation.hidden = shown !== "try" || !contract;
    view.hidden = !conversation.hidden;
    if (shown === "changes") {
      const { version, definition } = draft.base;
      return patch(view, h("div.card", draft.isChanged || version == null
        ? difference(version == null ? ["Nothing is applied", ""] : [`Applied, version ${version}`, definition], ["Draft", draft.text])
        : empty("builder", "No changes", "The draft is the applied definition.")));
    }
    patch(view, h("div.card", graph && shown === "graph"
      ? [h("div", { class: !valid && "stale" }, drawGraphDownward(graph)), !valid && h("footer.muted.small", "As it was before the error.")]
      : empty("alert", "The draft has an error", `Correct it to ${shown === "graph" ? "see the graph" : "try the draft"}.`)));
  }

  async function runFields() {
    const { valid, errors, definition } = await draft.settled();
    if (!valid) throw Object.assign(new Error("The draft has an error"), { hint: errors[0].message });
    return { definition };
  }

  function render() {
    if (!draft.report) return patch(notices, problem(draft.failure) ?? loading());
    workbench.hidden = false;
    for (const part of [renderHeading, renderEditor, renderSide]) part(draft.report);
  }

  const workbench = h("div.workbench", { hidden: true },
    h("section.card.editing", modes, form.element, yaml.element, status), h("div.beside", views, view, conversation));
  poll(signal, 5000, async () => {
    await draft.check(true);
    // An untouched draft follows what others apply, and one that was applied from its download is done.
    const { name, version } = draft.report ?? {};
    if (!isBusy && name === id && version != null && version !== draft.base.version) {
      const current = await applied(id, signal);
      const isDone = !draft.hasEdits && current?.definition === draft.text;
      if (current?.definition && !isBusy && (!draft.isChanged || isDone)) draft.reset(current);
    }
  }, () => {});
  api("/v1/agents", { signal }).then(({ agents }) => patch(names, agents.map(({ name }) => h("option", { value: name }))), () => {});
  render();
  return [top, notices, workbench, names];
}
