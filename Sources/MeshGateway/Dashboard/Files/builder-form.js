// The form of a draft, with each problem below its field.

import { isMapping } from "./builder-draft.js";
import { Fields } from "./builder-fields.js";
import { flowForm } from "./builder-flow.js";
import { h, patch } from "./dom.js";
import { empty } from "./widgets.js";

const PROVIDERS = ["openai_compat", "openai", "openai_responses", "anthropic", "azure", "ollama", "vllm", "llamacpp", "hf_tgi", "mesh"];
const PATTERNS = ["react", "plan_and_execute", "parallel_fan_out", "pipeline", "supervisor", "swarm"];
const BUILTINS = [
  "cache_store", "datetime_now", "graphql_query", "http_request", "json_transform", "rag_ingest", "rag_query", "read_file",
  "run_code", "send_webhook", "sql_query", "text_summarize", "web_scrape", "wikipedia", "workspace", "write_file",
];
const TOOLS = {
  "Webhook": { name: "", type: "webhook", url: "" },
  "Another agent": { name: "", type: "agent", agent: "" },
  "Python function": { name: "", type: "function" },
  "Built-in": { name: "datetime_now", type: "builtin" },
  "Documents (RAG)": { name: "search", type: "rag", pipeline: "" },
  "MCP server (HTTP)": { name: "", type: "mcp_http", url: "" },
  "MCP server (program)": { name: "", type: "mcp_stdio", command: [""] },
  "Remote agent (A2A)": { name: "", type: "a2a", url: "" },
  "Program": { name: "", type: "exec", command: [""] },
  "Client": { name: "", type: "client" },
};
const GUARDRAILS = {
  "Personal data": { type: "pii_detection" },
  "Topics": { type: "topic_filter" },
  "Content": { type: "content_filter" },
  "Length": { type: "max_length", max_chars: 10000 },
  "Cost": { type: "cost_limit", max_tokens_per_session: 100000 },
};
const NEW_MODEL = { provider: "openai_compat", endpoint: "http://127.0.0.1:8080/v1", model: "small" };
const KEY_HINT = "Names a variable of the node";

function model(fields, path) {
  const at = (...keys) => [...path, ...keys];
  // These have two spellings each.
  const parameter = (key) => (fields.draft.get(at("parameters", key)) === undefined ? at(key) : at("parameters", key));
  return [
    fields.choice("Provider", at(fields.draft.get(at("source")) ? "source" : "provider"), PROVIDERS, "openai_compat"),
    fields.text("Model name", at("model")),
    fields.text("Endpoint", at("endpoint"), { placeholder: "the provider's" }),
    fields.text("API key variable", at("api_key_env"), { hint: KEY_HINT }),
    fields.number("Temperature", parameter("temperature")),
    fields.number("Tokens per answer", parameter("max_tokens")),
  ];
}

function models(fields) {
  const at = (...keys) => ["spec", "model", ...keys];
  if (fields.draft.get(at("default"))) {
    return fields.list(at("default", "candidates"), "Model", { Model: NEW_MODEL }, (path) => model(fields, path));
  }
  return [model(fields, at("primary")), h("div.items.whole", fields.draft.get(at("fallback"))
    ? fields.item(at("fallback"), "Fallback", model(fields, at("fallback")))
    : fields.button("Add fallback", () => fields.draft.edit({ path: at("fallback"), value: NEW_MODEL })))];
}

function tool(fields, path, { type, command }) {
  const at = (key) => [...path, key];
  const types = [...Object.values(TOOLS).map((each) => each.type), "mcp_sse", "actor"];
  return [
    fields.text("Name", at("name"), { isRequired: type !== "actor" }),
    fields.choice("Type", at("type"), types),
    fields.text("Description", at("description"), { isWide: true, placeholder: "Tells the model when to use it" }),
    ["webhook", "a2a", "mcp_http", "mcp_sse"].includes(type) && [
      fields.text("URL", at("url"), { isRequired: true }), fields.text("API key variable", at("api_key_env"), { hint: KEY_HINT })],
    ["exec", "mcp_stdio"].includes(type) && (typeof command === "string" ? fields.text("Command", at("command"))
      : fields.texts("Command", at("command"), "Argument")),
    type === "agent" && fields.text("Agent", at("agent"), { list: "agent-names", isRequired: true }),
    type === "function" && fields.text("Function", at("function"), { list: "agent-names", placeholder: "as the name" }),
    type === "actor" && [fields.text("Path", at("path"), { isRequired: true }), fields.texts("Methods", at("methods"), "Method")],
    type === "builtin" && fields.choice("Built-in", at("builtin"), BUILTINS, "as the name"),
    type === "rag" && fields.text("Pipeline", at("pipeline")),
    fields.flag("Needs approval", at("requires_approval"), false),
    fields.flag("End user may approve", at("end_user"), false),
    fields.number("Timeout", at("timeout")),
  ];
}

