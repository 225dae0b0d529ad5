// Files as a tree with downloads, and what a run has changed in its workspace.

import { absent, api, send, url } from "./api.js";
import { actionButton } from "./controls.js";
import { patches } from "./diff.js";
import { h, patch } from "./dom.js";
import { download } from "./download.js";
import * as format from "./format.js";
import { preview } from "./preview.js";
import { icon, problemArea } from "./widgets.js";

/** A tree of up to this many files begins unfolded. */
const UNFOLDED_MAX = 12;
/** Among changed files, a directory with more than this many is folded and comes last, like one of installed packages. */
const BULK_MIN = 100;
/** Of the changed files that are read, and how often while the run is open. */
const [CHANGED_MAX, CHANGED_PERIOD_MS] = [10_000, 5000];

export const save = async (path, name, signal) => download(name, await (await send(path, { signal })).blob(), "application/octet-stream");

export class FileTree {
  #files = [];
  #unfolded = new Map();
  #list = h("div.file-tree");

  /** `pathOf(file)` is the route of a file's bytes. */
  constructor(pathOf, signal) {
    const [problems, report] = problemArea();
    Object.assign(this, { pathOf, signal, report, element: h("div.files", { hidden: true }, this.#list, problems) });
  }

  /** A file is `{path, size}`, and may have a `note`, a `media_type`, and a `version` that changes with its bytes.
   * Those with a `change` come first. */
  show(files) {
    if (JSON.stringify(files) === JSON.stringify(this.#files)) return;
    [this.#files, this.element.hidden] = [files, files.length === 0];
    this.#render();
  }

  #render() {
    const sorted = this.#files.toSorted((a, b) => a.path.localeCompare(b.path, "en", { numeric: true }));
    const [changed, others] = [sorted.filter((file) => file.change), sorted.filter((file) => !file.change)];
    const title = (text) => changed.length > 0 && others.length > 0 && h("h3.small.muted", text);
    const isCrowded = others.length > 0 || changed.length > BULK_MIN;
    const isUnfolded = (inner) => sorted.length <= UNFOLDED_MAX || inner.length * 2 > sorted.length;
    patch(this.#list,
      title("Changed"), this.#rows(changed, "", 0, { name: "changed", isUnfolded: isCrowded ? (inner) => inner.length <= BULK_MIN : isUnfolded }),
      title("Other files"), this.#rows(others, "", 0, { name: "other", isUnfolded: changed.length > 0 ? () => sorted.length <= UNFOLDED_MAX : isUnfolded }));
  }

  #rows(files, prefix, depth, group) {
    const style = { paddingLeft: `${12 + Math.min(depth, 8) * 14}px` };
    const directories = Map.groupBy(files, ({ path }) => path.slice(prefix.length).match(/^[^/]*\//)?.[0]);
    const own = directories.get(undefined) ?? [];
    directories.delete(undefined);
    const directory = ([name, inner]) => {
      const path = prefix + name;
      const isUnfolded = this.#unfolded.get(path) ?? group.isUnfolded(inner);
      const onclick = () => {
        this.#unfolded.set(path, !isUnfolded);
        this.#render();
      };
      return [
        h("button.directory", { type: "button", style, onclick, "data-key": `${group.name} ${path}`, "aria-expanded": String(isUnfolded) },
          h("span.clip", name), h("small.muted.number", format.counted(inner.length, "file"))),
        isUnfolded && this.#rows(inner, path, depth + 1, group),
      ];
    };
    const isLast = ([, inner]) => inner[0].change && inner.length > BULK_MIN;
    return [
      [...directories].filter((each) => !isLast(each)).map(directory),
      own.map((file) => {
        const name = file.path.slice(prefix.length);
        if (file.hasNoBytes) return h("div.inert", { style, "data-key": file.path, title: file.path }, h("span.clip", name), h("span.tag", file.note));
        const image = preview(this.pathOf(file), { ...file, name });
        return [
          actionButton("button", [
            icon("download"), h("span.clip", name), file.note && h("span.tag", file.note), h("small.muted.number", format.bytes(file.size)),
          ], this.report, () => save(this.pathOf(file), name, this.signal), { style, "data-key": file.path, title: file.path, "aria-label": `Download ${file.path}` }),
          image && h("div.thumbnail", { style }, image),
        ];
      }),
      [...directories].filter(isLast).map(directory),
    ];
  }
}

export const runFileTree = (signal) => new FileTree(({ run, index, path }) =>
  (index === undefined ? url`/v1/runs/${run}/workspace/file?path=${path}` : url`/v1/runs/${run}/files/${index}`), signal);

export const filesOf = (run) =>
  (run.files ?? []).map(({ name, size, step, media_type }, index) => ({ path: name, size, media_type, run: run.id, index, note: step ? null : "input" }));

/** A diff names at most this many of the paths that it leaves out. */
const IGNORED_PATHS_MAX = 20;

/** The files that a run's steps have returned, without those that git ignores. Its diff tells which those are. */
export async function offeredFiles(run, signal) {
  const files = filesOf(run).filter((file) => !file.note);
  if (files.length === 0) return files;
  // A tool may return files without a workspace, and a guardrail may conceal one.
  const diff = await api(url`/v1/runs/${run.id}/workspace/diff?brief=true`, { signal }).catch(() => null);
  if (!diff?.ignored) return files;
  const { paths } = diff.ignored;
  const changed = new Set(diff.changes.map(({ path }) => path));
  const isNamed = (path) => paths.some((named) => named.endsWith("/") ? path.startsWith(named) : path === named);
  const isBeyondNames = (path) => paths.length >= IGNORED_PATHS_MAX && !diff.next && path > paths.at(-1);
  return files.filter(({ path }) => changed.has(path) || !(isNamed(path) || isBeyondNames(path)));
}

async function showChanges(run, signal) {
  const diff = await api(url`/v1/runs/${run}/workspace/diff?brief=true`, { signal });
  const dialog = h("dialog.stack.review", { "aria-label": "Changes", onclose: () => dialog.remove() },
    h("div.row.apart", h("h2", "Changes of this run"), h("button", { onclick: () => dialog.close() }, "Close")),
    diff.changes.length > 0 || diff.ignored ? patches(diff) : h("p.muted", "The files are as they were before it."));
  document.body.appendChild(dialog).showModal();
}

/** The changed files of the workspace, of which the run's `files` may lack some, and then the rest of those. */
function withChanges(run, changes) {
  const files = filesOf(run);
  const written = new Map(files.filter((file) => !file.note).map((file) => [file.path, file]));
  const changed = changes.map(({ path, size, modified, type, change }) => {
    const note = change === "deleted" ? change : type === "link" ? type : null;
    return { ...(written.get(path)?.size === size && written.get(path)), path, size, run: run.id, version: modified, change, note, hasNoBytes: Boolean(note) };
  });
  const paths = new Set(changes.map(({ path }) => path));
  return [...changed, ...files.filter((file) => file.note || !paths.has(file.path))];
}

/** The card with a run's files, and the function that updates it. */
export function runFiles(signal) {
  const [tree, title, footer] = [runFileTree(signal), h("h2"), h("footer.row")];
  const element = h("section.card", { hidden: true, "aria-label": "Files" }, h("header", title), tree.element, footer);
  let [run, listing, asked] = [null, null, { at: -Infinity }];

  function render() {
    const files = withChanges(run, listing?.files ?? []);
    tree.show(files);
    patch(title, listing?.next && "More than ", format.counted(files.length, "file"));
    element.hidden = files.length === 0;
    patch(footer, listing && [
      actionButton("button.slight", "Show changes", tree.report, () => showChanges(run.id, signal)),
      actionButton("button.slight", "Download workspace", tree.report, () =>
        save(url`/v1/runs/${run.id}/workspace/archive`, `${format.shortID(run.id)}.tar`, signal)),
    ]);
  }

  function load() {
    const calls = run.steps.filter((step) => step.kind === "tool" && step.ended);
    const moment = (calls.length > 0 || run.files?.some((file) => file.step)) && [run.ended, calls.at(-1)?.ended, run.files?.length].join();
    if (!moment || moment === asked.moment || !run.ended && performance.now() - asked.at < CHANGED_PERIOD_MS) return;
    asked = { moment, at: performance.now() };
    const request = asked;
    // A tool may return files without a workspace, and a guardrail may conceal one.
    api(url`/v1/runs/${run.id}/workspace?changed=true&limit=${CHANGED_MAX}`, { signal }).catch(absent).then((found) => {
      if (asked !== request) return;
      listing = found;
      tree.report(null);
      render();
    }, (error) => {
      if (signal.aborted || asked !== request) return;
      request.moment = null;
      tree.report(error);
    });
  }

  return [element, (view) => {
    const isNew = view !== run;
    run = view;
    if (isNew) render();
    load();
  }];
}
