"""The operations of scripts/bench interfaces: their inputs, the data that they need, and their right results."""

import asyncio
import random
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, TypeVar

from actor_nodes import expect
from interface_clients import HTTP, Interface, orders_in

T = TypeVar("T")
SENTENCE = 'the order was sent to Zoë Müller in Kraków 東京 on time, "as agreed" and/or 🙂 late:\n see C:\\bills 42'
WORDS = SENTENCE.split(" ")
PREPARING_REQUESTS = 16


class Inputs:
    """Random text with escapes and characters of all lengths. An order has about 250 bytes as JSON."""

    def __init__(self, seed: int) -> None:
        self.random, self.keys = random.Random(seed), 0

    def key(self) -> str:
        self.keys += 1
        return f"k{self.keys}"

    def text(self, length: int) -> str:
        return " ".join(self.random.choices(WORDS, k=length // 4))[: length - 1] + "."

    def texts(self, count: int, length: int) -> list[str]:
        return [self.text(self.random.randint(length // 2, length * 3 // 2)) for _ in range(count)]

    def counts(self, count: int) -> list[int]:
        return [self.random.randrange(1, 10**6) for _ in range(count)]

    def orders(self, count: int) -> dict[str, Any]:
        pick = self.random
        orders = [
            {"id": number, "customer": self.text(16), "note": note, "price": pick.randrange(10**6) / 100}
            | {"paid": pick.random() < 0.5, "tags": pick.sample(WORDS, pick.randrange(4))}
            for number, note in enumerate(self.texts(count, 100))
        ]
        return {"orders": orders}


@dataclass(frozen=True)
class Request:
    key: str
    given: Any
    wanted: Any
    verify: Callable[[], Awaitable[None]] | None = None
    """Reads what the operation has written."""
    is_ordered: bool = True


@dataclass
class Scene:
    """One operation at one size, with the worker of one language. HTTP prepares the data, and reads what is written."""

    inputs: Inputs
    http: HTTP
    size: int
    language: str
    prepared: dict[str, Any] = field(default_factory=dict)

    async def once(self, prepare: Callable[[str], Awaitable[T]]) -> tuple[str, T]:
        """Prepares the data under a new key for the first request. The other requests share it."""
        if not self.prepared:
            key = self.inputs.key()
            self.prepared[key] = await prepare(key)
        return next(iter(self.prepared.items()))

    def reading(self, route: str, pick: Callable[[Any], Any], wanted: Any) -> Callable[[], Awaitable[None]]:
        async def verify() -> None:
            expect(f"GET {route}", pick(await self.http.get(route)), wanted)

        return verify

    def performing(self, operation: str, key: str, wanted: Any) -> Callable[[], Awaitable[None]]:
        async def verify() -> None:
            expect(f"{operation} of {key}", await self.http.work(operation, key, None), wanted)

        return verify

    def path(self, key: str) -> str:
        return f"/{self.language}-books/main/{key}"

    async def book(self, method: str) -> tuple[str, Any]:
        async def fill(key: str) -> Any:
            await self.http.post(f"/v1/call{self.path(key)}?method={method}", given := self.inputs.orders(self.size))
            return given["orders"]

        return await self.once(fill)

    async def conversation(self) -> tuple[str, list[str]]:
        async def fill(key: str) -> list[str]:
            for text in (texts := self.inputs.texts(self.size // 2, 400)):
                await self.http.run(f"{self.language}-talk", text, session=key)
            return [text for text in texts for _ in ("user", "assistant")]

        return await self.once(fill)


async def together(works: Iterable[Awaitable[T]]) -> list[T]:
    room = asyncio.Semaphore(PREPARING_REQUESTS)

    async def in_turn(work: Awaitable[T]) -> T:
        async with room:
            return await work

    return await asyncio.gather(*map(in_turn, works))


async def echo(scene: Scene) -> Request:
    given = scene.inputs.orders(scene.size)
    return Request("echo", given, given["orders"])


async def save(scene: Scene) -> Request:
    key, given = scene.inputs.key(), scene.inputs.orders(scene.size)
    route = f"/v1/state{scene.path(key)}"
    return Request(key, given, scene.size, scene.reading(route, orders_in, given["orders"]))


async def touch(scene: Scene) -> Request:
    key, _ = await scene.book("save")
    count = int(await scene.http.post(f"/v1/call{scene.path(key)}?method=touch", {}))
    return Request(key, None, count + 1)


async def state(scene: Scene) -> Request:
    key, orders = await scene.book("save")
    return Request(key, None, orders)


async def actors(scene: Scene) -> Request:
    async def fill(key: str) -> list[int]:
        await scene.http.import_counts(f"/{scene.language}-books/{key}/", counts := scene.inputs.counts(scene.size))
        return counts

    key, counts = await scene.once(fill)
    return Request(key, None, counts)


async def importing(scene: Scene) -> Request:
    key, counts = scene.inputs.key(), scene.inputs.counts(scene.size)
    return Request(key, counts, scene.size, scene.performing("states", key, counts))


async def insert(scene: Scene) -> Request:
    key, given = scene.inputs.key(), scene.inputs.orders(scene.size)

    async def verify() -> None:
        expect(f"the rows of {key}", await scene.http.rows(scene.path(key)), given["orders"])

    return Request(key, given, scene.size, verify)


async def select(scene: Scene) -> Request:
    key, orders = await scene.book("insert")
    return Request(key, None, orders)


async def run(scene: Scene) -> Request:
    given = scene.inputs.orders(scene.size)
    return Request("", given, given)


async def stream(scene: Scene) -> Request:
    given = scene.inputs.orders(scene.size)
    return Request("", given, "".join(order["note"] for order in given["orders"]))


async def show(scene: Scene) -> Request:
    _, run = await scene.once(lambda _: scene.http.run(f"{scene.language}-steps", scene.inputs.orders(scene.size)))
    return Request(run["id"], None, scene.size)


async def runs(scene: Scene) -> Request:
    def fill(key: str) -> Awaitable[list[Any]]:
        inputs = (scene.inputs.orders(1) for _ in range(scene.size))
        return together(scene.http.run("python-echo", given, labels={"batch": key}) for given in inputs)

    key, started = await scene.once(fill)
    return Request(key, None, [run["id"] for run in started], is_ordered=False)


async def talk(scene: Scene) -> Request:
    key, _ = await scene.conversation()
    return Request(key, text := scene.inputs.text(400), text)


async def messages(scene: Scene) -> Request:
    key, texts = await scene.conversation()
    return Request(key, None, texts)


async def sessions(scene: Scene) -> Request:
    async def fill(key: str) -> list[str]:
        names = [f"{key}-{number}" for number in range(scene.size)]
        await together(scene.http.run("python-talk", scene.inputs.text(100), session=name, user=key) for name in names)
        return names

    key, names = await scene.once(fill)
    return Request(key, None, names, is_ordered=False)


def files_of(scene: Scene) -> dict[str, str]:
    return {f"{number:05}.txt": text for number, text in enumerate(scene.inputs.texts(scene.size, 2000))}


async def put_files(scene: Scene) -> Request:
    key, files = scene.inputs.key(), files_of(scene)
    sizes = {name: len(text.encode()) for name, text in files.items()}
    route = f"/v1/agents/python-talk/sessions/{key}/workspace?limit=10000"
    verify = scene.reading(route, lambda page: {each["path"]: each["size"] for each in page["files"]}, sizes)
    return Request(key, files, None, verify)


async def list_files(scene: Scene) -> Request:
    async def fill(key: str) -> list[str]:
        await scene.http.perform("put_files", key, files := files_of(scene))
        return list(files)

    key, names = await scene.once(fill)
    return Request(key, None, names)


Prepare = Callable[[Scene], Awaitable[Request]]


def writing(reader: str) -> Prepare:
    async def prepare(scene: Scene) -> Request:
        key, text = scene.inputs.key(), scene.inputs.text(scene.size * 1000)
        return Request(key, text, None, scene.performing(reader, key, text))

    return prepare


def reading(writer: str) -> Prepare:
    async def prepare(scene: Scene) -> Request:
        async def fill(key: str) -> str:
            await scene.http.work(writer, key, text := scene.inputs.text(scene.size * 1000))
            return text

        key, text = await scene.once(fill)
        return Request(key, None, text)

    return prepare


async def entries(scene: Scene) -> Request:
    async def fill(key: str) -> list[str]:
        texts = scene.inputs.texts(scene.size, 200)
        await together(scene.http.work("put", f"{key}.{number:05}", text) for number, text in enumerate(texts))
        return texts

    key, texts = await scene.once(fill)
    return Request(key, None, texts)


@dataclass(frozen=True)
class Case:
    operation: str
    label: str
    size: int
    """The usual one."""
    prepare: Prepare
    is_shared: bool = False
    """Whether all interfaces use the same data, because no worker takes part."""

    def language_of(self, interface: Interface) -> str:
        return "python" if self.is_shared else interface.language


FEATURES = {
    "actors": [
        Case("echo", "call with {} orders, and return them", 200, echo),
        Case("save", "write a state of {} orders", 200, save),
        Case("touch", "count in a state of {} orders", 200, touch),
        Case("state", "read a state of {} orders", 200, state),
        Case("states", "list {} actors with their states", 500, actors),
        Case("import", "import {} actors", 500, importing),
        Case("export", "export {} actors", 500, actors),
    ],
    "tables": [
        Case("insert", "put {} rows in a turn", 100, insert),
        Case("select", "list {} rows in a method", 100, select),
        Case("rows", "read {} rows without a turn", 80, select),
    ],
    "runs": [
        Case("run", "run with {} orders, and return them", 200, run),
        Case("steps", "run with {} steps", 20, run),
        Case("stream", "stream {} chunks", 200, stream),
        Case("show", "read a run of {} steps", 40, show, is_shared=True),
        Case("list_runs", "list {} runs", 50, runs, is_shared=True),
    ],
    "sessions": [
        Case("talk", "run in a session of {} messages", 40, talk),
        Case("messages", "read a session of {} messages", 40, messages, is_shared=True),
        Case("list_sessions", "list {} sessions", 50, sessions, is_shared=True),
        Case("put_files", "put {} files of 2 kB", 100, put_files, is_shared=True),
        Case("list_files", "list {} files", 100, list_files, is_shared=True),
    ],
    "store": [
        Case("put", "put a value of {} kB", 80, writing("get"), is_shared=True),
        Case("get", "get a value of {} kB", 80, reading("put"), is_shared=True),
        Case("entries", "list {} values of 200 bytes", 100, entries, is_shared=True),
        Case("put_artifact", "put an artifact of {} kB", 1000, writing("get_artifact"), is_shared=True),
        Case("get_artifact", "get an artifact of {} kB", 1000, reading("put_artifact"), is_shared=True),
    ],
}
