// What a schema has changed in a value. It may convert a part, as by trimming or sorting it, but it may lose none.

import { attempt, canonical, DEPTH_MAX, type Path } from "../values.ts";
import { type Difference, difference, own, partsOf } from "./difference.ts";

/** The items of given lists, in the order in which they have come back. */
export type Orders = Map<unknown, unknown[]>;

interface Change extends Difference {
  isLoss: boolean;
}

/** The error of binary fractions, as in 0.1 + 0.2. */
const NOISE = 1e-9;

/** The given parts that have come back as others, or not at all. A default that was filled in does not count. */
export function changes(given: unknown, back: unknown, orders: Orders = new Map(), path: Path = []): Change[] {
  if (given === undefined || !difference(given, back)) return [];
  if (Array.isArray(given) && Array.isArray(back) && given.constructor === back.constructor) {
    return changedItems(given, back, orders, path);
  }
  const [one, other] = (path.length <= DEPTH_MAX && partsOf(given, back)) || [];
  if (!one || !other) return [{ path, given, back, isLoss: isLoss(given, back) }];
  return Object.keys(one).flatMap((key) => changes(own(one, key), own(other, key), orders, [...path, key]));
}

export const lossIn = (found: Change[]): Change | undefined => found.find((each) => each.isLoss);

/** A rounded number would lose each small addition. */
function isLoss(given: unknown, back: unknown): boolean {
  if (back === undefined || Object(given) === given) return true;
  if (![given, back].every((each) => typeof each === "number" || typeof each === "bigint")) return false;
  const [one, other] = [Number(given), Number(back)];
  return typeof given !== "number" || !(Math.abs(one - other) <= NOISE * Math.min(1, Math.abs(one)));
}

/** A schema may reorder and filter a list. The source of an item is an equal one, or else one that has lost nothing. */
function changedItems(given: unknown[], back: unknown[], orders: Orders, path: Path): Change[] {
  const left = new Set(given.keys());
  const textOf = (item: unknown) => attempt(() => canonical(item), "");
  const byText = Map.groupBy(left, (index) => textOf(given[index]));
  const take = (candidates: Iterable<number>, matches: (index: number) => boolean) => {
    for (const index of candidates) if (left.has(index) && matches(index) && left.delete(index)) return index;
    return undefined;
  };
  const of = (index: number, at: number) => changes(given[index], back[at], orders, [...path, index]);
  const known = back
    .map((item) => take(byText.get(textOf(item)) ?? [], (index) => !difference(given[index], item)))
    .map(
      (equal, at) =>
        equal ?? take(left.size === 1 ? left : [at], (index) => given.length === back.length && !lossIn(of(index, at))),
    );
  // An item whose source is a guess counts as a new one.
  orders.set(
    given,
    known.map((source) => (source === undefined ? {} : given[source])),
  );
  const converted = known.flatMap((index, at) => {
    const source = index ?? take(left, (each) => !lossIn(of(each, at))) ?? take(left, () => true);
    return source === undefined ? [] : of(source, at);
  });
  const removed = [...left].map((index) => ({ path: [...path, index], given: given[index], back: undefined }));
  return [...converted, ...removed.map((each) => ({ ...each, isLoss: false }))];
}
