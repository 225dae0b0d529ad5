// Schemas of Zod and JSON Schemas, and values for them, drawn from a seed.

import { seeded } from "./programs.ts";
import { isoDate, type Untyped, z } from "./zod.ts";

/** One value in its three forms. */
export interface Sample {
  /** The JSON that a caller sends. */
  input: unknown;
  /** What a method puts into its state. */
  written: unknown;
  /** What both must arrive as. */
  expected: unknown;
}

export interface Type {
  name: string;
  schema: Untyped;
  /** Whether its samples must never be refused. */
  isEveryday: boolean;
  /** Whether only Zod's own encoder can write it. */
  needsEncoder?: boolean;
  sample(): Sample;
}

export class Random {
  readonly below: (limit: number) => number;

  constructor(seed: number) {
    this.below = seeded(`types ${seed}`);
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)] as T;
  }
}

class Money {
  amount: number;

  constructor(amount: number) {
    this.amount = amount;
  }
}

class Rows extends Array {}

const TEXTS = ["", "tea", "Zoë Müller", "1970-01-01T00:00:00.000Z", "12", "😀\n"];
const same = (value: unknown): Sample => ({ input: value, written: value, expected: value });
const decoded = (input: unknown, make: () => unknown): Sample => ({ input, written: make(), expected: make() });
const codec = (from: Untyped, to: Untyped, decode: Untyped, encode: Untyped) => z.codec(from, to, { decode, encode });

/** Values that JSON would change. Each call makes new ones. */
export const oddValues = (): unknown[] => [
  ...[Number.NaN, Number.POSITIVE_INFINITY, 2 ** 60, 5n, "\ud800", [undefined], new Date(3), new Date(Number.NaN)],
  ...[new Map([["a", 1]]), new Set([1]), new Money(1), Rows.of(1), Object.assign([1], { count: 1 }), /a/],
  ...[Object.assign(new Map(), { limit: 1 }), Uint8Array.of(1), new URL("http://localhost/"), { toJSON: () => 1 }],
];

function libraryLeaves(random: Random): Type[] {
  const [number, text] = [() => random.below(2000) - 1000, () => random.pick(TEXTS)];
  const leaf = (name: string, schema: Untyped, sample: () => Sample, more = {}) => ({
    name,
    schema,
    sample,
    isEveryday: true,
    ...more,
  });
  const [lossy, encoded] = [{ isEveryday: false }, { needsEncoder: true }];
  const from =
    <T>(draw: () => T, make: (drawn: T) => Sample) =>
    () =>
      make(draw());
  const date = from(number, (ms) => decoded(new Date(ms).toISOString(), () => new Date(ms)));
  const padded = from(text, (drawn) => ({ ...same(` ${drawn} `), expected: drawn.trim() }));
  const company = z.object({ company: z.string() });
  const grant = company.extend({ project: z.string() });
  const granted = () => same({ company: text(), project: text() });
  return [
    leaf("string", z.string(), from(text, same)),
    leaf("number", z.number(), () => same(number() / 7)),
    leaf("trim", z.string().trim(), padded),
    leaf(
      "trimming transform",
      z.string().transform((given: string) => given.trim()),
      padded,
    ),
    leaf("date codec", isoDate, date),
    leaf(
      "date transform",
      z.iso.datetime().transform((given: string) => new Date(given)),
      date,
    ),
    leaf(
      "bigint",
      codec(z.string(), z.bigint(), BigInt, String),
      from(number, (n) => decoded(`${n}`, () => BigInt(n))),
    ),
    leaf(
      "set",
      codec(z.array(z.string()), z.set(z.string()), (all: string[]) => new Set(all), Array.from),
      from(text, (item) => decoded([item], () => new Set([item]))),
    ),
    leaf("larger member first", z.union([grant, company]), granted),
    leaf(
      "epoch",
      codec(z.int(), z.date(), (ms: number) => new Date(ms), Number),
      from(number, (ms) => decoded(ms, () => new Date(ms))),
      encoded,
    ),
    leaf(
      "doubling codec",
      codec(
        z.number(),
        z.number(),
        (n: number) => n * 2,
        (n: number) => n / 2,
      ),
      from(number, (n) => decoded(n, () => n * 2)),
      encoded,
    ),
    leaf(
      "class",
      codec(
        z.int(),
        z.instanceof(Money),
        (n: number) => new Money(n),
        (money: Money) => money.amount,
      ),
      from(number, (n) => decoded(n, () => new Money(n))),
      encoded,
    ),
    leaf(
      "map",
      codec(
        z.record(z.string(), z.int()),
        z.map(z.string(), z.int()),
        (all: object) => new Map(Object.entries(all)),
        Object.fromEntries,
      ),
      from(number, (n) =>
        decoded(
          { b: n, 1: 2 },
          () =>
            new Map([
              ["b", n],
              ["1", 2],
            ]),
        ),
      ),
      encoded,
    ),
    leaf("smaller member first", z.union([company, grant]), granted, lossy),
    leaf(
      "doubling transform",
      z.number().transform((n: number) => n * 2),
      from(number, (n) => decoded(n, () => n * 2)),
      lossy,
    ),
    leaf(
      "wrong inverse",
      codec(
        z.int(),
        z.int(),
        (n: number) => n + 1,
        (n: number) => n,
      ),
      from(number, (n) => decoded(n, () => n + 1)),
      lossy,
    ),
    leaf(
      "prefix",
      z.string().transform((given: string) => `#${given}`),
      from(text, (drawn) => decoded(drawn, () => `#${drawn}`)),
      lossy,
    ),
  ];
}

