// The Evaluate page. The browser keeps the cases; the node reads files, and runs and judges each case.

import { absent, api, hasEnded, parse, randomID, sleep, url, withQuery } from "./api.js";
import { h, patch, throttled } from "./dom.js";
import { download, downloadCSV } from "./download.js";
import * as format from "./format.js";
import { confirmed, empty, facts, heading, icon, notice, problem, stats, tabs, tag, toast, value } from "./widgets.js";

const PARALLEL = 4;
const PAGE_SIZE = 100;
const RUNS_PER_REQUEST = 10;
// The node ends a case after five minutes.
const DEADLINE_MS = 7 * 60_000;
const EXAMPLE = { input: "Where is order 7?", expect: { contains: "shipped" } };

/** The cases of one agent and their latest evaluation. It goes on while other pages are shown. */
class Suite {
  static #all = new Map();

  static of(agent, caller) {
    const key = `cases:${JSON.stringify([caller?.id, agent])}`;
    if (!Suite.#all.has(key)) Suite.#all.set(key, new Suite(agent, key));
    return Suite.#all.get(key).#read();
  }

  cases = [];
  /** What the cases run with: the agent, and perhaps what it is compared with. */
  sides = [];
  /** By case: a result for each side. */
  results = new Map();
  options = {};
  isRunning = false;
  onChange = () => {};
  #stored = null;
  #isStopping = false;

  constructor(agent, key) { Object.assign(this, { agent, key }); }

  /** Another tab may have changed the cases. */
  #read() {
    const text = localStorage.getItem(this.key);
    if (text === this.#stored || this.isRunning) return this;
    this.#stored = text;
    try { this.cases = parse(text ?? "[]"); } catch { this.cases = []; }
    return this;
  }

  change(update) {
    this.cases = update(this.#read().cases);
    try {
      const text = JSON.stringify(this.cases);
      localStorage.setItem(this.key, text);
      [this.#stored, this.isUnsaved] = [text, false];
    } catch {
      this.isUnsaved = true;
    }
    this.onChange();
  }

  /** A case replaces the one with its name, or the one that was saved from its run. */
  add(cases) {
    const identity = (each) => each.source?.run ?? each.name ?? each;
    const added = new Set(cases.map(identity));
    this.change((known) => [...known.filter((each) => !added.has(identity(each))), ...cases]);
  }

  async run(sides) {
    const jobs = this.cases.flatMap((each) => sides.map((side, column) => ({ each, side, column })));
    Object.assign(this, { sides, isRunning: true, error: null, label: randomID().slice(0, 8), done: 0, total: jobs.length });
    this.results = new Map(this.cases.map((each) => [each, sides.map(() => null)]));
    this.#isStopping = false;
    const lane = async () => {
      for (let job; !this.#isStopping && (job = jobs.shift());) {
        const row = this.results.get(job.each);
        row[job.column] = { isRunning: true };
        this.onChange();
        row[job.column] = await this.#evaluate(job.each, job.side).catch((error) => {
          if (error.status === 400 || error.status === 413) return failure([error.message, error.hint].filter(Boolean).join("; "));
          this.error ??= error;
          this.stop();
          return null;
        });
        this.done++;
      }
    };
    await Promise.all(Array.from({ length: PARALLEL }, lane));
    this.isRunning = false;
    this.onChange();
  }

  stop() { this.#isStopping = true; }

  /** Null if it was stopped. */
  async #evaluate(each, { agent, version, definition }) {
    const deadline = Date.now() + DEADLINE_MS;
    const patiently = async (request) => {
      for (let tries = 1; ; tries++) {
        try { return await request(); } catch (error) {
          if (!error.isTransient || error.retryAfter > 60 || tries === 10) throw error;
          await sleep(1000 * (error.retryAfter || 1));
        }
      }
    };
    const { judge, live, allowsChanges } = this.options;
    const body = {
      case: each, version, definition, labels: { eval: this.label }, live, allow_changed_calls: allowsChanges,
      // Two agents get the same judge.
      judge: judge || (agent !== this.agent && this.hasModel ? this.agent : undefined),
    };
    const headers = { "Idempotency-Key": randomID() };
    let run = await patiently(() => api(url`/v1/agents/${agent}/evaluate`, { body, headers }));
    for (let pause = 100; !hasEnded(run.status); pause = Math.min(pause * 1.5, 1000)) {
      if (this.#isStopping || Date.now() > deadline) {
        await api(url`/v1/runs/${run.id}/cancel`, { method: "POST" });
        return this.#isStopping ? null : failure("the run has not ended in time");
      }
      await sleep(pause);
      run = await patiently(() => api(url`/v1/runs/${run.id}`));
    }
    const verdict = run.status === "completed" ? run.output : failure(run.error?.message ?? "the run was canceled");
    return {
      run: run.steps[0]?.child ?? run.id, ...verdict, usage: run.usage, milliseconds: Date.parse(run.ended) - Date.parse(run.created),
    };
  }
}

const failure = (reason) => ({ passed: false, failures: [reason], differences: [], tools: [] });
const titleOf = (each) => format.clip(String(each.name ?? format.text(each.input, 0)), 200) || "(empty input)";
const reasonsOf = (result) => [...new Set([...result.failures, ...result.differences.map(({ message }) => message)])];
const hasEndedAs = (passed) => (result) => result?.passed === passed;

/** Adds stored runs to the cases of their agents, and shows those. */
export async function saveAsCase(runs) {
  const caller = await api("/v1/whoami").catch(absent);
  const [cases, skipped] = [[], []];
  for (let first = 0; first < runs.length; first += RUNS_PER_REQUEST) {
    const saved = await api(withQuery("/v1/cases", { run: runs.slice(first, first + RUNS_PER_REQUEST).map(({ id }) => id) }));
    cases.push(...saved.cases);
    skipped.push(...saved.skipped.map(({ run, reason }) => `Run ${format.shortID(run)} cannot become a case: ${reason}`));
  }
  if (!cases.length) throw new Error(skipped[0]);
  const groups = Map.groupBy(cases, (each) => each.source.agent);
  for (const [agent, group] of groups) {
    Suite.of(agent, caller).add(group);
    toast(`Saved ${format.counted(group.length, "case")} for ${agent}`);
  }
  skipped.slice(0, 3).forEach(toast);
  if (skipped.length > 3) toast(`${format.counted(skipped.length, "run")} in all could not be saved`);
  location.hash = url`#/evaluate/${cases[0].source.agent}`;
}

export function evaluatePage({ name, caller, signal }) {
  const page = h("div.stack.evaluate");
  api("/v1/agents", { signal }).then(({ agents }) => {
    const callable = agents.filter((agent) => agent.invocable);
    page.append(...(name ? suiteView(Suite.of(name, caller), callable, signal) : agentList(callable, caller)));
  }, (error) => signal.aborted || page.append(heading("Evaluate"), problem(error)));
  return page;
}

const agentList = (agents, caller) => [
  heading("Evaluate", "Run an agent over cases, and check its answers."),
  agents.length
    ? h("div.grid", agents.map(({ name }) => h("a.card.padded.suite", { href: url`#/evaluate/${name}` },
      h("strong", name), h("span.muted", format.counted(Suite.of(name, caller).cases.length, "case")))))
    : h("section.card", empty("evaluate", "No agents yet", "Apply an agent, and come back to test it.", "meshnode apply -f agent.yaml")),
];

/** `{cases}` of a file, or an error that has a line for each mistake. */
const read = (content, name) => api(withQuery("/v1/cases", { name }), { body: new Blob([content]) });

function fileInput(label, accept, receive) {
  return h("input", {
    type: "file", accept, hidden: true, "aria-label": label,
    onchange: async ({ target }) => {
      if (target.files[0]) await receive(target.files[0]);
      target.value = "";
    },
  });
}

function suiteView(suite, agents, signal) {
  const [actions, problems, summary, list] = [h("div.row"), h("div.stack"), h("div.stack"), h("section.card")];
  const view = { filter: "all", count: PAGE_SIZE, open: new Set(), error: null };
  const report = (error) => {
    view.error = error;
    draw();
  };
  const picker = fileInput("File of cases", ".jsonl,.ndjson,.json,.yaml,.yml,.csv,.tsv,.txt", async (file) => {
    try {
      const { cases } = await read(file, file.name);
      suite.add(cases);
      report(null);
    } catch (error) {
      report(error.status === 400 ? { message: `Nothing was added from ${file.name}`, hint: error.message } : error);
    }
  });
  const [options, sides] = optionsView(suite, agents, signal, report);
  suite.hasModel = agents.find(({ name }) => name === suite.agent)?.kind === "Agent";

  async function start() {
    const consequence = "Every effect of these cases happens again, and their recorded answers and approvals count as yours.";
    if (suite.options.live && !(await confirmed("Execute all tools?", consequence, "Run"))) return;
    Object.assign(view, { error: null, filter: "all" });
    await suite.run(sides());
  }

  function draw() {
    const isIdle = !suite.isRunning;
    patch(actions,
      h("button", { "data-key": "open", disabled: !isIdle, onclick: () => picker.click() }, icon("attach"), h("span", "Open file")),
      h("button", { "data-key": "add", disabled: !isIdle, onclick: () => edit(suite, null) }, "Add case"),
      isIdle ? h("button.primary", { "data-key": "run", disabled: !suite.cases.length, onclick: start }, "Run cases")
        : h("button.danger", { "data-key": "stop", onclick: () => suite.stop() }, "Stop"));
    options.disabled = !isIdle;
    patch(problems, problem(view.error ?? suite.error), suite.isUnsaved && notice("warn",
      "This browser has no room to keep these cases", "They last until you close or reload the page. Download them to keep them."));
    patch(summary, summaryView(suite));
    patch(list, listView(suite, view, draw));
  }

  suite.onChange = throttled(() => signal.aborted || draw(), 50);
  draw();
  return [
    heading([h("a", { href: "#/evaluate" }, "Evaluate"), h("span.muted", "/"), suite.agent],
      "This browser keeps the cases. Download them for meshnode eval.", actions),
    picker, problems, h("section.card.padded", options), summary, list,
  ];
}

/** The form, and a function that gives the sides that it chooses. */
function optionsView(suite, agents, signal, report) {
  const { options } = suite;
  const field = (title, control) => h("label.field", h("span", title), control);
  const check = (name, title) => h("label.row", h("input", {
    type: "checkbox", checked: options[name], onchange: ({ target }) => {
      options[name] = target.checked;
      suite.onChange();
    },
  }), title);
  const own = { title: suite.agent, agent: suite.agent };
  const choices = new Map([own, ...agents.map(({ name }) => ({ title: name, agent: name })), options.subject, options.other]
    .filter(Boolean).map((side) => [side.title, side]));
  const FILE = "/file";
  let asking;
  const picker = fileInput("Definition", ".yaml,.yml,.json", async (file) => {
    try {
      const definition = await file.text();
      const { valid, name, errors: [first] } = await api("/v1/drafts", { body: { definition }, signal });
      if (!valid) throw { message: `${file.name} is not valid`, hint: `${first.line ? `line ${first.line}: ` : ""}${first.message}` };
      choices.set(file.name, options[asking] = { title: file.name, agent: name, definition });
      report(null);
    } catch (error) {
      report(error);
    }
    fill();
  });
  const selects = Object.fromEntries(["subject", "other"].map((name) => [name, h("select", {
    onchange: ({ target }) => {
      asking = name;
      if (target.value === FILE) picker.click();
      else options[name] = choices.get(target.value);
      fill();
    },
  })]));

  function fill() {
    for (const [name, select] of Object.entries(selects)) {
      const titles = [...choices.values()].filter((side) => name === "other" || side.agent === suite.agent || side.definition);
      select.replaceChildren(...[
        name === "other" && h("option", { value: "" }, "Nothing"), ...titles.map(({ title }) => h("option", { value: title }, title)),
        h("option", { value: FILE }, "A definition in a file…"),
      ].filter(Boolean));
      select.value = options[name]?.title ?? (name === "other" ? "" : own.title);
    }
  }

  fill();
  api("/v1/versions", { signal }).then(({ versions }) => {
    for (const { agent, version } of versions.filter((each) => each.agent === suite.agent && each.given && each.workers)) {
      choices.set(`${agent}@${version}`, { title: `${agent}@${version}`, agent, version });
    }
    fill();
  }, () => {});
  const form = h("fieldset.options",
    field("Run with", selects.subject), field("Compare with", selects.other),
    field("Judge", h("input", {
      value: options.judge, placeholder: "The agent's model", oninput: ({ target }) => { options.judge = target.value.trim(); },
    })),
    h("div.checks", check("allowsChanges", "Allow changed tool calls"), check("live", "Execute all tools")), picker);
  return [form, () => [options.subject ?? own, options.other].filter(Boolean)];
}

function summaryView(suite) {
  const rows = suite.cases.map((each) => suite.results.get(each)).filter(Boolean);
  if (!rows.length) return null;
  const column = (index) => rows.map((row) => row[index]);
  const usage = (index) => Object.fromEntries(["tokens_in", "tokens_out", "cost"].map((name) =>
    [name, column(index).reduce((sum, result) => sum + (result?.usage?.[name] ?? 0), 0)]));
  const figure = (title, of) => [title, of(0), suite.sides[1] && `${of(1)} with ${suite.sides[1].title}`];
  const count = (passed) => (index) => column(index).filter(hasEndedAs(passed)).length;
  return [
    suite.isRunning && h("progress", { max: suite.total, value: suite.done, "aria-label": "Finished runs" }),
    h("div", { role: "status" }, stats([
      figure("Passed", (index) => `${count(true)(index)} of ${rows.length}`), figure("Failed", (index) => String(count(false)(index))),
      figure("Tokens", (index) => format.tokens(usage(index))), figure("Cost", (index) => format.cost(usage(index))),
    ])),
  ];
}

function listView(suite, view, draw) {
  if (!suite.cases.length) {
    return empty("evaluate", "No cases yet", "Choose Save as case on a run, or open a file in JSON Lines, YAML or CSV.");
  }
  const hasResults = suite.cases.some((each) => suite.results.has(each));
  const shown = suite.cases.filter((each) => view.filter === "all" || !hasResults || suite.results.get(each)?.some(hasEndedAs(false)));
  const change = (changes) => {
    Object.assign(view, changes);
    draw();
  };
  const save = (title, action) => h("button", { "data-key": title, onclick: action }, icon("download"), h("span", title));
  const clear = async () => {
    if (await confirmed("Remove all cases?", "This browser forgets them. Their runs stay.", "Remove")) suite.change(() => []);
  };
  return [
    h("header", h("h2", format.counted(suite.cases.length, "case")),
      hasResults && tabs([["all", "All"], ["failed", "Failed"]], view.filter, (filter) => change({ filter }))),
    h("div", shown.slice(0, view.count).map((each) => caseView(suite, each, view, draw)),
      !shown.length && h("p.padded.muted", "No case has failed.")),
    h("footer.row",
      shown.length > view.count && h("button", { onclick: () => change({ count: view.count + PAGE_SIZE }) }, "Show more"),
      save("Download cases", () =>
        download(`${suite.agent}-cases.jsonl`, suite.cases.map((each) => `${JSON.stringify(each)}\n`).join(""), "application/jsonl")),
      hasResults && save("Download results", () => downloadCSV(`${suite.agent}-results.csv`, resultRows(suite))),
      hasResults && h("a.button", { href: withQuery("#/runs", { label: `eval=${suite.label}` }) }, "Show runs"),
      h("button.danger", { "data-key": "clear", disabled: suite.isRunning, onclick: clear }, "Remove all")),
  ];
}

const resultRows = (suite) => [
  ["case", "agent", "result", "reasons", "input", "output", "tools", "run", "tokens", "cost", "seconds"],
  ...suite.cases.flatMap((each) => (suite.results.get(each) ?? []).map((result, index) => [
    titleOf(each), suite.sides[index].title, ...(result?.failures ? [
      result.passed ? "pass" : "fail", reasonsOf(result).join("\n"), each.input, result.output, result.tools.join(", "), result.run,
      result.usage && result.usage.tokens_in + result.usage.tokens_out, result.usage?.cost, result.usage && result.milliseconds / 1000,
    ] : ["skipped", "", each.input]),
  ])),
];

function resultBadge(result, suite) {
  const [tone, title] = result?.isRunning ? ["busy", "Running"] : result ? (result.passed ? ["good", "Passed"] : ["bad", "Failed"])
    : ["idle", suite.isRunning ? "Waiting" : "Not run"];
  return h("span.badge", { class: tone }, title);
}

function caseView(suite, each, view, draw) {
  const results = suite.results.get(each) ?? [null];
  const isOpen = view.open.has(each);
  const toggle = () => {
    if (!view.open.delete(each)) view.open.add(each);
    draw();
  };
  const reasons = results[0]?.failures ? reasonsOf(results[0]) : [];
  const tools = each.recorded?.filter((entry) => "tool" in entry);
  return h("article.case",
    h("button.summary", { "aria-expanded": String(isOpen), onclick: toggle },
      resultBadge(results[0], suite),
      h("span.title", h("span.clip", titleOf(each)), !isOpen && reasons[0] && h("small.clip.muted", reasons[0])),
      h("span.row.end.marks",
        results.length > 1 && [h("small.muted", suite.sides[1].title), resultBadge(results[1], suite)],
        tag(tools && !suite.options.live ? format.counted(tools.length, "recorded call") : "tools execute"))),
    isOpen && h("div.stack.details",
      h("div", { class: results.length > 1 ? "halves" : "stack" },
        results.map((result, index) => result?.failures && resultView(result, results.length > 1 && suite.sides[index].title))),
      facts([
        ["Input", value(each.input)], ["Earlier", each.history && value(each.history)],
        ["Expects", Object.keys(each.expect ?? {}).length ? value(each.expect) : "That the run completes"],
        ["Recorded", each.recorded?.length && value(each.recorded)],
        ["Saved from", each.source?.run && h("a.mono", { href: url`#/runs/${each.source.run}` }, format.shortID(String(each.source.run)))],
      ]),
      h("div.row",
        h("button", { disabled: suite.isRunning, onclick: () => edit(suite, each) }, "Edit"),
        h("button.danger", {
          disabled: suite.isRunning, onclick: () => suite.change((cases) => cases.filter((other) => other !== each)),
        }, "Remove"))));
}

function resultView(result, title) {
  const places = new Map(result.differences.filter(({ run }) => run).map((each) => [each.message, each]));
  const reason = (text) => h("li", text, " ", places.has(text)
    && h("a", { href: withQuery(url`#/runs/${places.get(text).run}`, { step: places.get(text).step }) }, "Show step"));
  return h("div.stack.result", title && h("h3", title),
    reasonsOf(result).length > 0 && h("ul.notice", { class: result.passed ? "warn" : "bad" }, reasonsOf(result).map(reason)),
    facts([
      ["Output", result.output !== undefined && value(result.output)], ["Tools", result.tools.join(", ")],
      ["Run", result.run && [h("a.mono", { href: url`#/runs/${result.run}` }, format.shortID(result.run)), h("span.muted", [
        "", format.duration(result.milliseconds), format.tokensInAndOut(result.usage), result.usage.cost && `cost ${format.cost(result.usage)}`,
      ].filter((part, index) => part || !index).join(" · "))]],
    ]));
}

/** A dialog that changes a case, or adds one. The node checks the text. */
function edit(suite, old) {
  const title = old ? "Edit case" : "Add case";
  const [text, error] = [h("textarea.mono", { rows: 16, spellcheck: "false" }, JSON.stringify(old ?? EXAMPLE, null, 2)), h("div.stack")];
  const onsubmit = async (event) => {
    event.preventDefault();
    try {
      const { cases } = await read(text.value, "case.yaml");
      suite.change((known) => (known.includes(old) ? known.flatMap((each) => (each === old ? cases : [each])) : [...known, ...cases]));
      dialog.close();
    } catch (caught) {
      patch(error, problem(caught));
    }
  };
  const dialog = h("dialog.case-editor", { "aria-label": title, onclose: () => dialog.remove() }, h("form.stack", { onsubmit },
    h("h2", title), h("label.field", h("span", "The case, as JSON or YAML"), text),
    h("p.muted.small", "expect takes contains, equals, matches, schema, tools, judge and similar."), error,
    h("div.row.end", h("button", { type: "button", onclick: () => dialog.close() }, "Go back"), h("button.primary", "Save"))));
  document.body.appendChild(dialog).showModal();
}
