// The actor of actors.yaml, with the TypeScript SDK.

import {
  type ActorContext,
  actor,
  MeshError,
  method,
  serve,
  type Table,
  table,
} from "../../cluster/sdk/typescript/src/worker/index.ts";

// biome-ignore lint/suspicious/noExplicitAny: each operation has fields of its own
type Operation = Record<string, any>;
type Context = ActorContext<{ count: number }, string, Record<string, Table>>;

const input = {
  type: "object",
  properties: { program: { type: "array", items: { type: "object" } } },
  required: ["program"],
} as const;
const value = { type: "string" } as const;

const probe = actor({
  name: "probe",
  path: "/probes/{id}",
  keptEvents: 3,
  retry: 1,
  state: { type: "object", properties: { count: { type: "integer", default: 0 } } },
  tables: {
    numbers: table({ key: "integer", value }),
    texts: table({ key: "string", value }),
    pairs: table({ key: ["string", "integer"], value }),
  },
  methods: {
    run: method({ browser: true, input, run: ({ program }, ctx) => execute(program, ctx as Context) }),
    look: method({ readonly: true, input, run: ({ program }, ctx) => execute(program, ctx as unknown as Context) }),
  },
});

async function execute(program: Operation[], ctx: Context): Promise<unknown[]> {
  const values = [];
  for (const operation of program) values.push((await perform(operation, ctx)) ?? null);
  return values;
}

async function perform(operation: Operation, ctx: Context): Promise<unknown> {
  const rows = (name: string) => ctx.tables[name] as Table;
  const own = (program: Operation[]) => ctx.me(probe).run({ program });
  const { key, program } = operation;
  if ("add" in operation) {
    ctx.state.count += operation.add;
    return ctx.state.count;
  }
  if ("put" in operation) return rows(operation.put).put(key, operation.value.repeat(operation.times ?? 1));
  if ("delete" in operation) return rows(operation.delete).delete(key);
  if ("get" in operation) return await rows(operation.get).get(key);
  if ("list" in operation) {
    const { list, ...options } = operation;
    return (await rows(list).list(options)).map(([key]) => key);
  }
  if ("timer" in operation) {
    const { after_ms: afterMs, cron, timezone } = operation;
    return ctx.setTimer(operation.timer, own(program), { afterMs, cron, timezone });
  }
  if ("cancel" in operation) return ctx.cancelTimer(operation.cancel);
  if ("timers" in operation) return (await ctx.listTimers()).map(({ name }) => name);
  if ("due" in operation) {
    const due = (await ctx.listTimers()).find(({ name }) => name === operation.due)?.due;
    return due && due.getUTCHours() * 60 + due.getUTCMinutes();
  }
  if ("emit" in operation) return ctx.emit(operation.emit, operation.data, { keep: operation.keep });
  if ("destroy" in operation) return ctx.destroy();
  if ("send" in operation) {
    return ctx.send(probe.at(operation.send).run({ program }), {
      onReply: operation.on_reply && own(operation.on_reply),
    });
  }
  if ("caller" in operation) return ctx.caller[operation.caller as "user" | "claims" | "actor"];
  if ("sender" in operation) return rows("texts").put(operation.sender, ctx.caller.actor ?? "");
  if ("refuse" in operation) throw new MeshError(operation.refuse, "on purpose");
  throw new Error("throw" in operation ? "broken" : `unknown operation ${JSON.stringify(operation)}`);
}

await serve([probe]);
