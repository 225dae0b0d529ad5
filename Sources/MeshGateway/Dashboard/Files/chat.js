// A conversation with an agent. It is a session, which the tab remembers.

import { absent, api, follow, hasEnded, randomID, url } from "./api.js";
import { acceptDrops, Attachments, fileChip, filePicker } from "./attachments.js";
import { h, patch, throttled } from "./dom.js";
import { offeredFiles, runFileTree } from "./files.js";
import { field, jsonOrText, simplified } from "./form.js";
import * as format from "./format.js";
import { showQuestions } from "./inbox.js";
import { markdown } from "./markdown.js";
import { runImages } from "./preview.js";
import { stepTitle, Trace } from "./trace.js";
import { badge, empty, icon, problem, problemArea, tone } from "./widgets.js";

/** A reload shows the files of this many earlier replies. */
const REPLIES_WITH_FILES = 10;

const storageKey = (agent) => `session/${agent}`;

/** The agent's page will show this session of the caller. */
export const continueSession = (agent, session) => sessionStorage.setItem(storageKey(agent), session);

export const isJSON = (text) => /^\s*[[{]/.test(text) && typeof jsonOrText(text) !== "string";

/** A message and its files. Only an assistant's text is Markdown. */
function bubble(role, content, files = []) {
  const style = typeof content !== "string" || isJSON(content) ? "mono" : role === "assistant" ? "markdown" : "prose";
  return [
    files.length > 0 && h("div.row.end", files.map((file) => fileChip(file))),
    content !== "" && h("div.bubble", { class: `${role} ${style}` }, style === "markdown" ? markdown(content) : format.text(content)),
  ].filter(Boolean);
}

/** The images that came with a run's message. */
const sentImages = (run) => h("div.sent", runImages(run, (file) => !file.step));

/** The reasoning of a run's model steps. It is open while the model thinks, until the user decides otherwise. */
class Reasoning {
  #texts = new Map();
  #isChosen = false;
  #body = h("div.markdown", { tabindex: 0 });
  element = h("details.reasoning", { hidden: true }, h("summary", { onclick: () => { this.#isChosen = true; } }, "Reasoning"), this.#body);

  receive(name, { run, step, data }) {
    const key = `${run}/${step}`;
    if (name === "reasoning") this.#texts.set(key, (this.#texts.get(key) ?? "") + data);
    else if (name === "reset") this.#texts.delete(key);
  }

  /** A step that has ended before the page listened streams none, but its record may have it. */
  async complete(steps, signal) {
    const missed = steps.filter(({ kind, run, key }) => kind === "model" && !this.#texts.has(`${run}/${key}`)).slice(-8);
    const records = await Promise.all(missed.map(({ run, key }) => api(url`/v1/runs/${run}/steps/${key}`, { signal }).catch(() => null)));
    const found = missed.map(({ run, key }, index) => [`${run}/${key}`, records[index]?.output?.reasoning]);
    this.#texts = new Map([...found.filter(([, text]) => typeof text === "string"), ...this.#texts]);
  }

  render(isOpen) {
    const text = [...this.#texts.values()].join("\n\n").trim();
    const isAtEnd = this.#body.scrollHeight - this.#body.scrollTop - this.#body.clientHeight < 30;
    this.element.hidden = !text;
    if (!this.#isChosen) this.element.open = isOpen;
    patch(this.#body, markdown(text));
    if (isAtEnd && isOpen) this.#body.scrollTop = this.#body.scrollHeight;
  }
}

function reply(run, trace) {
  const content = run.ended ? run.output : trace.streamed(run.id);
  const steps = trace.steps(run.id).filter((step) => step.kind !== "model" && step.kind !== "question").slice(-12);
  return [
    h("div.row", steps.map((step) => h("span.badge", { class: tone(step.status) }, stepTitle(step)))),
    content !== null && bubble("assistant", content),
    run.status === "failed" && problem(run.error),
    h("div.row.small.muted", run.status !== "completed" && badge(run.status),
      run.status === "pending" && run.waiting_for && h("span", `Waiting for ${run.waiting_for}`),
      run.ended && h("span", format.elapsed(run.created, run.ended)),
      run.usage.tokens_out > 0 && h("span", `${format.tokens(run.usage)} tokens`),
      h("a", { href: url`#/runs/${run.id}` }, "View run")),
  ];
}

/** A text box, or a form if the agent takes structured input. */
function composer(schema, submit) {
  const { type, properties, enum: choices } = simplified(schema);
  if (properties || choices || (type && type !== "string")) return field(schema, "Input");
  const onkeydown = (event) => {
    if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    submit();
  };
  const element = h("textarea", { rows: 1, required: true, placeholder: "Send a message", "aria-label": "Message", onkeydown });
  // An agent that takes any value gets a JSON object or list as such.
  return { element, read: () => (!type && /^\s*[[{]/.test(element.value) ? jsonOrText(element.value) : element.value) };
}

/**
 * `agent` is a contract. With `draft`, a message goes to `draft.path()` with the further fields of `draft.extra()`, and
 * the tab does not remember the session.
 */
export function chat(agent, pageSignal, draft) {
  const log = h("div.log", { role: "log", tabindex: 0, "aria-label": "Conversation" });
  const [problems, report] = problemArea();
  const input = composer(agent.input_schema, () => form.requestSubmit());
  const send = h("button.primary", "Send");
  const stop = h("button", { type: "button", hidden: true }, "Stop");
  // Files may come without a text.
  const attachments = new Attachments(report, () => { input.element.required = attachments.files.length === 0; });
  const takesFiles = agent.kind !== "Workflow";
  const take = (files) => (takesFiles ? attachments.add(files) : report({ message: "A Workflow takes no files" }));
  const picker = filePicker(take);
  const attach = takesFiles && h("button.plain",
    { type: "button", title: "Attach files", "aria-label": "Attach files", onclick: () => picker.click() }, icon("attach"));
  const form = h("form.composer", { onsubmit, onpaste }, input.element, attach, send, stop, picker);
  const title = h("h2.clip");
  // `turns` are the run that is shown, and those that were sent during it. `replyStart` is the first element of its reply.
  let session, controller, signal, lastRequest, turns, replyStart;

  function onpaste(event) {
    const { files, types } = event.clipboardData;
    // Spreadsheets and word processors put a picture of the copied text beside it.
    if (files.length === 0 || (types.includes("text/html") && types.includes("text/plain"))) return;
    event.preventDefault();
    take([...files]);
  }

  function setBusy(isBusy) {
    [send.hidden, stop.hidden] = [isBusy && Boolean(draft), !isBusy];
  }

  /** Follows the end of the log, unless the user has scrolled up. */
  function changeLog(change) {
    const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 60;
    log.querySelector(".empty")?.remove();
    change();
    if (isAtEnd) log.scrollTop = log.scrollHeight;
  }

  log.addEventListener("grown", ({ detail: height }) => {
    if (log.scrollHeight - log.scrollTop - log.clientHeight < height + 60) log.scrollTop = log.scrollHeight;
  });

  async function watch(run) {
    const [trace, content, questions, current] = [new Trace(), h("div.reply"), h("div.stack"), signal];
    const [reasoning, files] = [new Reasoning(), runFileTree(current)];
    replyStart = reasoning.element;
    let listed;
    const showFiles = async () => {
      const wanted = JSON.stringify(run.files);
      if (wanted === listed) return;
      listed = wanted;
      const offered = await offeredFiles(run, current);
      if (wanted === listed && !current.aborted) changeLog(() => files.show(offered));
    };
    const render = () => current.aborted || changeLog(() => {
      reasoning.render(!run.ended);
      patch(content, reply(run, trace));
      showFiles();
      showQuestions(questions, run);
    });
    const renderSoon = throttled(render, 50);
    const refreshSoon = throttled(async () => {
      if (run.ended || current.aborted) return;
      const view = await api(url`/v1/runs/${run.id}`, { signal: current }).catch(() => refreshSoon());
      if (view && !run.ended) run = view;
      render();
    }, 400);
    changeLog(() => log.append(sentImages(run), ...bubble("user", run.input, run.files?.filter(({ step }) => !step)), reasoning.element, content, files.element, questions));
    render();
    log.scrollTop = log.scrollHeight;
    setBusy(true);
    stop.onclick = () => api(url`/v1/runs/${run.id}/cancel`, { body: {} }).catch(report);
    addEventListener("answered", refreshSoon, { signal: current });
    const receive = (name, event) => {
      trace.receive(name, event);
      reasoning.receive(name, event);
      if (event.run === run.id && hasEnded(name)) run = event.data;
      else if (name !== "chunk" && name !== "reasoning") refreshSoon();
      renderSoon();
    };
    await follow(run.id, current, receive, report);
    while (run.continued_as && !current.aborted) {
      const next = await api(url`/v1/runs/${run.id}?follow=true`, { signal: current }).catch((error) => void report(error));
      if (!next) break;
      run = next;
      await follow(run.id, current, receive, report);
    }
    removeEventListener("answered", refreshSoon);
    if (!current.aborted) reasoning.complete(trace.steps(run.id), current).then(render);
    return run;
  }

  /** A message that is sent during a turn stands above that turn's reply. If the turn does not take it, it moves below. */
  async function show(run) {
    const [current, own] = [signal, turns];
    const early = own.length > 0 ? bubble("user", run.input, run.files) : [];
    if (own.push({ run, early }) > 1) return changeLog(() => replyStart.before(...early));
    for (let last = null; own.length > 0; own.shift()) {
      let next = own[0].run;
      if (last) next = await api(url`/v1/runs/${next.id}`, { signal: current }).catch(() => next);
      if (current.aborted) return;
      if (last && next.joined === last.id && (next.status !== "failed" || last.status === "failed")) continue;
      for (const element of own[0].early) element.remove();
      last = await watch(next);
    }
    if (!current.aborted) setBusy(false);
  }

  async function onsubmit(event) {
    event.preventDefault();
    if (send.hidden || send.disabled) return;
    const [current, files] = [signal, attachments.files];
    send.disabled = true;
    try {
      const body = { ...await draft?.extra(), input: input.read(), session };
      if (files.length) body.files = await attachments.encoded();
      // Sending the same message again after an error attaches to the run that the first request may have started.
      const text = JSON.stringify(body);
      if (lastRequest?.text !== text) lastRequest = { text, key: randomID() };
      const headers = { Prefer: "respond-async", "Idempotency-Key": lastRequest.key };
      if (turns.length > 0) body.on_busy = "steer";
      const run = await api(draft?.path() ?? url`/v1/agents/${agent.name}/run`, { body, headers });
      lastRequest = null;
      report(null);
      form.reset();
      attachments.remove(files);
      if (current.aborted) return;
      if (!draft) continueSession(agent.name, session);
      show(run);
    } catch (error) {
      report(error);
    } finally {
      send.disabled = false;
    }
  }

  async function restore(current) {
    const path = url`/v1/agents/${agent.name}/sessions/${session}`;
    const replies = new Map();
    let view = { next: "0" };
    while (view?.next) {
      view = await api(path + url`?after=${view.next}`, { signal: current }).catch(absent);
      if (view?.title) title.textContent = view.title;
      const said = view?.messages.filter(({ role }) => role === "user" || role === "assistant");
      if (!said) break;
      changeLog(() => {
        for (const { role, content, files, run } of said) {
          if (role === "user" && run && files) log.append(sentImages({ id: run, files }));
          log.append(...bubble(role, content, files));
          if (role === "assistant" && run) replies.set(run, log.lastElementChild);
        }
      });
    }
    if (view?.running) show(await api(url`/v1/runs/${view.running}`, { signal: current }));
    for (const [id, last] of [...replies].slice(-REPLIES_WITH_FILES).reverse()) {
      const [run, files] = [await api(url`/v1/runs/${id}?steps=0`, { signal: current }).catch(absent), runFileTree(current)];
      files.show(run ? await offeredFiles(run, current) : []);
      changeLog(() => last.after(files.element));
    }
  }

  function open(saved) {
    controller?.abort();
    controller = new AbortController();
    const current = (signal = AbortSignal.any([pageSignal, controller.signal]));
    session = saved ?? `ui-${randomID()}`;
    [turns, title.textContent] = [[], "Chat"];
    if (!saved && !draft) sessionStorage.removeItem(storageKey(agent.name));
    log.replaceChildren(empty("agents", `Try ${agent.name}`, "Each message starts a real run, with the agent's models and tools."));
    report(null);
    setBusy(false);
    if (saved) restore(current).catch((error) => current.aborted || report(error));
  }

  open(draft ? null : sessionStorage.getItem(storageKey(agent.name)));
  const element = h("section.card.chat",
    h("header", title, h("button", { onclick: () => open() }, "New conversation")), log, problems, attachments.element, form);
  acceptDrops(element, take);
  return element;
}
