// Form fields made from a JSON Schema. The node validates the value; what has no field of its own is entered as JSON.

import { parse } from "./api.js";
import { h } from "./dom.js";
import * as format from "./format.js";

const DEPTH_MAX = 4;

/** Follows a local `$ref`, and unwraps "this or null". `type` becomes one name, or undefined. */
export function simplified(schema, root = schema) {
  for (let hops = 0; hops < 8 && schema; hops++) {
    const { $ref, anyOf, oneOf, allOf, ...rest } = schema;
    const choices = (anyOf ?? oneOf ?? allOf)?.filter((choice) => choice.type !== "null");
    const inner = $ref?.startsWith?.("#/") ? $ref.slice(2).split("/").reduce((part, key) => part?.[key], root)
      : choices?.length === 1 && choices[0];
    if (!inner) break;
    schema = { ...inner, ...rest };
  }
  const types = [schema?.type ?? []].flat().filter((type) => type !== "null");
  return { ...schema, type: types.length === 1 ? types[0] : undefined };
}

/** A control whose text `convert` turns into a value. If that throws, the browser shows why and does not submit. */
function converting(control, convert, advice) {
  control.oninput = () => {
    try {
      if (control.value) convert(control.value);
      control.setCustomValidity("");
    } catch {
      control.setCustomValidity(advice);
    }
  };
  return [control, () => (control.value === "" ? undefined : convert(control.value))];
}

export function jsonOrText(text) {
  try {
    return parse(text);
  } catch {
    return text;
  }
}

function controlFor(schema, required, isWhole) {
  const choices = schema.enum ?? ("const" in schema ? [schema.const] : schema.type === "boolean" && [true, false]);
  if (choices) {
    const name = (choice) => (typeof choice === "boolean" ? (choice ? "Yes" : "No") : format.text(choice, 0));
    return converting(h("select", { required }, h("option", { value: "" }, "Choose…"), choices.map((choice, index) =>
      h("option", { value: index, selected: choice === schema.default }, name(choice)))), (index) => choices[index]);
  }
  const initial = schema.default == null ? "" : format.text(schema.default);
  if (schema.type === "integer" || schema.type === "number") {
    const [step, min, max] = [schema.type === "integer" ? 1 : "any", schema.minimum, schema.maximum];
    return converting(h("input", { type: "number", required, step, min, max, value: initial }),
      (text) => (/^-?[1-9]\d*$/.test(text) ? parse(text) : Number(text)));
  }
  if (schema.type === "string") {
    const limits = { required, minlength: schema.minLength, maxlength: schema.maxLength };
    return converting(h("textarea", { ...limits, rows: isWhole ? 3 : 1 }, initial), String);
  }
  const area = (placeholder, text = initial) => h("textarea.mono", { required, rows: 3, placeholder, spellcheck: "false" }, text);
  if (schema.type === "array" && schema.items?.type === "string") {
    return converting(area("One item per line", schema.default?.join?.("\n") ?? ""), (text) => text.split("\n").filter(Boolean));
  }
  if (!schema.type) return converting(area("Text or JSON"), jsonOrText);
  return converting(area(schema.type === "array" ? "A JSON list" : "A JSON object"), parse, "Enter valid JSON.");
}

/** `{element, read}`. `read()` returns the value, or undefined for an optional field that was left empty. */
export function field(source, label, { root = source, required = true, depth = 0 } = {}) {
  const schema = simplified(source, root);
  const description = schema.description && h("small.muted", String(schema.description));
  if (!Object.keys(schema.properties ?? {}).length || depth >= DEPTH_MAX) {
    const [control, read] = controlFor(schema, required, depth === 0);
    return { element: h("label.field", h("span", label, !required && h("span.muted", " (optional)")), control, description), read };
  }
  // JSON objects arrive sorted by name, but `required` keeps the author's order.
  const needed = schema.required ?? [];
  const names = [...new Set([...needed, ...Object.keys(schema.properties)])];
  const members = names.map((name) => {
    const member = schema.properties[name] ?? {};
    const title = String(member.title ?? format.sentence(name.replaceAll("_", " ")));
    return [name, field(member, title, { root, required: required && needed.includes(name), depth: depth + 1 })];
  });
  return {
    element: h("fieldset.stack", { class: depth > 0 && "nested" },
      depth > 0 && h("legend", label), description, members.map(([, member]) => member.element)),
    read() {
      const entries = members.map(([name, member]) => [name, member.read()]).filter(([, value]) => value !== undefined);
      return entries.length || required ? Object.fromEntries(entries) : undefined;
    },
  };
}
