// The form of a flow: its steps, and the steps within them.

import { isMapping, pathName } from "./builder-draft.js";
import { h } from "./dom.js";

const AGENT = { list: "agent-names", isRequired: true };
const EXPRESSION = { isCode: true, isWide: true, isRequired: true };

const TEMPLATES = {
  "Call an agent": { agent: "" },
  "Call a flow": { flow: "" },
  "Call a tool": { tool: "datetime_now" },
  "Compute a value": { map: "input" },
  "In parallel": { all: [{ map: "input" }] },
  "For each element": { each: { steps: [] } },
  "If … then": { branch_on: "input", then: [] },
  "Try, with a fallback": { try: [], fallback_to: [] },
  "Retry": { retry: [], max_attempts: 3 },
  "Loop": { loop: [{ map: "{done: input}" }], max_iter: 10 },
  "Ask for approval": { approval: "Go on?" },
  "Ask a question": { ask: "What next?" },
  "Wait for a signal": { receive: "ready" },
  "Sleep": { sleep: "1s" },
  "Fail": { fail: "The flow cannot go on." },
};

// By a node's key: its title, and its fields as `[key, label, how]`. `how` has the options of a text, or is a word.
const END_USER = ["end_user", "End user may answer", "flag"];
const TIMEOUT = ["timeout", "Timeout", { isNumber: true }];
const NODES = {
  agent: ["Call an agent", ["agent", "Agent", AGENT], ["timeout", "Timeout", { isNumber: true, placeholder: "30" }]],
  flow: ["Call a flow", ["flow", "Flow", AGENT]],
  tool: ["Call a tool", ["tool", "Tool", { isRequired: true }]],
  map: ["Compute a value", ["map", "Expression", EXPRESSION]],
  pure: ["Compute a value", ["pure", "Expression", EXPRESSION]],
  filter: ["Filter", ["filter", "Condition", EXPRESSION]],
  steps: ["In sequence", ["steps", "", "flow"]],
  all: ["In parallel", ["all", "", "branches"]],
  race: ["The first to end", ["race", "", "branches"]],
  zip: ["One element each", ["zip", "", "branches"]],
  at_least: ["Quorum", ["at_least", "At least", { isNumber: true, isRequired: true }], ["flows", "", "branches"]],
  each: ["For each element", ["concurrency", "At once", { isNumber: true, placeholder: "16" }], ["each", "", "flow"]],
  branch: ["By case", ["by", "By", { isCode: true }], ["branch", "", "branches"], ["otherwise", "Otherwise", "flow"]],
  branch_on: ["If … then", ["branch_on", "Condition", EXPRESSION], ["then", "Then", "flow"], ["otherwise", "Otherwise", "flow"]],
  try: ["Try", ["try", "", "flow"], ["fallback_to", "Fallback", "present"], ["recover_with", "Recover with", "present"]],
  retry: ["Retry", ["max_attempts", "Attempts", { isNumber: true, placeholder: "3" }], ["retry", "", "flow"]],
  loop: ["Loop", ["max_iter", "Iterations, at most", { isNumber: true, placeholder: "10" }], ["loop", "", "flow"]],
  and_then: ["And then", ["and_then", "", "flow"]],
  divert_to: ["Divert", ["when", "When", { isCode: true }], ["divert_to", "", "flow"]],
  approval: ["Ask for approval", ["approval", "Question", { isRequired: true }], TIMEOUT, END_USER],
  ask: ["Ask a question", ["ask", "Question", { isRequired: true }], TIMEOUT, END_USER],
  receive: ["Wait for a signal", ["receive", "Signal", { isRequired: true }], TIMEOUT],
  sleep: ["Sleep", ["sleep", "Duration", { isNumber: true, isRequired: true }]],
  fail: ["Fail", ["fail", "Message", { isWide: true, isRequired: true }]],
};

function step(fields, path, title, isFixed) {
  const value = fields.draft.get(path);
  if (Array.isArray(value)) return fields.item(path, title, flow(fields, path), { note: "In sequence", isFixed });
  if (!isMapping(value)) return fields.item(path, title, fields.text("Agent", path, AGENT), { note: "Call an agent", isFixed });
  const [note, ...parts] = NODES[Object.keys(NODES).find((key) => key in value)] ?? ["See the YAML"];
  return fields.item(path, title, parts.map(([key, label, how]) => {
    if (typeof how !== "string") return fields.text(label, [...path, key], how);
    if (how === "flag") return fields.flag(label, [...path, key], false);
    if (how === "present" && !(key in value)) return null;
    return [label && h("span.whole.slot", label), (how === "branches" ? branches : flow)(fields, [...path, key])];
  }), { note, isFixed });
}

const group = (path, ...body) => h("div.items.whole", { "data-path": pathName(path) }, body);

/** A list of steps, a single one, or nothing yet. */
function flow(fields, path, noun = "Step") {
  const value = fields.draft.get(path);
  if (isMapping(value) && Object.keys(value).join() === "steps") return flow(fields, [...path, "steps"]);
  const items = fields.items(path);
  if (!items) return group(path, step(fields, path, noun, true));
  return group(path, items.map((_, index) => step(fields, [...path, index], `${noun} ${index + 1}`)),
    fields.adder(`Add ${noun.toLowerCase()}`, TEMPLATES, [...path, items.length]));
}

function branches(fields, path) {
  const value = fields.draft.get(path);
  if (!isMapping(value)) return flow(fields, path, "Branch");
  return group(path, Object.keys(value).map((key) => step(fields, [...path, key], key)));
}

export function flowForm(fields) {
  const isWorkflow = fields.draft.get(["kind"]) === "Workflow";
  return [
    fields.section("Flow", ["metadata"],
      fields.text("Name", ["metadata", "name"], { isRequired: true }),
      fields.text("Version", ["metadata", "version"]),
      fields.text("Description", [fields.draft.get(["metadata", "description"]) ? "metadata" : "spec", "description"], { isWide: true })),
    !isWorkflow && fields.section("Steps", null, flow(fields, ["spec", "flow"])),
    fields.section("Limits", null,
      fields.number("Time limit", ["spec", "timeout_seconds"], { placeholder: isWorkflow ? "300" : "none", hint: "Seconds, or such as 2m" }),
      fields.number("Runs at once", ["spec", "max_concurrency"], { placeholder: "unlimited" })),
  ];
}
