// The TypeScript worker of test_actor_faults.py, like bank_accounts.py and journal_actors.py.

import { appendFileSync, existsSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { crc32 } from "node:zlib";
import { type ActorContext, actor, agent, MeshError, method, remoteActor, serve } from "meshnode/worker";

type Turn = ActorContext<{ balance: number; seen: string[] }>;
type Payment = { transfer: string; to: string; amount: number };

const version = process.env.BANK_VERSION;
const [text, integer] = [{ type: "string" }, { type: "integer" }] as const;
const booking = {
  type: "object",
  properties: { transfer: text, amount: integer },
  required: ["transfer", "amount"],
} as const;
const payment = {
  type: "object",
  properties: { ...booking.properties, to: text, after_ms: integer, source: text },
  required: ["transfer", "to", "amount"],
} as const;

/** An account in any language. */
function at(path: string) {
  const [, kind, id = ""] = path.split("/");
  return remoteActor({ path: `/${kind}/{id}`, methods: { credit: { input: booking }, debit: { input: booking } } }).at(
    id,
  );
}

function isFirst(name: string): boolean {
  const marker = `${process.env.BANK_MARKERS}/${name}`;
  if (existsSync(marker)) return false;
  writeFileSync(marker, "");
  return true;
}

function raiseOnce(name: string): void {
  if (isFirst(name)) throw new Error(`${name} fails once`);
}

function book(ctx: Turn, entry: string, transfer: string, amount = 0): number {
  ctx.state.balance += amount;
  ctx.state.seen.push(`${entry}:${transfer}`);
  return ctx.state.balance;
}

function withdraw(ctx: Turn, transfer: string, amount: number): void {
  if (book(ctx, "d", transfer, -amount) < 0) throw new MeshError("no_funds", "the balance is too low");
}

function end(ctx: Turn, name: string, transfer: string): number {
  if (transfer.endsWith("-raise")) raiseOnce(`${transfer}.${name}`);
  return ctx.state.balance;
}

function send({ transfer, to, amount }: Payment, ctx: Turn): void {
  book(ctx, "s", transfer);
  ctx.send(at(to).credit({ transfer, amount }), { onError: ctx.me(account).refund({ transfer, amount }) });
  end(ctx, "deliver", transfer);
}

const account = actor({
  path: "/typescript-accounts/{id}",
  state: {
    type: "object",
    properties: { balance: { ...integer, default: 1000 }, seen: { type: "array", items: text, default: [] } },
  },
  version,
  migrate: (stored) => ({ ...stored, seen: [...(stored.seen as string[]), `m:${version}`] }),
  timeoutMs: 3000,
  retry: { attempts: 10, delayMs: 50, maxDelayMs: 200 },
  methods: {
    credit: method({
      input: booking,
      async run({ transfer, amount }, ctx) {
        book(ctx, "c", transfer, amount);
        if (transfer.endsWith("-refuse")) throw new MeshError("closed", "the account is closed");
        if (transfer.endsWith("-poison")) throw new Error(`${transfer} always fails`);
        if (transfer.endsWith("-exit") && isFirst(transfer)) process.exit(1);
        if (transfer.endsWith("-hang") && isFirst(transfer)) await new Promise(() => {});
        return end(ctx, "credit", transfer);
      },
    }),
    debit: method({
      input: booking,
      run({ transfer, amount }, ctx) {
        withdraw(ctx, transfer, amount);
        return end(ctx, "debit", transfer);
      },
    }),
    pay: method({
      input: payment,
      run({ after_ms: afterMs, ...order }, ctx) {
        withdraw(ctx, order.transfer, order.amount);
        if (afterMs === undefined) send(order, ctx);
        else ctx.setTimer(order.transfer, ctx.me(account).deliver(order), { afterMs });
        return end(ctx, "pay", order.transfer);
      },
    }),
    order: method({
      input: payment,
      run({ transfer, to, amount }, ctx) {
        withdraw(ctx, transfer, amount);
        const [me, own] = [ctx.me(account), { transfer, amount }];
        ctx.start(deliver, { ...own, to }, { onReply: me.confirm(own), onError: me.refund(own) });
        return end(ctx, "order", transfer);
      },
    }),
    deliver: method({ private: true, input: payment, run: send }),
    confirm: method({
      private: true,
      input: booking,
      run({ transfer }, ctx) {
        book(ctx, "k", transfer);
        end(ctx, "confirm", transfer);
      },
    }),
    refund: method({
      private: true,
      input: booking,
      run({ transfer, amount }, ctx) {
        book(ctx, "r", transfer, amount);
        raiseOnce(`${transfer}.refund`);
      },
    }),
  },
});

const deliver = agent({
  name: "typescript-deliver",
  input: payment,
  run: ({ transfer, to, amount }, ctx) => ctx.call(at(to).credit({ transfer, amount })),
});

const transfer = agent({
  name: "typescript-transfer",
  input: payment,
  async run({ transfer, source = "", to, amount }, ctx) {
    let isDebited = false;
    try {
      await ctx.call(at(source).debit({ transfer, amount }));
      isDebited = true;
      await ctx.call(at(to).credit({ transfer, amount }));
      return "paid";
    } catch (error) {
      if (!(error instanceof MeshError)) throw error;
      if (isDebited) await ctx.tell(at(source).credit({ transfer: `${transfer}-back`, amount }));
      return error.code;
    }
  },
});

type JournalTurn = ActorContext<{ entries: string[]; migrations: number }>;

const named = { type: "object", properties: { entry: text }, required: ["entry"] } as const;

function note(ctx: JournalTurn, entry: string): void {
  appendFileSync(`${process.env.BANK_MARKERS}/sightings`, `${ctx.path} ${entry} ${ctx.messageId}\n`);
}

function view({ state }: JournalTurn): number[] {
  return [state.entries.length, crc32(state.entries.join(" ")), state.migrations];
}

async function endEntry(ctx: JournalTurn, entry: string): Promise<number[]> {
  if (entry.endsWith("-slow")) await sleep(150);
  if (entry.endsWith("-raise")) raiseOnce(`${ctx.params.id}.${entry}`);
  return view(ctx);
}

const journal = actor({
  path: "/typescript-journals/{id}",
  state: {
    type: "object",
    properties: { entries: { type: "array", items: text, default: [] }, migrations: { ...integer, default: 0 } },
  },
  version,
  migrate: (stored) => ({ ...stored, migrations: Number(stored.migrations ?? 0) + 1 }),
  timeoutMs: 3000,
  retry: { attempts: 10, delayMs: 50, maxDelayMs: 200 },
  methods: {
    append: method({
      input: named,
      async run({ entry }, ctx) {
        note(ctx, entry);
        const before = view(ctx);
        const [name = "", ending] = entry.split("-");
        ctx.state.entries.push(entry);
        if (ending === "refuse") throw new MeshError("refused", "the entry is refused", { details: { view: before } });
        if (ending === "arm") ctx.setTimer(name, ctx.me(journal).tick({ entry: name }), { afterMs: 10 });
        if (ending === "disarm") {
          await sleep(20);
          ctx.cancelTimer(name);
        }
        return endEntry(ctx, entry);
      },
    }),
    read: method({
      readonly: true,
      input: named,
      run({ entry }, ctx) {
        note(ctx, entry);
        return endEntry(ctx, entry);
      },
    }),
    tick: method({ private: true, input: named, run: ({ entry }, ctx) => ctx.state.entries.push(`tick:${entry}`) }),
  },
});

await serve([account, journal, deliver, transfer]);
