// What a new draft begins with: an empty agent or flow, or the agent of a project in cluster/templates.

import { api, send, url } from "./api.js";
import { h } from "./dom.js";
import { download } from "./download.js";
import { card, table } from "./widgets.js";

const BLANKS = new Map([
  ["Agent", `apiVersion: meshnode/v1
kind: Agent
metadata:
  name: my-agent
spec:
  prompts:
    system: You are a helpful assistant.
  model:
    primary:
      provider: openai_compat
      endpoint: http://127.0.0.1:8080/v1
      model: small
`],
  ["Flow", `apiVersion: meshnode/v1
kind: Flow
metadata:
  name: my-flow
spec:
  flow:
    - map: input
`],
]);

const ORDER = { type: "integer", required: true };
const standIn = (index, result, description, parameters) =>
  Object.entries({ type: "exec", command: ["echo", result], description, parameters })
    .map(([field, value]) => ({ path: ["spec", "tools", index, field], value }));

/** A draft has no other files, so `edits` take out what needs them. `needs` is a definition to apply first. */
const PROJECTS = new Map(Object.entries({
  support: {
    title: "Support with an approval",
    description: "Looks up orders, and asks a person before a large refund.",
    note: "Its tools are stand-ins that print a fixed text. Replace them with your own, such as webhooks.",
    edits: [
      ...standIn(0, "The order cost 450, and was lost in the mail.", "Looks up an order.", { order: ORDER }),
      ...standIn(1, "Refunded.", "Refunds an order.", { order: ORDER, amount: { type: "number", required: true } }),
    ],
  },
  chat: {
    title: "A web chat",
    description: "Keeps notes in files, and lets the user approve each change.",
    note: "The project also has the web page and its backend.",
  },
  batch: {
    title: "A batch",
    description: "Labels a support ticket, with schemas for a row and its result.",
    note: "Once it is applied, 'meshnode run classify --each FILE' runs it for each row of a file.",
  },
  documents: {
    title: "Answers from documents",
    description: "Answers questions from the passages that a search finds.",
    note: "It needs the pipeline below. Apply that with 'meshnode apply', and add files on the page Documents.",
    needs: "pipeline.yaml",
  },
  analyst: {
    title: "An analyst",
    description: "Runs code on the files of its session, and writes reports.",
    note: "Its code needs a node with a sandbox. The project also has a skill, which a draft cannot hold.",
    edits: [{ path: ["spec", "skills"], remove: true }],
  },
  coder: {
    title: "A coder",
    description: "Fixes the bug of a ticket on Gitea or GitHub, gets a pull request, and answers reviews.",
    note: "Name your git server, repositories and users in its channel, and store the secret forge. It needs a node with a sandbox.",
  },
}));

export const isTemplate = (name) => BLANKS.has(name) || PROJECTS.has(name);
export const templateTitle = (name) => PROJECTS.get(name)?.title ?? `New ${name.toLowerCase()}`;

export const templateList = () => card("Templates", table([
  ["Name", ([name, { title }]) => h("a.cover", { href: url`#/builder?new=${name}` }, h("strong", title))],
  ["Description", ([, { description }]) => h("span.muted", description), "fill wide"],
], [...PROJECTS]));

/** Resolves to the template's `definition`, and to `advice`, an element that says what else it needs. */
export async function loadTemplate(name, signal) {
  if (BLANKS.has(name)) return { definition: BLANKS.get(name) };
  const { note, edits, needs } = PROJECTS.get(name);
  const read = async (file) => (await send(`/ui/template-${name}-${file}`, { signal })).text();
  const { definition } = await api("/v1/drafts", { body: { definition: await read("agent.yaml"), edits }, signal });
  const needed = needs && await read(needs);
  const advice = h("section.card.advice", { "aria-label": "About this template" },
    h("p", note),
    needed && h("pre", needed),
    needed && h("button", { onclick: () => download(needs, needed, "application/yaml") }, `Download ${needs}`),
    h("p.muted.small", "For the whole project, run ", h("code", `meshnode new project NAME --template ${name}`)));
  return { definition, advice };
}