function guardrail(fields, path, { type }) {
  const at = (key) => [...path, key];
  return [
    fields.choice("Type", at("type"), Object.values(GUARDRAILS).map((each) => each.type)),
    fields.choice("Action", at("action"), ["redact", "block", "warn"], type === "topic_filter" ? "block" : "redact"),
    type === "topic_filter" && fields.texts("Blocked topics", at("blocked_topics"), "Topic"),
    type === "content_filter" && [
      fields.texts("Forbidden keywords", at("forbidden_keywords"), "Keyword"),
      fields.texts("Blocked patterns", at("blocked_patterns"), "Pattern")],
    type === "max_length" && fields.number("Characters", at("max_chars")),
    type === "cost_limit" && [
      fields.number("Tokens per session", at("max_tokens_per_session")), fields.number("Cost per session", at("max_cost_per_session"))],
  ];
}

function agentForm(fields) {
  const at = (...keys) => ["spec", ...keys];
  const hasSummary = fields.draft.get(["metadata", "description"]) && !fields.draft.get(at("identity", "description"));
  return [
    fields.section("Agent", ["metadata"],
      fields.text("Name", ["metadata", "name"], { isRequired: true }),
      fields.text("Version", ["metadata", "version"]),
      fields.text("Description", hasSummary ? ["metadata", "description"] : at("identity", "description"), { isWide: true }),
      fields.text("System prompt", at("prompts", "system"), { rows: 5, hint: "A template: {{ name }} inserts a value of the request's context" })),
    fields.section("Model", at("model"), models(fields)),
    fields.section("Tools", null, fields.list(at("tools"), "Tool", TOOLS, (path, item) => tool(fields, path, item))),
    fields.section("Memory and documents", at("memory"),
      fields.choice("Conversation", at("memory", "conversational", "strategy"), ["sliding_window", "summary", "token_budget"], "sliding_window"),
      fields.number("Turns that the model sees", at("memory", "conversational", "max_turns"), { placeholder: "50" }),
      fields.text("Document pipeline", at("knowledge", "pipeline")),
      fields.number("Passages", at("knowledge", "top_k"))),
    fields.section("Guardrails", at("guardrails"), [["input", "Input rule"], ["output", "Output rule"]].map(([side, noun]) =>
      fields.list(at("guardrails", side), noun, GUARDRAILS, (path, item) => guardrail(fields, path, item)))),
    fields.section("Pattern and limits", at("orchestration"),
      fields.choice("Pattern", at("orchestration", "pattern"), PATTERNS, "react"),
      fields.number("Rounds of tool calls", at("orchestration", "max_iterations"), { placeholder: "10" }),
      fields.number("Time limit", at("orchestration", "timeout_seconds"), { placeholder: "none", hint: "Seconds, or such as 2m" }),
      fields.number("Runs at once", at("max_concurrency"), { placeholder: "unlimited" }),
      fields.flag("Record inputs and outputs of steps", at("record_steps"), true)),
  ];
}

/** `showLine` opens the YAML at the value with this path. */
export function draftForm(draft, showLine) {
  const element = h("div.definition");

  /** The innermost part of the form that has the problem's path. */
  const placeOf = ({ path = "" }) => [...element.querySelectorAll("[data-path]")]
    .filter(({ dataset }) => [".", "["].some((sign) => `${path}.`.startsWith(dataset.path + sign)))
    .sort((a, b) => a.dataset.path.length - b.dataset.path.length).at(-1);

  function render(problems) {
    const { tree } = draft;
    const form = isMapping(tree) && { Agent: agentForm, Flow: flowForm, Workflow: flowForm }[tree.kind];
    if (!form) {
      return patch(element, empty("alert", "The form cannot show this text", "It needs the YAML of one agent or flow. Correct it in the YAML."));
    }
    const fields = new Fields(draft, showLine);
    patch(element, form(fields), fields.others());
    for (const control of element.querySelectorAll("[data-value]")) {
      const isTyping = control.isTouched && control.value.trim() === control.dataset.value;
      if (control.value !== control.dataset.value && !isTyping) control.value = control.dataset.value;
    }
    problems.forEach((problem, index) => {
      const [place, id] = [placeOf(problem), `problem-${index}`];
      place?.append(h("p.remark.whole", { id, class: problem.tone }, problem.text));
      const control = place?.querySelector(":scope > [data-value]:not(.adder)");
      control?.setAttribute("aria-describedby", id);
      if (problem.tone === "bad") control?.setAttribute("aria-invalid", "true");
    });
  }

  /** False unless the problem has a control of its own. */
  function goTo(problem) {
    const place = placeOf(problem);
    const control = place?.dataset.path === problem.path && place?.querySelector("[data-value]");
    if (!control) return false;
    control.focus({ preventScroll: true });
    control.scrollIntoView({ block: "center" });
    return true;
  }

  return { element, render, goTo };
}
