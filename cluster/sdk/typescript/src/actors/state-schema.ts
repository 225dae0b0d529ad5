// The schema of an actor's state, which reads what this code or other code has stored.

import { difference } from "../round-trip/difference.ts";
import { type Form, formsOf } from "../round-trip/forms.ts";
import type { Values } from "../values.ts";
import { conformed, hasInnerDefault } from "../worker/json-schema.ts";
import { type Issue, keysOf, mismatch, parse, problemsOf, type Schema, type StandardSchema } from "../worker/schema.ts";
import { observe } from "./clock.ts";
import { FieldSchema } from "./fields.ts";

/** The keys of a state that belong to the SDKs. */
export const RESERVED = ["$version", "$exact"];
const STEPS_MS = Array.from({ length: 32 }, (_, power) => 1000 * 2 ** power);
const OVER_A_YEAR_MS = 2 ** 35;

/** Makes a new copy of stored keys each time, since a library may change what it is given. */
export type Stored = () => Values;

export class StateSchema extends FieldSchema {
  readonly forms: Form[];
  readonly #hasInnerDefault: boolean;
  /** What a new actor was first seen to have, or null if that depends on the time or on chance. */
  #defaults: Promise<Values | null> | undefined;

  constructor(schema: Schema, what: string) {
    super(schema, what);
    this.forms = formsOf(schema);
    this.#hasInnerDefault = hasInnerDefault(this.json);
  }

  /**
   * The state for these keys. A library gets them all, since it may read one under another name. `former` has the keys
   * before a write: a rule such as "in the future" applies to a value when it is written, and not ever after.
   */
  async read(stored: Stored, what: string, former = stored): Promise<Values> {
    const state = await (this.converts ? this.#convert(stored, what, former) : this.#check(stored(), what));
    const names = Object.keys(state ?? {});
    if (names.every((name) => this.has(name))) return state;
    // A library may pass on an unknown key.
    const given = stored();
    return Object.fromEntries(Object.entries(state).filter(([name]) => this.has(name) || !Object.hasOwn(given, name)));
  }

  /** Whether every new actor gets this state. Otherwise its defaults are drawn, and must be stored. */
  async isConstant(state: Values, what: string): Promise<boolean> {
    if (!this.converts) return true;
    if (!this.#defaults) {
      const { result, usesClock, usesChance } = observe(() => this.read(() => ({}), what));
      this.#defaults = result.then((defaults) => (usesClock || usesChance ? null : defaults)).catch(() => null);
    }
    return !difference(await this.#defaults, state);
  }

  /** The path of a default that these keys lack, and that the next reader would draw differently. */
  async drawnIn(state: Values, stored: Stored): Promise<string | undefined> {
    return this.converts ? await drawnDefault(state, stored(), () => this.read(stored, "")) : undefined;
  }

  /** Whether a write may be checked without reading it, since reading would add and hide nothing. */
  isSettled(state: Values): boolean {
    if (this.converts || this.#hasInnerDefault) return false;
    const fields = Object.entries((this.json.properties ?? {}) as Record<string, Values>);
    return fields.every(([name, field]) => field.default === undefined || state[name] !== undefined);
  }

  #check(stored: Values, what: string): Promise<Values> {
    const given = Object.keys(stored).length > 0 ? stored : structuredClone(this.json.default ?? {});
    return parse(this.json, conformed(this.json, given, true), what, "invalid_state") as Promise<Values>;
  }

  async #convert(stored: Stored, what: string, former: Stored): Promise<Values> {
    const standard = (this.schema as StandardSchema<unknown, Values>)["~standard"];
    const whole = await standard.validate(stored());
    if (!whole.issues) return whole.value;
    // A strict object would refuse the keys of other code.
    const listed = (keys: Stored) => conformed(this.shape, keys(), false);
    const verdict = await standard.validate(listed(stored));
    if (!verdict.issues) return verdict.value;
    const complaints = (issues: readonly Issue[] = [], keys: Stored) =>
      issues.map((issue) => JSON.stringify([issue.message, keysOf(issue).reduce(partAt, keys())]));
    const known = complaints((await standard.validate(listed(former))).issues, former);
    const isOld = complaints(verdict.issues, stored).every((each) => known.includes(each));
    const given = stored();
    const refused = verdict.issues.map((issue) => keysOf(issue).reduce(partAt, given));
    for (const age of isOld ? agesFor(refused) : []) {
      const earlier = (ms: number) => observe(() => standard.validate(listed(stored)), ms);
      const { result, usesClock } = earlier(age);
      const then = await result;
      if (!usesClock) break;
      // A default must not be drawn from the earlier clock.
      if (!then.issues && !difference(then, await earlier(age + 1000).result)) return then.value;
    }
    throw mismatch(problemsOf(verdict.issues), what, "invalid_state");
  }
}

/** The path of a part of `value` that `stored` lacks, and that `read` gives differently at another time. */
export async function drawnDefault(
  value: unknown,
  stored: unknown,
  read: () => Promise<unknown>,
): Promise<string | undefined> {
  const { result } = observe(read, OVER_A_YEAR_MS);
  const path = difference(value, await result.catch(() => value))?.path.map(String);
  return path && path.reduce(partAt, stored) === undefined ? `/${path.join("/")}` : undefined;
}

/** How far to set the clock back: to shortly before the earliest of these times, and then by ever longer steps. */
function agesFor(values: unknown[]): number[] {
  const ageOf = (value: unknown) => (Object(value) === value ? 0 : Date.now() - new Date(value as string).getTime());
  const oldest = values.reduce((most: number, value) => Math.max(most, ageOf(value) || 0), 0);
  return [...new Set([oldest, 0])].flatMap((start) => STEPS_MS.map((step) => start + step));
}

const partAt = (owner: unknown, key: string) => (owner as Values | undefined)?.[key];
