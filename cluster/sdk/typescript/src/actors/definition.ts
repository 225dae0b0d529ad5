// The options of an actor, and what a worker knows of it.

import { OutputSchema } from "../round-trip/write.ts";
import { isPlainObject } from "../values.ts";
import { checkOptions, count, duration, text } from "../worker/options.ts";
import { enforced, type Schema } from "../worker/schema.ts";
import { ActorInterface, type Signature } from "./interface.ts";
import { TableDefinition } from "./table.ts";

type Stored = Record<string, unknown>;

/** How a fault is retried. */
export interface ActorRetry {
  /** The number of tries in all. The default is 10. */
  attempts?: number;
  /** The first pause. The default is 100. */
  delayMs?: number;
  /** Each further pause is this many times as long, from 1 to 10. The default is 3. */
  backoff?: number;
  /** The default is 300,000. */
  maxDelayMs?: number;
}

export interface ActorOptions {
  /** The name that operators see. The default is made of the fixed segments of `path`. */
  name?: string;
  description?: string;
  /** Actors move to the newest version between turns. It is stored with the state, for `migrate`. */
  version?: string;
  /** Converts the stored keys of an older version, in the first turn on this code. Keys that it drops are deleted. */
  migrate?: (stored: Stored, fromVersion: string | undefined) => Stored | Promise<Stored>;
  /** Whether the version before this one may go on with the states that `migrate` has made. Otherwise its messages wait. */
  safeRollback?: boolean;
  /** A turn that takes longer is a fault, and its `ctx.signal` aborts. The default is 30,000, and the limit is a day. */
  timeoutMs?: number;
  /** The number of tries, or a policy. */
  retry?: number | ActorRetry;
  /** Whether every caller may watch the state. Otherwise only an admin may. */
  watchable?: boolean;
  /** How many messages may wait for one actor. */
  mailboxLimit?: number;
  /** The end user who owns an actor, from the placeholders of `path`, such as "{tenant}/{customer}". `users erase` removes it. */
  user?: string;
  /** How many of its newest events an actor keeps for listeners that resume. The default is 1,000, and the limit 100,000. */
  keptEvents?: number;
}

/** What `method` returns at run time. */
interface Handler {
  (args: unknown, ctx: object): unknown;
  readonly options: Signature & { private?: boolean; readonly?: boolean; browser?: boolean };
}

const OPTIONS =
  "path state tables methods name description version migrate safeRollback timeoutMs retry watchable mailboxLimit user keptEvents";
const DAY_MS = 86_400_000;
const TABLES_MAX = 64;
const KEPT_EVENTS_MAX = 100_000;

export class ActorDefinition extends ActorInterface {
  readonly handlers: ReadonlyMap<string, Handler>;
  readonly outputs = new Map<string, OutputSchema>();
  readonly tables: ReadonlyMap<string, TableDefinition>;
  /** Whether a node must have the feature `actor_tables` to serve it. */
  readonly needsTables: boolean;
  /** Its element of `hello`. */
  readonly contract: Record<string, unknown>;

