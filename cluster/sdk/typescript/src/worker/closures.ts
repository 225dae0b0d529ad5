// Finds a step that changes a variable of the agent's function. A replay would skip the change, and go on without it.
//
// JavaScript does not expose a closure's variables, so this reads the source. It misses a change that a helper makes.

import { MeshError } from "../errors.ts";
import type { Definition } from "./agent.ts";

const TEXTS = /\/\/.*|\/\*[\s\S]*?\*\/|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`/g;
const DECLARATION = /\b(let|var|const)\s+(\w+)\s*(=\s*(?:[[{]|new (?:Map|Set|Array)\b))?/g;
const ASSIGNMENT = String.raw`\s*(?:\+\+|--|[-+*/]?=(?![=>]))`;
const PARTS = String.raw`(?:\.\w+|\[[^\]\n]*\])`;
const MUTATION = String.raw`${PARTS}+${ASSIGNMENT}|${PARTS}*\.(?:push|pop|shift|unshift|splice|add|set|delete|clear)\(`;

/** The variable that each step's source changes, if any. */
const findings = new WeakMap<Definition, Map<string, string | undefined>>();

export function checkClosure(definition: Definition, body: (...values: never[]) => unknown, what: string): void {
  const known = findings.get(definition) ?? new Map<string, string | undefined>();
  const source = String(body);
  if (!known.has(source)) findings.set(definition, known.set(source, changedVariable(String(definition.run), source)));
  const name = known.get(source);
  if (name === undefined) return;
  const hint = "return the value from the step, and change the variable after it";
  throw new MeshError("not_replayable", `${what} changes the variable '${name}', which a replay would not do`, {
    hint,
  });
}

function changedVariable(outer: string, inner: string): string | undefined {
  if (!outer.includes(inner)) return undefined;
  const [around, code] = [outer.replace(inner, "").replace(TEXTS, '""'), inner.replace(TEXTS, '""')];
  for (const [, keyword, name, isData] of around.matchAll(DECLARATION)) {
    // It may be the step's own: in a declaration, or among parameters.
    const bound = String.raw`\b(?:let|var|const)\b[^=;]*\b${name}\b|,\s*${name}\s*[=;,]|\b${name}\b(?:[^()]*\)\s*(?:=>|\{)|\s*=>)`;
    const changes = [keyword !== "const" && ASSIGNMENT, isData && MUTATION].filter(Boolean).join("|");
    const changed = String.raw`(?<![\w$.#])${name}(?:${changes})|(?:\+\+|--)${name}\b(?![.[])`;
    if (changes && new RegExp(changed).test(code) && !new RegExp(bound).test(code)) return name;
  }
  return undefined;
}
