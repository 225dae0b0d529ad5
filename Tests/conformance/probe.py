"""The actor of actors.yaml, with the Python SDK."""

from typing import Any

from pydantic import BaseModel

from meshnode import Actor, Mesh, MeshError, Table, method

Operation = dict[str, Any]
mesh = Mesh()


class Counter(BaseModel):
    count: int = 0


def key_of(data: Any) -> Any:
    return tuple(data) if isinstance(data, list) else data


@mesh.actor("/probes/{id}", kept_events=3, retry=1)
class Probe(Actor[Counter]):
    numbers = Table(int, str)
    texts = Table(str, str)
    pairs = Table(tuple[str, int], str)

    @method(browser=True)
    async def run(self, program: list[Operation]) -> list[Any]:
        return [await self.perform(operation) for operation in program]

    @method(readonly=True)
    async def look(self, program: list[Operation]) -> list[Any]:
        return await self.run(program)

    async def perform(self, operation: Operation) -> Any:
        ctx = self.ctx
        match operation:
            case {"add": amount}:
                self.state.count += amount
                return self.state.count
            case {"put": table, "key": key, "value": value}:
                getattr(self, table).put(key_of(key), value * operation.get("times", 1))
            case {"delete": table, "key": key}:
                getattr(self, table).delete(key_of(key))
            case {"get": table, "key": key}:
                return await getattr(self, table).get(key_of(key))
            case {"list": table, **options}:
                rows = await getattr(self, table).list(**{name: key_of(each) for name, each in options.items()})
                return [key for key, _ in rows]
            case {"timer": name, "program": program, "after_ms": delay}:
                ctx.set_timer(name, self.me.run(program), after=delay / 1000)
            case {"timer": name, "program": program, "cron": cron}:
                ctx.set_timer(name, self.me.run(program), cron=cron, timezone=operation.get("timezone"))
            case {"cancel": name}:
                ctx.cancel_timer(name)
            case {"timers": _}:
                return [timer.name for timer in await ctx.list_timers()]
            case {"due": name}:
                [due] = (timer.due for timer in await ctx.list_timers() if timer.name == name)
                return due.hour * 60 + due.minute
            case {"emit": name, "data": data}:
                ctx.emit(name, data, keep=operation.get("keep", True))
            case {"destroy": _}:
                ctx.destroy()
            case {"send": id, "program": program}:
                on_reply = self.me.run(operation["on_reply"]) if "on_reply" in operation else None
                ctx.send(Probe.at(id).run(program), on_reply=on_reply)
            case {"caller": field}:
                return getattr(ctx.caller, field)
            case {"sender": key}:
                self.texts.put(key, ctx.caller.actor or "")
            case {"refuse": code}:
                raise MeshError(code, "on purpose")
            case {"throw": _}:
                raise ValueError("broken")
            case _:
                raise NotImplementedError(operation)
        return None
