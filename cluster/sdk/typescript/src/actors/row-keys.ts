// The keys of a table's rows, by the rules of the node.

export type KeyPart = "integer" | "string";
/** A list of 2 to 16 parts makes a tuple, whose keys sort by their first part, then by their second, and so on. */
export type KeyType = KeyPart | readonly KeyPart[];

type Part = number | string;
export type RowKey = Part | readonly Part[];

const KEY_BYTES_MAX = 512;
const PARTS_MAX = 16;
const encoder = new TextEncoder();

/** In a method this is the refusal `invalid_input`, since the key usually comes from a caller and no retry can help. */
export class InvalidKey extends TypeError {}

export function checkKeyType(type: KeyType): void {
  const isPart = (each: unknown) => each === "integer" || each === "string";
  if (Array.isArray(type) ? type.length >= 2 && type.length <= PARTS_MAX && type.every(isPart) : isPart(type)) return;
  throw new TypeError(`a table's \`key\` is "integer", "string", or a list of 2 to ${PARTS_MAX} of those`);
}

/** Why this is no key of the type, if so. With `isPartial`, the leading parts of a tuple will do. */
export function keyProblem(type: KeyType, key: unknown, isPartial = false): string | undefined {
  if (type === "integer" && Number.isSafeInteger(key)) return undefined;
  const types = typeof type === "string" ? [type] : type;
  const parts: unknown[] = Array.isArray(key) && (isPartial || types.length > 1) ? key : [key];
  if (isPartial ? parts.length === 0 || parts.length > types.length : parts.length !== types.length) {
    return `must have ${isPartial ? "the first parts of" : "the parts"} [${types.join(", ")}]`;
  }
  let bytes = 0;
  for (const [index, part] of parts.entries()) {
    const place = types.length > 1 ? ` as its part ${index + 1}` : "";
    if (types[index] === "integer") {
      if (!Number.isSafeInteger(part)) return `needs an integer within 2^53${place}`;
      bytes += 8;
    } else {
      if (typeof part !== "string") return `needs a string${place}`;
      if (!part.isWellFormed()) return "has half of a surrogate pair; cut text between characters";
      bytes += encoder.encode(part).length;
    }
  }
  return bytes > KEY_BYTES_MAX ? `has ${bytes} bytes, and the limit is ${KEY_BYTES_MAX}; use a digest` : undefined;
}

/** A copy of the key. `what` names it in the error. */
export function checkedKey(type: KeyType, key: unknown, what: string, isPartial = false): RowKey {
  const problem = keyProblem(type, key, isPartial);
  if (problem) throw new InvalidKey(`${what} ${problem}`);
  return Array.isArray(key) ? [...key] : (key as Part);
}
