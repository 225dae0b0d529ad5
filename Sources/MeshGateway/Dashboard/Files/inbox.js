// Questions to a person: the inbox, and the form that answers one.

import { STEPS_MAX, api, credentials, listRuns, poll, url } from "./api.js";
import { h, keyed, patch } from "./dom.js";
import { readablePrompt } from "./fields.js";
import { field, simplified } from "./form.js";
import * as format from "./format.js";
import { ticketLine, withTicket } from "./ticket.js";
import { empty, heading, loading, problemArea, toast } from "./widgets.js";

const RUNS_MAX = 100;

const keyOf = (question) => `${question.run}/${question.id}`;

/** The open questions, oldest run first. Also tells the navigation how many there are. */
export async function openQuestions(signal) {
  const { runs, next } = await listRuns({ status: "input_required", steps: STEPS_MAX }, RUNS_MAX, signal);
  // A question is listed by the run that asks and by each ancestor. The oldest of them is the root.
  const byKey = new Map();
  for (const run of runs.toReversed()) {
    for (const question of run.questions) if (!byKey.has(keyOf(question))) byKey.set(keyOf(question), { question, run });
  }
  const hasMore = Boolean(next) && runs.length >= RUNS_MAX;
  dispatchEvent(new CustomEvent("questions", { detail: byKey.size ? `${byKey.size}${hasMore ? "+" : ""}` : "" }));
  return { items: [...byKey.values()], hasMore };
}

function questionForm({ question, run }, isInInbox, signal) {
  const isApproval = simplified(question.schema).type === "boolean";
  const takesApproval = isApproval || question.schema?.anyOf?.some((choice) => choice.type === "boolean");
  const answer = isApproval ? null : field(question.schema, "Answer");
  const person = credentials.login?.name;
  const [by, comment] = [h("input", { value: person ?? localStorage.by, readonly: Boolean(person), autocomplete: "name" }), h("input")];
  const [problems, report] = problemArea();
  const ticket = h("div.stack");
  if (isInInbox) withTicket(run, signal).then((whole) => patch(ticket, ticketLine(whole)));
  let isSending = false;

  async function send(input) {
    if (isSending) return;
    isSending = true;
    if (!person) localStorage.by = by.value;
    try {
      const body = { input, question: question.id, by: by.value || null, comment: comment.value || null };
      await api(url`/v1/runs/${run.id}/resume`, { body });
      toast(isApproval ? (input ? "Approved" : "Rejected") : "Answer sent");
      dispatchEvent(new Event("answered"));
    } catch (error) {
      isSending = false;
      report(error);
      // The form is about to disappear, because the question is closed.
      if (error.status === 409) toast(format.sentence(error.message));
    }
  }

  const onsubmit = (event) => {
    event.preventDefault();
    if (answer) send(answer.read());
  };
  return h("form.card.question.stack.padded", { onsubmit, "aria-label": `Question from ${question.agent}` },
    h("div.row.apart.small",
      h("span", h("strong", question.agent), isApproval ? " asks for approval" : " asks",
        run.agent !== question.agent && ` in ${run.agent}`),
      h("span.row.muted",
        question.deadline && `Expires ${new Date(question.deadline).toLocaleString([], { dateStyle: "medium", timeStyle: "short" })}`,
        isInInbox && (run.questions_only ? h("span", `Run ${format.shortID(run.id)}`)
          : h("a", { href: url`#/runs/${run.id}` }, `Run ${format.shortID(run.id)}`)))),
    ticket, readablePrompt(question.prompt),
    answer?.element, problems,
    h("div.answer",
      h("label.field", h("span", "Your name", !person && h("span.muted", " (optional)")), by),
      h("label.field", h("span", "Comment", h("span.muted", " (optional)")), comment),
      // These two do not submit the form, so that Enter in a field never approves.
      h("div.row", takesApproval && [
        h("button.primary", { type: "button", onclick: () => send(true) }, "Approve"),
        h("button", { type: "button", onclick: () => send(false) }, "Reject"),
      ], answer && h(takesApproval ? "button" : "button.primary", "Send answer"))));
}

/** Keeps a form in `parent` for each open question of a run. */
export const showQuestions = (parent, run) =>
  keyed(parent, run.questions, keyOf, (question) => questionForm({ question, run }, false));

export function inboxPage({ signal }) {
  const [forms, note] = [h("div.stack.narrow"), h("div.stack", loading())];
  const [problems, report] = problemArea(note);
  const refresh = poll(signal, 2000, async () => {
    const { items, hasMore } = await openQuestions(signal);
    keyed(forms, items, (item) => keyOf(item.question), (item) => questionForm(item, true, signal));
    patch(note, hasMore && h("p.muted", `These are the questions of the newest ${RUNS_MAX} runs. Older ones appear as you answer.`),
      !items.length && h("div.card", empty("inbox", "No open questions",
        "A run appears here when a tool needs approval, or when an agent or a flow asks a person.")));
  }, report);
  addEventListener("answered", refresh, { signal });
  return [heading("Inbox", "Runs that wait for a person."), problems, forms, note];
}
