// One actor: its turn, mailbox, timers, dead letters and runs, and the repairs of a turn that is stuck.

import { methodForms } from "./actor-methods.js";
import { isReachable, spelled, typeOf } from "./actor-path.js";
import { liveState } from "./actor-state.js";
import { actorTables } from "./actor-tables.js";
import { api, listRuns, poll, url, withQuery } from "./api.js";
import { actionButton, liveArea } from "./controls.js";
import { h, patch } from "./dom.js";
import * as format from "./format.js";
import { badge, card, confirmed, facts, heading, loading, notice, problemArea, runBadge, table, time, value } from "./widgets.js";

const ROWS_MAX = 50;
const RECORD_PAGES_MAX = 8;

/** The method that a message or a timer calls, or else the start of its body. */
function brief({ body, body_base64: encoded }) {
  if (encoded) return "Binary data";
  const line = typeof body?.$method === "string" ? `${body.$method} ${format.text(body.args ?? {}, 0)}` : format.text(body, 0);
  return format.clip(line, 60) || "Empty";
}

const content = (record) => h("details", h("summary.mono.breaks", brief(record)),
  value(record.body_base64 ? `Base64: ${record.body_base64}` : record.body));

const MESSAGE_COLUMNS = [
  ["Message", content],
  ["Sender", ({ sender }) => h("span", { title: sender }, format.clip(sender || "–", 24)), "wide nowrap"],
  ["Kind", (message) => message.kind, "number"],
];
const TIMER_COLUMNS = [
  ["Name", (timer) => [h("span.breaks", timer.name ?? "Delayed message"),
    h("p.muted.small", timer.cron ?? (timer.every_ms && `Every ${format.duration(timer.every_ms)}`))]],
  ["Message", content],
  ["Due", (timer) => time(timer.due_ms), "number"],
];
const LETTER_COLUMNS = [
  ["Message", (letter) => h("code", letter.method ?? letter.kind ?? letter.id), "nowrap"],
  ["Reason", (letter) => h("span.breaks", format.clip(letter.reason, 300))],
  ["When", (letter) => time(letter.at), "number"],
];
const RUN_COLUMNS = [
  ["Run", (run) => h("a.cover", { href: url`#/runs/${run.id}` }, h("strong.clip", run.agent),
    h("span.mono.muted.small", format.shortID(run.id)))],
  ["Status", runBadge],
  ["Started", (run) => time(run.created), "number"],
];

/** `isPartial` says that the node may have more than `items`. */
function listCard(title, columns, items, isPartial, ...footer) {
  const isCut = isPartial || items.length > ROWS_MAX;
  return card(title,
    items.length ? table(columns, items.slice(0, ROWS_MAX), (item) => item.id ?? item.name) : !isCut && h("p.padded.muted", "None."),
    (isCut || footer.some(Boolean)) && h("footer.row.apart", h("span.muted", isCut && "This list may be incomplete."), footer));
}

/** The node sends the state first, then the timers, the mailbox and the rows. */
async function storedData(path, signal) {
  const [keys, timers, mailbox] = [new Set(), [], []];
  let after, isImporting;
  for (let page = 0; page < RECORD_PAGES_MAX && mailbox.length < ROWS_MAX; page++) {
    const { records, next } = await api(withQuery(`/v1/actors${path}`, { after }), { signal });
    for (const record of records) {
      if (record.type === "state") keys.add(record.key);
      else if (record.type === "unfinished_import") isImporting = true;
      else if (record.type !== "row") ("due_ms" in record ? timers : mailbox).push(record);
    }
    after = records.at(-1)?.type === "row" ? null : next;
    if (!after) break;
  }
  return { keys, timers: timers.sort((a, b) => a.due_ms - b.due_ms), mailbox, isPartial: Boolean(after), isImporting };
}

/** Undefined for an actor that is not active and has no data. A path sorts before all others that begin with it. */
async function listed(path, signal) {
  const { actors } = await api(withQuery("/v1/actor-list", { prefix: path, limit: 1 }), { signal });
  return actors.find((actor) => actor.path === path);
}

const turnFacts = (actor) => h("section.card.padded", facts([
  ["Stuck because", actor.stuck && h("strong.failure", actor.stuck)],
  ["Waiting", actor.depth > 0 && format.counted(actor.depth, "message")],
  ["Turn", actor.turn_age_ms != null && `Running for ${format.duration(actor.turn_age_ms)}`],
  ["Attempt", actor.attempt > 0 && format.number(actor.attempt)],
  ["Last error", actor.last_error && h("span.prose", actor.last_error)],
  ["Worker", actor.worker],
  ["Node", actor.node],
]));

