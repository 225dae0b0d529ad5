// What a node accepts in the answer of a turn. A check here throws at the method's own line.

import { attempt } from "../values.ts";
import { checkOptions, text } from "../worker/options.ts";
import { checkCron } from "./cron.ts";

const DELAY_MS_MAX = 366 * 86_400_000;

/** It needs one of `afterMs`, `at`, `everyMs` and `cron`. */
export interface TimerOptions {
  /** At most 366 days. */
  afterMs?: number;
  at?: Date;
  /** From a second to 366 days. */
  everyMs?: number;
  /** Five fields, or six with seconds. */
  cron?: string;
  /** The zone of `cron`, such as "Europe/Berlin". The default is UTC. */
  timezone?: string;
  /** With `false`, a timer of this name that is already set stays as it is. */
  replace?: boolean;
}

export function checkSize(value: string, what: string, bytesMax: number): void {
  if (value.length * 3 <= bytesMax) return;
  const size = new TextEncoder().encode(value).length;
  if (size <= bytesMax) return;
  throw new RangeError(`${what} has ${size} bytes, and the limit is ${bytesMax}: '${value.slice(0, 80)}'`);
}

/** Throws unless one more fits. */
export function checkRoom(size: number, sizeMax: number, what: string): void {
  if (size >= sizeMax) throw new RangeError(`a turn has at most ${sizeMax} ${what}; leave the rest to a timer's turn`);
}

export function checkName(name: string, what: string, bytesMax: number): void {
  checkSize(text(name, what), what, bytesMax);
  if ([...name].some((sign) => sign < " ")) throw new TypeError(`${what} must not have control characters`);
}

/** Rounds up to whole milliseconds. */
export function delay(ms: number | undefined, what: string, least = 0): number | undefined {
  if (ms === undefined) return undefined;
  if (typeof ms === "number" && ms >= least && ms <= DELAY_MS_MAX) return Math.ceil(ms);
  throw new RangeError(`${what} is a number of milliseconds from ${least} up to 366 days, not ${ms}`);
}

/** The fields of a timer that say when it fires. */
export function scheduleOf(options: TimerOptions, what: string): object {
  checkOptions(options, "afterMs at everyMs cron timezone replace", what);
  const { afterMs, at, everyMs, cron, timezone } = options;
  if ([afterMs, at, everyMs, cron].filter((each) => each !== undefined).length !== 1) {
    throw new TypeError(`${what} needs exactly one of afterMs, at, everyMs and cron`);
  }
  if (at !== undefined && !(at instanceof Date && at.getTime() >= 0)) {
    throw new TypeError(`\`at\` of ${what} is a valid Date that is not before 1970`);
  }
  if (cron !== undefined) {
    checkName(cron, `\`cron\` of ${what}`, 255);
    checkCron(cron, `\`cron\` of ${what}`);
  }
  if (timezone !== undefined) {
    if (cron === undefined) throw new TypeError(`\`timezone\` of ${what} needs \`cron\``);
    const isKnown = attempt(() => !!new Intl.DateTimeFormat("en", { timeZone: text(timezone, "it") }), false);
    if (!isKnown) throw new RangeError(`\`timezone\` of ${what} is a name such as Europe/Berlin, not '${timezone}'`);
  }
  const [after, every] = [delay(afterMs, `afterMs of ${what}`), delay(everyMs, `everyMs of ${what}`, 1000)];
  return { after_ms: after, at_ms: at?.getTime(), every_ms: every, cron, timezone };
}
