// Checks a timer's cron expression by the rules of the node's parser.

type Field = readonly [label: string, low: number, high: number, names?: string];

const NICKNAMES = ["@annually", "@daily", "@hourly", "@midnight", "@monthly", "@weekly", "@yearly"];
const MONTH_DAYS = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
const WEEKDAY: Field = ["day of the week", 0, 7, "sun mon tue wed thu fri sat"];
const FIELDS: Field[] = [
  ["second", 0, 59],
  ["minute", 0, 59],
  ["hour", 0, 23],
  ["day of the month", 1, 31],
  ["month", 1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"],
  WEEKDAY,
];

/** Throws a `RangeError` that names the wrong field. `what` names the expression. */
export function checkCron(text: string, what: string): void {
  const refuse = (problem: string) => new RangeError(`${what} is invalid: ${problem}`);
  if (NICKNAMES.includes(text.toLowerCase())) return;
  if (text.startsWith("@")) throw refuse(`'${text}' is not one of ${NICKNAMES.join(", ")}`);
  const parts = text.split(" ").filter(Boolean);
  if (parts.length !== 5 && parts.length !== 6) {
    throw refuse(`it needs five fields, or six with seconds, as in '30 4 * * MON-FRI', and has ${parts.length}`);
  }
  const [days = [], months = []] = FIELDS.slice(-parts.length)
    .map((field, index) => (parts[index] ?? "").split(",").flatMap((part) => valuesOf(field, part, refuse)))
    .slice(-3);
  const isEitherDay = !parts.at(-3)?.startsWith("*") && !parts.at(-1)?.startsWith("*");
  if (!isEitherDay && months.every((month) => Math.min(...days) > (MONTH_DAYS[month - 1] ?? 0))) {
    throw refuse(`'${text}' never occurs, since none of its months has such a day`);
  }
}

function valuesOf(field: Field, part: string, refuse: (problem: string) => Error): number[] {
  const [label, least, most, names] = field;
  const numberOf = (word: string) => {
    const index = names?.split(" ").indexOf(word.toLowerCase()) ?? -1;
    const value = index >= 0 ? least + index : /^\d+$/.test(word) ? Number(word) : -1;
    if (value >= least && value <= most) return value;
    throw refuse(`the ${label} '${word}' is not ${least} to ${most}${names ? `, or ${names}` : ""}`);
  };
  const [whole, first, last, stride] = /^(?:\*|(\w+)(?:-(\w+))?)(?:\/(\d+))?$/.exec(part) ?? [];
  if (!whole) throw refuse(`the ${label} '${part}' is not a value, a range or *, with an optional /step`);
  const low = first ? numberOf(first) : least;
  const end = last ? numberOf(last) : first && !stride ? low : most;
  // Sunday is both 0 and 7.
  const [high, longest] = field === WEEKDAY ? [end || 7, 7] : [end, most - least + 1];
  const step = Number(stride ?? 1);
  if (low > high) throw refuse(`the ${label} '${part}' ends before it begins; write two ranges, with a comma between`);
  if (step < 1 || step > longest) throw refuse(`the step of the ${label} '${part}' is not 1 to ${longest}`);
  return Array.from({ length: Math.floor((high - low) / step) + 1 }, (_, index) => low + index * step);
}
