// The issue of a tracker that a run works on.

import { api, url } from "./api.js";
import { h } from "./dom.js";
import { visible } from "./fields.js";

/** Beyond the last message of any session. */
const END = 2 ** 31 - 1;

function webAddress(text) {
  try {
    const address = new URL(text);
    return ["http:", "https:"].includes(address.protocol) && !address.username && !address.password ? address : null;
  } catch {
    return null;
  }
}

/** The ticket's title, as a link if it has an address on the web. Nothing for another run. */
export function ticketLine({ ticket, labels }) {
  if (!ticket) return null;
  const [address, title] = [webAddress(ticket.url), h("bdi", visible(ticket.title || "Ticket"))];
  return h("p.ticket",
    address ? h("a", { href: address.href, title: address.href, target: "_blank", rel: "noopener noreferrer" }, title) : title,
    " ", h("span.muted.small", visible([labels?.ticket, address?.host].filter(Boolean).join(" · "))));
}

/** A listing leaves out the ticket of a run with a large input. */
export const withTicket = async (run, signal) =>
  (run.ticket || !run.labels?.ticket ? run : api(url`/v1/runs/${run.id}?steps=0`, { signal }).catch(() => run));

/** The titles of the tickets in a list of runs. A listing has few of them, but a ticket's session has its title. */
export class TicketTitles {
  #bySession = new Map();

  constructor(redraw, signal) { Object.assign(this, { redraw, signal }); }

  of(run) {
    if (run.ticket || !run.labels?.ticket || !/^(gitea|github)_/.test(run.session)) return run.ticket?.title;
    const path = url`/v1/agents/${run.agent}/sessions/${run.session}?owner=${run.owner}&after=${END}`;
    if (!this.#bySession.has(path)) {
      this.#bySession.set(path, null);
      // Without its title, the row shows the run's input.
      api(path, { signal: this.signal }).then(({ title }) => {
        this.#bySession.set(path, title);
        this.redraw();
      }, () => {});
    }
    return this.#bySession.get(path);
  }
}
