// A conversation with an agent. It is a session, which the tab remembers.

import { absent, api, follow, hasEnded, randomID, url } from "./api.js";
import { h, patch, throttled } from "./dom.js";
import { field, jsonOrText, simplified } from "./form.js";
import * as format from "./format.js";
import { showQuestions } from "./inbox.js";
import { stepTitle, Trace } from "./trace.js";
import { badge, empty, problem, problemArea, tone } from "./widgets.js";

const bubble = (role, content) =>
  h("div.bubble", { class: `${role} ${typeof content === "string" ? "prose" : "mono"}` }, format.text(content));

function reply(run, trace) {
  const content = run.ended ? run.output : trace.streamed(run.id);
  const steps = trace.steps(run.id).filter((step) => step.kind !== "model" && step.kind !== "question").slice(-12);
  return [
    h("div.row", steps.map((step) => h("span.badge", { class: tone(step.status) }, stepTitle(step)))),
    content !== null && content !== "" && bubble("assistant", content),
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

export function chat(agent, pageSignal) {
  const storageKey = `session/${agent.name}`;
  const log = h("div.log", { role: "log", tabindex: 0, "aria-label": "Conversation" });
  const [problems, report] = problemArea();
  const input = composer(agent.input_schema, () => form.requestSubmit());
  const send = h("button.primary", "Send");
  const stop = h("button", { type: "button", hidden: true }, "Stop");
  const form = h("form.composer", { onsubmit }, input.element, send, stop);
  let session, controller, signal, lastRequest;

  function setBusy(isBusy) {
    [send.hidden, stop.hidden] = [isBusy, !isBusy];
  }

  /** Follows the end of the log, unless the user has scrolled up. */
  function changeLog(change) {
    const isAtEnd = log.scrollHeight - log.scrollTop - log.clientHeight < 60;
    log.querySelector(".empty")?.remove();
    change();
    if (isAtEnd) log.scrollTop = log.scrollHeight;
  }

  async function watch(run) {
    const [trace, content, questions, current] = [new Trace(), h("div.reply"), h("div.stack"), signal];
    const render = () => current.aborted || changeLog(() => {
      patch(content, reply(run, trace));
      showQuestions(questions, run);
    });
    const renderSoon = throttled(render, 50);
    const refreshSoon = throttled(async () => {
      if (run.ended || current.aborted) return;
      const view = await api(url`/v1/runs/${run.id}`, { signal: current }).catch(() => refreshSoon());
      if (view && !run.ended) run = view;
      render();
    }, 400);
    changeLog(() => log.append(bubble("user", run.input), content, questions));
    render();
    log.scrollTop = log.scrollHeight;
    setBusy(true);
    stop.onclick = () => api(url`/v1/runs/${run.id}/cancel`, { body: {} }).catch(report);
    addEventListener("answered", refreshSoon, { signal: current });
    await follow(run.id, current, (name, event) => {
      trace.receive(name, event);
      if (event.run === run.id && hasEnded(name)) run = event.data;
      else if (name !== "chunk" && name !== "reasoning") refreshSoon();
      renderSoon();
    }, report);
    if (!current.aborted) setBusy(false);
  }

  async function onsubmit(event) {
    event.preventDefault();
    if (send.hidden || send.disabled) return;
    const [body, current] = [{ input: input.read(), session }, signal];
    // Sending the same message again after an error attaches to the run that the first request may have started.
    if (lastRequest?.text !== JSON.stringify(body)) lastRequest = { text: JSON.stringify(body), key: randomID() };
    send.disabled = true;
    try {
      const headers = { Prefer: "respond-async", "Idempotency-Key": lastRequest.key };
      const run = await api(url`/v1/agents/${agent.name}/run`, { body, headers });
      lastRequest = null;
      report(null);
      form.reset();
      if (current.aborted) return;
      sessionStorage.setItem(storageKey, session);
      watch(run);
    } catch (error) {
      report(error);
    } finally {
      send.disabled = false;
    }
  }

  async function restore(current) {
    const path = url`/v1/agents/${agent.name}/sessions/${session}`;
    let view = { next: "0" };
    while (view?.next) {
      view = await api(path + url`?after=${view.next}`, { signal: current }).catch(absent);
      const said = view?.messages.filter(({ role, content }) => content && (role === "user" || role === "assistant"));
      if (said) changeLog(() => log.append(...said.map(({ role, content }) => bubble(role, content))));
    }
    if (view?.running) watch(await api(url`/v1/runs/${view.running}`, { signal: current }));
  }

  function open(saved) {
    controller?.abort();
    controller = new AbortController();
    const current = (signal = AbortSignal.any([pageSignal, controller.signal]));
    session = saved ?? `ui-${randomID()}`;
    if (!saved) sessionStorage.removeItem(storageKey);
    log.replaceChildren(empty("agents", `Try ${agent.name}`, "Each message starts a real run, with the agent's models and tools."));
    report(null);
    setBusy(false);
    if (saved) restore(current).catch((error) => current.aborted || report(error));
  }

  open(sessionStorage.getItem(storageKey));
  return h("section.card.chat",
    h("header", h("h2", "Chat"), h("button", { onclick: () => open() }, "New conversation")), log, problems, form);
}
