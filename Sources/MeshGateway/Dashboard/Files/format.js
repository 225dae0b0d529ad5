// Numbers, times and values as text.

export const CHARACTERS_MAX = 100_000;

export const number = (value) => (value == null ? "–" : value.toLocaleString("en"));
export const counted = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
export const shortID = (id) => id.slice(0, 8);
export const sentence = (text) => text.replace(/^[a-z](?=[a-z]*( |$))/, (letter) => letter.toUpperCase());
export const clip = (text, length) => (text.length > length ? `${text.slice(0, length - 1)}…` : text);
export const tokens = (usage) => (usage?.tokens_in || usage?.tokens_out ? number(usage.tokens_in + usage.tokens_out) : "–");
export const tokensInAndOut = (usage) =>
  usage?.tokens_in + usage?.tokens_out > 0 && `${number(usage.tokens_in)} in, ${number(usage.tokens_out)} out`;

/** Prices have no currency. */
const knownCost = (usage) => (usage?.cost ? usage.cost.toFixed(usage.cost < 0.0001 ? 6 : usage.cost < 1 ? 4 : 2) : "–");
export const cost = (usage, unpriced = usage?.unpriced) => (!unpriced ? knownCost(usage) : usage.cost ? `${knownCost(usage)} + unknown` : "unknown");

export function bytes(count) {
  if (count == null) return "–";
  const power = Math.min(4, Math.floor(Math.log2(count || 1) / 10));
  const value = count / 1024 ** power;
  return `${Number(value.toFixed(value < 100 ? 1 : 0))} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export function duration(milliseconds) {
  const seconds = Math.max(0, milliseconds) / 1000;
  if (seconds < 1) return `${Math.round(seconds * 1000)} ms`;
  if (seconds < 60) return `${Number(seconds.toFixed(seconds < 10 ? 2 : 0))} s`;
  const whole = (unit, of = Infinity) => Math.floor(seconds / unit) % of;
  if (seconds < 3600) return `${whole(60)} min ${whole(1, 60)} s`;
  return seconds < 86400 ? `${whole(3600)} h ${whole(60, 60)} min` : `${whole(86400)} d ${whole(3600, 24)} h`;
}

export const elapsed = (start, end) => duration((end ? Date.parse(end) : Date.now()) - Date.parse(start));

export function relative(time) {
  const seconds = (new Date(time) - Date.now()) / 1000;
  if (Math.abs(seconds) < 5) return "just now";
  const [unit, size] = [["d", 86400], ["h", 3600], ["min", 60], ["s", 1]].find(([, size]) => Math.abs(seconds) >= size);
  const amount = `${Math.floor(Math.abs(seconds) / size)} ${unit}`;
  return seconds < 0 ? `${amount} ago` : `in ${amount}`;
}

/** A string as it is, and any other value as JSON. Very long text is cut, because laying it out freezes the tab. */
export function text(value, indent = 2) {
  const whole = typeof value === "string" ? value : JSON.stringify(value ?? null, null, indent);
  const excess = whole.length - CHARACTERS_MAX;
  return excess > 0 ? `${whole.slice(0, CHARACTERS_MAX)}\n… and ${counted(excess, "more character")}` : whole;
}