export function actorPage({ name, caller, signal }) {
  const path = spelled(name);
  if (!isReachable(path)) {
    return notice("warn", "A browser cannot reach this actor",
      ["Its path has the segment . or .., so use ", h("code", "meshnode state"), "."]);
  }
  const [top, queues] = [h("div.stack", loading()), h("div.stack")];
  const [problems, report] = problemArea(top);
  const [repairProblems, reportRepair] = problemArea();
  const history = liveArea(signal, 5000);
  const methods = methodForms(path, () => [refresh(), history.refresh()]);
  const body = h("div.halves.top");
  let type, storedKeys;

  async function repair(verb, done, message) {
    await api(withQuery(`/v1/actors${path}:${verb}`, { message }), { method: "POST" });
    refresh();
    history.refresh();
    return done;
  }

  async function retry(actor) {
    const consequence = "The turn is cut off, and starts again. What it has done outside the actor may happen twice.";
    if (actor?.turn_age_ms != null && !(await confirmed("Retry the running turn?", consequence, "Retry"))) return null;
    return repair("retry", "Retrying the message");
  }

  async function skip(mailbox) {
    const [first] = mailbox;
    // A message of a higher priority is listed first, though another may be the one that holds up the actor.
    const isKnown = mailbox.every(({ priority }) => priority === first.priority);
    const consequence = [isKnown ? h("code", brief(first)) : "The message that holds up the others",
      " is not processed, and becomes a dead letter. A caller that waits for it gets an error."];
    if (!(await confirmed("Skip this message?", consequence, "Skip"))) return null;
    // The actor may have gone on while the dialog was open.
    if ((await storedData(path, signal)).mailbox[0]?.id !== first.id) {
      throw { message: "Nothing was skipped", hint: "That message is no longer the first in the mailbox." };
    }
    return repair("skip", "Skipped the message", isKnown ? first.id : null);
  }

  const showHistory = () => history.show(async (current) => {
    // Dead letters belong to no namespace.
    const [letters, { runs, next }] = await Promise.all([
      !caller?.namespace && api(withQuery("/v1/deadletters", { prefix: path, limit: 256 }), { signal: current }),
      listRuns({ actor: path }, ROWS_MAX, current),
    ]);
    const own = letters ? letters.dead_letters.filter((letter) => letter.path === path) : [];
    const isPartial = letters && Boolean(letters.next || letters.missing.length || letters.leaderless);
    return [
      letters && listCard("Dead letters", LETTER_COLUMNS, own, isPartial,
        (own.length > 0 || isPartial) && h("a", { href: url`#/deadletters?prefix=${path}` }, "Open in Dead letters")),
      listCard("Runs that it has started", RUN_COLUMNS, runs, Boolean(next)),
    ];
  });

  const refresh = poll(signal, 2000, async () => {
    const [actor, { keys, timers, mailbox, isPartial, isImporting }] = await Promise.all([listed(path, signal), storedData(path, signal)]);
    storedKeys = keys;
    if (!body.hasChildNodes()) {
      body.append(h("div.stack", liveState(path, (key) => storedKeys.has(key), signal),
        actorTables(path, () => type?.version, signal), methods.element),
        h("div.stack", queues, history.element));
      showHistory();
    }
    patch(top,
      heading([path, badge(actor?.stuck ? "stuck" : (actor?.state ?? "idle"))], type?.description,
        (mailbox.length > 0 || actor?.turn_age_ms != null) && actionButton("button", "Retry", reportRepair, () => retry(actor)),
        mailbox.length > 0 && actionButton("button.danger", "Skip", reportRepair, () => skip(mailbox))),
      h("div.stack", actor?.stuck && turnFacts(actor), isImporting && notice("warn", "The import of this actor is unfinished",
        ["It takes no turns until ", h("code", "meshnode state import"), " has stored all its records."])));
    patch(queues, h("div.stack", actor && !actor.stuck && turnFacts(actor)),
      listCard("Mailbox", MESSAGE_COLUMNS, mailbox, isPartial),
      listCard("Timers", TIMER_COLUMNS, timers, isPartial && !mailbox.length));
  }, report);

  const trail = h("p.small", h("a", { href: "#/actors" }, "Actors"));
  const [typeProblems, reportType] = problemArea();
  poll(signal, 10_000, async () => {
    type = typeOf(path, (await api("/v1/actor-types", { signal })).types);
    patch(trail, h("a", { href: "#/actors" }, "Actors"),
      type && [h("span.muted", " / "), h("a", { href: url`#/actors/${type.name}` }, type.name)]);
    methods.show(type?.methods ?? []);
  }, (error) => reportType(problems.hasChildNodes() ? null : error));
  return [trail, problems, top, repairProblems, body, typeProblems];
}
