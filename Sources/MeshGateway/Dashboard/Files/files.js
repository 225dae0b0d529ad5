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

  /** A file is `{path, size}`, and may have a `note`, a `media_type`, and a `version` that changes with its bytes. */
  show(files) {
    if (JSON.stringify(files) === JSON.stringify(this.#files)) return;
    [this.#files, this.element.hidden] = [files, files.length === 0];
    this.#render();
  }

  #render() { patch(this.#list, this.#rows(this.#files.toSorted((a, b) => a.path.localeCompare(b.path, "en", { numeric: true })), "", 0)); }

  #rows(files, prefix, depth) {
    const style = { paddingLeft: `${12 + Math.min(depth, 8) * 14}px` };
    const directories = Map.groupBy(files, ({ path }) => path.slice(prefix.length).match(/^[^/]*\//)?.[0]);
    const own = directories.get(undefined) ?? [];
    directories.delete(undefined);
    return [
      [...directories].map(([name, inner]) => {
        const key = prefix + name;
        const isUnfolded = this.#unfolded.get(key) ?? (this.#files.length <= UNFOLDED_MAX || inner.length * 2 > this.#files.length);
        const onclick = () => {
          this.#unfolded.set(key, !isUnfolded);
          this.#render();
        };
        return [
          h("button.directory", { type: "button", style, onclick, "data-key": key, "aria-expanded": String(isUnfolded) },
            h("span.clip", name), h("small.muted.number", format.counted(inner.length, "file"))),
          isUnfolded && this.#rows(inner, key, depth + 1),
        ];
      }),
      own.map((file) => {
        const name = file.path.slice(prefix.length);
        const image = preview(this.pathOf(file), { ...file, name });
        return [
          actionButton("button", [
            icon("download"), h("span.clip", name), file.note && h("span.tag", file.note), h("small.muted.number", format.bytes(file.size)),
          ], this.report, () => save(this.pathOf(file), name, this.signal), { style, "data-key": file.path, title: file.path, "aria-label": `Download ${file.path}` }),
          image && h("div.thumbnail", { style }, image),
        ];
      }),
    ];
  }
}

export const runFileTree = (signal) => new FileTree(({ run, index }) => url`/v1/runs/${run}/files/${index}`, signal);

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

/** The card with a run's files, and the function that updates it. */
export function runFiles(signal) {
  const [tree, title, footer] = [runFileTree(signal), h("h2"), h("footer.row")];
  const element = h("section.card", { hidden: true, "aria-label": "Files" }, h("header", title), tree.element, footer);
  let askedAt;
  return [element, (run) => {
    const files = filesOf(run);
    tree.show(files);
    patch(title, format.counted(files.length, "file"));
    element.hidden = files.length === 0;
    // A tool may return files without a workspace, and a guardrail may conceal one.
    const moment = files.some((file) => !file.note) && !footer.firstChild && (run.ended ?? "open");
    if (!moment || moment === askedAt) return;
    askedAt = moment;
    api(url`/v1/runs/${run.id}/workspace?limit=1`, { signal }).catch(absent).then((found) => found && patch(footer,
      actionButton("button.slight", "Show changes", tree.report, () => showChanges(run.id, signal)),
      actionButton("button.slight", "Download workspace", tree.report, () =>
        save(url`/v1/runs/${run.id}/workspace/archive`, `${format.shortID(run.id)}.tar`, signal))), () => { askedAt = null; });
  }];
}
