// The paths of actors. Every SDK spells them as the node does, so that the same text reaches the same actor.

import { checkOptions } from "../worker/options.ts";

const isPlaceholder = (segment: string) => /^\{\w+\}$/.test(segment);
const percent = (sign: string) => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`;
const escaped = (text: string) => encodeURIComponent(text).replace(/[!'()*]/g, percent);
const unescaped = (text: string) =>
  /^[\w.~-]*$/.test(text) ? text : (new URLSearchParams(`v=${text}`).get("v") ?? "");

/** In a method this is the refusal `invalid_input`, since the id usually comes from a caller and no retry can help. */
export class InvalidPath extends TypeError {}

/** The node's spelling of a path. Throws `InvalidPath` for one that the node would refuse. */
export function canonicalPath(path: string): string {
  const refuse = (problem: string) =>
    new InvalidPath(`'${String(path).slice(0, 200)}' is not the path of an actor: ${problem}`);
  if (typeof path !== "string" || !path.startsWith("/")) throw refuse("it must start with '/'");
  if (!path.isWellFormed()) throw refuse("it has half of a surrogate pair");
  if (/%(?![\da-f]{2})/i.test(path)) throw refuse("it has a % without two hexadecimal digits; use encodeURIComponent");
  const respell = (part: string, hex?: string) => {
    if (!hex) return escaped(part);
    const sign = String.fromCharCode(Number.parseInt(hex, 16));
    return /[\w.~-]/.test(sign) ? sign : part.toUpperCase();
  };
  const canonical = path.replace(/%(..)|[^%/]+/g, respell);
  const segments = canonical.slice(1).split("/");
  if (segments.includes("")) throw refuse("it has an empty segment");
  if (segments.length > 8) throw refuse("it has more than 8 segments");
  if (canonical.length > 512 || segments.some((each) => each.length > 128)) {
    throw refuse("percent-encoded, a segment has at most 128 bytes, and a path 512; use a digest of a long id");
  }
  return canonical;
}

/** A path with placeholders, such as `/carts/{user}`. */
export class Pattern {
  readonly #text: string;
  readonly #segments: string[];
  readonly #places: [name: string, index: number][];

  constructor(text: string) {
    canonicalPath(text);
    [this.#text, this.#segments] = [text, text.split("/")];
    this.#places = this.#segments.flatMap((each, index) => (isPlaceholder(each) ? [[each.slice(1, -1), index]] : []));
    const odd = this.#segments.find((each) => /[{}*]/.test(each) && !isPlaceholder(each));
    if (odd) throw new TypeError(`the path '${text}' has '${odd}'; a placeholder is a whole segment, such as {user}`);
  }

  /** Its fixed segments, as in `shops-carts` for `/shops/{shop}/carts/{user}`. */
  get name(): string {
    const fixed = this.#segments.filter((each) => !isPlaceholder(each)).join(" ");
    return (fixed.toLowerCase().match(/[a-z\d]+/g) ?? []).join("-");
  }

  fill(ids: readonly string[]): string {
    const names = this.#segments.filter(isPlaceholder);
    if (ids.length !== names.length || !ids.every((id) => typeof id === "string")) {
      const needed = names.length > 0 ? `a string for ${names.join(" and ")}` : "no id";
      throw new TypeError(`${this.#text} takes ${needed}, and got ${ids.map((id) => typeof id).join(", ") || "none"}`);
    }
    const wrong = ids.findIndex((id) => id === "" || !id.isWellFormed());
    if (wrong >= 0) throw new InvalidPath(`${names[wrong]} of ${this.#text} must be valid Unicode, and not empty`);
    const rest = [...ids];
    return canonicalPath(
      this.#segments.map((each) => (isPlaceholder(each) ? escaped(rest.shift() ?? "") : each)).join("/"),
    );
  }

  /** The pattern for the paths with these ids, which has `*` for each other placeholder. No id becomes a wildcard. */
  narrow(ids: Readonly<Record<string, string | undefined>>): string {
    const names = this.#places.map(([name]) => name);
    checkOptions(ids, names.join(" "), `the path ${this.#text}`);
    // `fill` refuses an id that is undefined.
    const filled = this.fill(names.map((name) => (Object.hasOwn(ids, name) ? (ids[name] as string) : "-"))).split("/");
    const isOpen = (each: string) => isPlaceholder(each) && !Object.hasOwn(ids, each.slice(1, -1));
    return this.#segments.map((each, index) => (isOpen(each) ? "*" : filled[index])).join("/");
  }

  /** Throws unless each brace of the template belongs to a placeholder of the path. */
  checkTemplate(template: string, what: string): void {
    const odd = template.match(/\{\w+\}|[{}]/g)?.find((each) => !this.#segments.includes(each));
    if (odd) throw new TypeError(`${what} has '${odd}', which is no placeholder of its path`);
  }

  /** The values of the placeholders. Bytes that are not UTF-8 become U+FFFD. */
  params(path: string): Record<string, string> {
    const values = path.split("/");
    return Object.fromEntries(this.#places.map(([name, index]) => [name, unescaped(values[index] ?? "")]));
  }
}