  constructor(options: ActorOptions & { path: string; state?: Schema | undefined; tables?: object; methods: object }) {
    checkOptions(options, OPTIONS, "an actor");
    const { path, state, methods, version, migrate, safeRollback, timeoutMs, user, keptEvents } = options;
    super(path, state, options.name);
    const what = `the actor ${path}`;
    if (!/^[\w-]+(\.[\w-]+)*$/.test(this.name)) {
      throw new TypeError(
        `${what} needs a \`name\` of letters, digits, '_' and '-', with single dots between its parts`,
      );
    }
    if (migrate !== undefined && (typeof migrate !== "function" || version === undefined)) {
      throw new TypeError(`\`migrate\` of ${what} is a function, and needs a \`version\``);
    }
    if (safeRollback !== undefined && (typeof safeRollback !== "boolean" || version === undefined)) {
      throw new TypeError(`\`safeRollback\` of ${what} is true or false, and needs a \`version\``);
    }
    if (timeoutMs !== undefined && timeoutMs > DAY_MS) throw new RangeError(`timeoutMs of ${what} is at most a day`);
    if ((count(keptEvents, "keptEvents") ?? 0) > KEPT_EVENTS_MAX) {
      throw new RangeError(`keptEvents of ${what} is at most ${KEPT_EVENTS_MAX}`);
    }
    if (user !== undefined) this.pattern.checkTemplate(text(user, `\`user\` of ${what}`), `\`user\` of ${what}`);
    this.tables = tablesOf(options.tables, version, what);
    this.version = version === undefined ? undefined : text(version, "a version");
    this.migrate = migrate;
    this.handlers = new Map(Object.entries(isPlainObject(methods) ? methods : {}) as [string, Handler][]);
    for (const [name, handler] of this.handlers) {
      if (!handler?.options) throw new TypeError(`write the method ${name} of ${what} as method({ input, run })`);
      const { output } = handler.options;
      if (output) this.outputs.set(name, new OutputSchema(output, `the output of ${name} of ${path}`));
      this.declare(name, handler.options, {
        isPrivate: Boolean(handler.options.private),
        isReadonly: Boolean(handler.options.readonly),
        reply: this.outputs.get(name)?.reader,
      });
    }
    const offered = [...this.methods.values()].filter((each) => !each.isPrivate);
    if (offered.length === 0) throw new TypeError(`${what} needs a method in \`methods\` that is not private`);
    const tables = Array.from(this.tables, ([name, { key, shape, migrate }]) => ({
      name,
      key,
      schema: shape,
      ...(migrate && { migrates: true }),
    }));
    const isForBrowsers = [...this.handlers.values()].some((each) => each.options.browser);
    this.needsTables = tables.length > 0 || user !== undefined || keptEvents !== undefined || isForBrowsers;
    this.contract = {
      name: this.name,
      path,
      description: options.description,
      version,
      migrates: migrate !== undefined,
      safe_rollback: safeRollback || undefined,
      mailbox_limit: count(options.mailboxLimit, "mailboxLimit"),
      timeout_ms: duration(timeoutMs, "timeoutMs"),
      retry: retryFields(options.retry),
      watchable: options.watchable,
      state_schema: state && this.state.shape,
      tables: tables.length > 0 ? tables : undefined,
      user,
      kept_events: keptEvents,
      methods: offered.map(({ name, description, input, parameters }) => {
        const additionalProperties = input.isOpen || input.shape["x-reads"] ? undefined : false;
        return {
          name,
          description,
          input_schema: enforced(input.schema, parameters, { type: "object", additionalProperties }),
          output_schema: this.outputs.get(name)?.json,
          readonly: this.handlers.get(name)?.options.readonly ? true : undefined,
          browser: this.handlers.get(name)?.options.browser ? true : undefined,
        };
      }),
    };
  }
}

function tablesOf(given: object = {}, version: string | undefined, what: string): Map<string, TableDefinition> {
  if (!isPlainObject(given) || Object.keys(given).length > TABLES_MAX) {
    throw new TypeError(`\`tables\` of ${what} is an object with up to ${TABLES_MAX} tables`);
  }
  const tables = new Map<string, TableDefinition>();
  for (const [name, table] of Object.entries(given)) {
    const which = `the table '${name}' of ${what}`;
    if (!/^\w{1,64}$/.test(name)) throw new TypeError(`${which} needs a name of up to 64 letters, digits and '_'`);
    if (!(table instanceof TableDefinition)) throw new TypeError(`write ${which} as table({ key, value })`);
    if (table.migrate && version === undefined) throw new TypeError(`\`migrate\` of ${which} needs a \`version\``);
    tables.set(name, table);
  }
  return tables;
}

function retryFields(retry: ActorOptions["retry"]): object | undefined {
  if (retry === undefined) return undefined;
  const policy = typeof retry === "number" ? { attempts: retry } : retry;
  checkOptions(policy, "attempts delayMs backoff maxDelayMs", "an actor's retry");
  const { backoff } = policy;
  if (backoff !== undefined && !(backoff >= 1 && backoff <= 10)) throw new RangeError("backoff is from 1 to 10");
  return {
    attempts: count(policy.attempts, "the number of attempts"),
    first_ms: duration(policy.delayMs, "delayMs"),
    factor: backoff,
    max_ms: duration(policy.maxDelayMs, "maxDelayMs"),
  };
}
