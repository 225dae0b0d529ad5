// The selected runs of a list, and the bar that acts on them.

import { READ_ONLY, actOnMatching, canRetry, cancel, discardsNotice, discardsOf, fork, mayFork, retry } from "./actions.js";
import { ApiError, STEPS_MAX, api, listRuns, url } from "./api.js";
import { h } from "./dom.js";
import { downloadCSV } from "./download.js";
import { saveAsCase } from "./evaluate.js";
import * as format from "./format.js";
import { labelPairs, notice, problem, toast } from "./widgets.js";

// The browser holds these runs in memory.
const EXPORT_MAX = 50_000;
const ACTION_MAX = 1000;
const PAGE_MAX = 500;

const CSV_COLUMNS = {
  id: (run) => run.id,
  agent: (run) => run.agent,
  status: (run) => (run.stalled ? "stalled" : run.status),
  created: (run) => run.created,
  duration_ms: (run) => run.ended && Date.parse(run.ended) - Date.parse(run.created),
  input: (run) => run.input,
  output: (run) => run.output,
  error: (run) => run.error?.message ?? run.stalled?.reason,
  tokens_in: (run) => run.usage.tokens_in,
  tokens_out: (run) => run.usage.tokens_out,
  cost: (run) => (run.unpriced && !run.usage.cost ? "" : run.usage.cost),
  session: (run) => run.session,
  user: (run) => run.user,
  owner: (run) => run.owner,
  version: (run) => run.version,
  labels: (run) => labelPairs(run).join(", "),
  parent: (run) => run.parent,
  forked_from: (run) => run.forked_from,
};

const isClipped = (run) => [run.input, run.output, run.error?.message].some((part) => typeof part === "string" && part.endsWith("…"));

export class Selection {
  #runs = new Map();
  #isAll = false;
  #activity;
  #report;

  /** `filter()` returns the API's parameters. `reload()` asks for the list again. */
  constructor({ filter, redraw, reload, signal, mayChange }) { Object.assign(this, { filter, redraw, reload, signal, mayChange }); }

  clear() {
    this.#runs.clear();
    this.#isAll = false;
  }

  /** Takes the newer views of the selected runs. */
  update(runs) { for (const run of runs) if (this.#isAll || this.#runs.has(run.id)) this.#runs.set(run.id, run); }

  checkbox(runs, title) {
    const count = runs.filter((run) => this.#runs.has(run.id)).length;
    const onchange = ({ target }) => {
      this.#isAll = false;
      for (const run of runs) target.checked ? this.#runs.set(run.id, run) : this.#runs.delete(run.id);
      this.redraw();
    };
    const box = h("input", { type: "checkbox", "aria-label": title, onchange });
    return h("label.pick", Object.assign(box, { checked: count === runs.length, indeterminate: count > 0 && count < runs.length }));
  }

  #show(activity) {
    this.#activity = activity;
    this.redraw();
  }

  async #matching(limit, steps) {
    const [runs, filter] = [[], this.filter()];
    let after;
    do {
      this.#show(`Reading runs… ${format.number(runs.length)}`);
      const page = await listRuns({ ...filter, after, steps }, PAGE_MAX, this.signal);
      runs.push(...page.runs);
      after = page.next;
      if (runs.length > limit) throw new ApiError(400, { message: `More than ${format.number(limit)} runs match`, hint: "Narrow the filters." });
    } while (after);
    this.#show(null);
    return runs;
  }

  /** With `steps`, the runs have their whole values and that many steps of each name. The list's own runs are brief. */
  async #chosen(limit, steps) {
    if (this.#isAll || !this.#runs.size) return this.#matching(limit, steps);
    const runs = [];
    for (const run of [...this.#runs.values()]) {
      const isEnough = steps === undefined || steps === 0 && !isClipped(run);
      if (!isEnough) this.#show(`Reading runs… ${format.number(runs.length)}`);
      runs.push(isEnough ? run : await api(url`/v1/runs/${run.id}?steps=${steps}`, { signal: this.signal }));
    }
    this.#show(null);
    return runs;
  }

  /** A button for `work(progress)`. If that resolves to the outcome of a change, `done` is the verb that reports it. */
  #button(title, isEnabled, work, done) {
    const onclick = async () => {
      this.#report = null;
      try {
        const outcome = await work(({ done: count, total }) => this.#show(`${format.number(count)} of ${format.counted(total, "run")}…`));
        if (done && outcome) this.#conclude(done, outcome);
      } catch (error) {
        this.#report = () => problem(error);
      }
      this.#show(null);
    };
    const isRefused = Boolean(done) && !this.mayChange;
    return h("button", {
      onclick, disabled: !isEnabled || isRefused || Boolean(this.#activity), title: isRefused && READ_ONLY, class: title === "Cancel" && "danger",
    }, title);
  }

  #conclude(verb, { count, failed, errors, answers = [], discards = discardsOf(answers.map(({ id }) => id)), discarding }) {
    toast(`${verb} ${format.counted(count, "run")}`);
    this.#report = () => [failed > 0 && notice("bad", `${format.counted(failed, "run")} could not be ${verb.toLowerCase()}`,
      errors.slice(0, 5).map(({ run, error }) =>
        [h("a.mono", { href: url`#/runs/${run}` }, format.shortID(run)), ` ${error.message}`, h("br")])),
    discardsNotice(discards, discarding)];
    this.clear();
    this.reload();
  }

  report() { return this.#report?.(); }

  /** `hasMore` says that not all runs that match are on this page. */
  bar(page, hasMore) {
    const [runs, isAll] = [[...this.#runs.values()], this.#isAll];
    const exporting = this.#button("Export CSV", page.length > 0 || hasMore, async () => downloadCSV("runs.csv",
      [Object.keys(CSV_COLUMNS), ...(await this.#chosen(EXPORT_MAX, 0)).map((run) => Object.values(CSV_COLUMNS).map((cell) => cell(run)))]));
    const status = (text) => h("span", { role: "status" }, this.#activity ?? text);
    if (!runs.length) return h("header.selection", h("div.row.muted", status("Select runs to retry, fork, cancel or compare them.")), h("div.row", exporting));
    const link = (title, action) => h("button.link", { onclick: () => { action(); this.redraw(); } }, title);
    const isFiltered = Object.entries(this.filter()).some(([name, part]) => [part].flat().some(Boolean) && `${name}=${part}` !== "parent=none");
    const change = (name, action) => (progress) => (isAll ? actOnMatching(name, this.filter(), progress) : action(runs, progress));
    return h("header.selection.active",
      h("div.row", h("strong", status(isAll ? "All runs that match are selected" : `${format.number(runs.length)} selected`)),
        !isAll && hasMore && isFiltered && link("Select all that match", () => {
          this.#isAll = true;
          this.update(page);
        }),
        link("Clear selection", () => this.clear())),
      h("div.row",
        this.#button("Compare", !isAll && runs.length === 2, () => {
          const [older, newer] = runs.toSorted((a, b) => Date.parse(a.created) - Date.parse(b.created));
          location.hash = url`#/runs/${older.id}/compare/${newer.id}`;
        }),
        this.#button("Retry", isAll || runs.some(canRetry), change("retry", retry), "Retried"),
        this.#button("Fork", isAll || runs.some(mayFork), async (progress) => fork(await this.#chosen(ACTION_MAX, STEPS_MAX), progress), "Forked"),
        this.#button("Cancel", isAll || runs.some((run) => !run.ended), change("cancel", cancel), "Canceled"),
        this.#button("Save as cases", true, async () => saveAsCase(await this.#chosen(ACTION_MAX))),
        exporting));
  }
}