function plainLeaves(random: Random): Type[] {
  const leaf = (schema: object, draw: () => unknown) => ({
    name: JSON.stringify(schema),
    schema,
    isEveryday: true,
    sample: () => same(draw()),
  });
  return [
    leaf({ type: "string" }, () => random.pick(TEXTS)),
    leaf({ type: "number" }, () => random.pick([0.1, -3, 2 ** 53 - 1, 1e21, 5e-324])),
    leaf({ enum: [true, "a", null] }, () => random.pick([true, "a", null])),
    leaf({}, () => random.pick([[], { constructor: 1, $js: "Date" }, [[null]], false])),
  ];
}

/** A type of up to `depth` containers. With `isLibrary` it is Zod's, and otherwise a JSON Schema. */
export function generate(random: Random, isLibrary: boolean, depth: number): Type {
  if (depth === 0) return random.pick(isLibrary ? libraryLeaves(random) : plainLeaves(random));
  const [one, other] = [generate(random, isLibrary, depth - 1), generate(random, isLibrary, random.below(depth))];
  const combined = (parts: Sample[], join: (values: unknown[]) => unknown): Sample => ({
    input: join(parts.map((part) => part.input)),
    written: join(parts.map((part) => part.written)),
    expected: join(parts.map((part) => part.expected)),
  });
  const some = () => Array.from({ length: random.below(3) }, one.sample);
  const wrap = (name: string, library: () => Untyped, plain: object, sample: () => Sample, parts = [one]): Type => ({
    name: `${name}(${parts.map((part) => part.name).join(", ")})`,
    schema: isLibrary ? library() : plain,
    isEveryday: parts.every((part) => part.isEveryday),
    needsEncoder: parts.some((part) => part.needsEncoder),
    sample,
  });
  const [a, b] = [one.schema, other.schema];
  const pair = (join: (values: unknown[]) => unknown) => () => combined([one.sample(), other.sample()], join);
  const withDefault = () => {
    const { input, written, expected } = one.sample();
    // The default of a JSON Schema applies only to a state, so the input has that field.
    return {
      input: { a: input, ...(!isLibrary && { n: 7 }) },
      written: { a: written },
      expected: { a: expected, n: 7 },
    };
  };
  const tagged = (kind: string, schema: Untyped) =>
    isLibrary
      ? z.object({ kind: z.literal(kind), value: schema })
      : { type: "object", properties: { kind: { const: kind }, value: schema } };
  const member = () => {
    const [kind, type] = random.pick([
      ["a", one],
      ["b", other],
    ] as const);
    return combined([type.sample()], ([value]) => ({ kind, value }));
  };
  return random.pick([
    () =>
      wrap(
        "list",
        () => z.array(a),
        { type: "array", items: a },
        () => combined(some(), (items) => items),
      ),
    () =>
      wrap(
        "record",
        () => z.record(z.string(), a),
        { type: "object", additionalProperties: a },
        () => combined(some(), (items) => ({ ...items })),
      ),
    () =>
      wrap(
        "nullable",
        () => a.nullable(),
        { anyOf: [a, { type: "null" }] },
        () => (random.below(3) ? one.sample() : same(null)),
      ),
    () =>
      wrap(
        "default",
        () => z.object({ a, n: z.int().default(7) }),
        { type: "object", properties: { a, n: { default: 7 } } },
        withDefault,
      ),
    () =>
      wrap(
        "object",
        () => z.strictObject({ b, a }),
        { type: "object", properties: { a, b }, additionalProperties: false },
        pair(([a, b]) => ({ a, b })),
        [one, other],
      ),
    () =>
      wrap(
        "tuple",
        () => z.tuple([a, b]),
        { type: "array", prefixItems: [a, b] },
        pair((items) => items),
        [one, other],
      ),
    () =>
      wrap(
        "union",
        () => z.union([tagged("a", a), tagged("b", b)]),
        { oneOf: [tagged("a", a), tagged("b", b)] },
        member,
        [one, other],
      ),
  ])();
}
