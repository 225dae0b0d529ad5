"""The interfaces of scripts/bench interfaces. Each performs an operation by its name, with a key and an input."""

import asyncio
import contextlib
import io
import json
import os
import resource
import subprocess
import tarfile
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

import aiohttp

from interface_worker import Orders, PythonBook
from meshlocal import MARK, Failure, Node, Spawned
from meshnode import ActorCall, AgentMesh

OPERATION_SECONDS = 120
METHODS = {"echo", "save", "touch", "insert", "select"}
AGENTS = {"run": "echo", "steps": "steps"}


@dataclass(frozen=True)
class Outcome:
    seconds: float
    cpu: float
    """The client's CPU time, in seconds."""
    result: Any


class Interface(ABC):
    language = "python"
    """The language of the worker that it calls."""
    lacks: frozenset[str] = frozenset()
    """The operations that it does not offer."""

    @abstractmethod
    async def perform(self, operation: str, key: str, given: Any) -> Outcome: ...

    def path(self, key: str) -> str:
        return f"/{self.language}-books/main/{key}"


async def timed(work: Awaitable[Any], plain: Callable[[Any], Any] = lambda result: result) -> Outcome:
    """`plain` makes JSON values of the result, after the clock has stopped."""
    began, cpu = time.perf_counter(), time.process_time()
    result = await asyncio.wait_for(work, OPERATION_SECONDS)
    return Outcome(time.perf_counter() - began, time.process_time() - cpu, plain(result))


def write_files(node: Node, key: str, files: dict[str, str]) -> Path:
    (directory := Path(node.mesh.folder) / key).mkdir()
    for name, text in files.items():
        (directory / name).write_text(text)
    return directory


class Python(Interface):
    lacks = frozenset({"import", "export", "rows"})

    def __init__(self, node: Node, client: AgentMesh) -> None:
        self.node, self.client = node, client

    async def perform(self, operation: str, key: str, given: Any) -> Outcome:
        if operation == "put_files":
            given = write_files(self.node, key, given)
        if operation == "state":
            return await timed(self.state(key), lambda state: state.model_dump()["orders"])
        return await timed(self.work(operation, key, given))

    async def state(self, key: str) -> Orders:
        async with contextlib.aclosing(self.client.watch(PythonBook.at(shelf="main", key=key))) as states:
            state: Orders = await anext(states)
            return state

    async def work(self, operation: str, key: str, given: Any) -> Any:
        client = self.client
        match operation:
            case _ if operation in METHODS:
                return await client.ask(ActorCall(self.path(key), operation, given or {}))
            case "states":
                return [state.count async for _, state in client.actors(PythonBook, shelf=key)]
            case "run" | "steps":
                return await client.call(f"python-{AGENTS[operation]}", given)
            case "stream":
                return "".join([chunk async for chunk in client.stream("python-stream", given)])
            case "show":
                return len((await client.get_run(key).get()).steps)
            case "list_runs":
                return [run.id async for run in client.runs(labels={"batch": key})]
            case "talk":
                return await client.call("python-talk", given, session=key)
            case "messages":
                return [each.content for each in (await client.get_session("python-talk", key)).messages]
            case "list_sessions":
                return [each.session async for each in client.sessions(user=key)]
            case "put_files":
                await client.get_workspace("python-talk", key).put(given)
            case "list_files":
                return [each.path for each in await client.get_workspace("python-talk", key).list()]
            case "put":
                await client.kv.put(key, given)
            case "get":
                return await client.kv.get(key)
            case "entries":
                return [each.value.decode() for each in await client.kv.list(f"{key}.>")]
            case "put_artifact":
                await client.artifacts.put(key, given)
            case "get_artifact":
                return (await client.artifacts.get(key)).decode()
        return None


class Program(Interface):
    """A client in another process. It reads a request from each line, and prints an `Outcome` for it."""

    def __init__(self, language: str, node: Node, command: Sequence[str], lacks: set[str]) -> None:
        self.language, self.lacks = language, frozenset(lacks)
        token = (node.data / "admin.token").read_text().strip()
        place = {"MESHNODE_NODE": node.addresses["http"], "MESHNODE_API_KEY": token, MARK: str(node.mesh.folder)}
        with (errors := node.mesh.folder / f"{language}-client.out").open("wb") as file:
            pipe = subprocess.PIPE
            self.program = Spawned(
                subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=file, env=os.environ | place), errors
            )
        node.mesh.spawned.append(self.program)

    async def perform(self, operation: str, key: str, given: Any) -> Outcome:
        process = self.program.process
        process.stdin.write(json.dumps({"operation": operation, "key": key, "given": given}).encode() + b"\n")
        process.stdin.flush()
        if not (line := await asyncio.wait_for(asyncio.to_thread(process.stdout.readline), OPERATION_SECONDS)):
            raise Failure(f"the {self.language} client exited in {operation}:\n{self.program.text()[-1500:]}")
        return Outcome(**json.loads(line))


class HTTP(Interface):
    """Plain requests on a connection that stays open, with Python's `json`."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self.session = session

    async def perform(self, operation: str, key: str, given: Any) -> Outcome:
        if operation == "put_files":
            with tarfile.open(fileobj=(archive := io.BytesIO()), mode="w") as tar:
                for name, text in given.items():
                    member = tarfile.TarInfo(name)
                    member.size = len(data := text.encode())
                    tar.addfile(member, io.BytesIO(data))
            given = archive.getvalue()
        return await timed(self.work(operation, key, given))

    async def request(self, method: str, route: str, body: bytes | None = None, accept: str = "*/*") -> bytes:
        data = None if body is None else io.BytesIO(body)
        async with self.session.request(method, route, data=data, headers={"Accept": accept}) as response:
            answer = await response.read()
        if not response.ok:
            raise Failure(f"{method} {route}: {response.status} {answer[:500]!r}")
        return answer

    async def post(self, route: str, body: Any, accept: str = "application/json") -> bytes:
        return await self.request("POST", route, json.dumps(body, ensure_ascii=False).encode(), accept)

    async def get(self, route: str) -> Any:
        return json.loads(await self.request("GET", route))

    async def pages(self, route: str, field: str, cursor: str = "after") -> list[Any]:
        items = (page := await self.get(route))[field]
        while (after := page.get("next")) is not None:
            text = after if isinstance(after, str) else json.dumps(after)
            items += (page := await self.get(f"{route}&{cursor}={quote(text, safe='')}"))[field]
        return list(items)

    async def run(self, agent: str, given: Any, **fields: Any) -> Any:
        run = json.loads(await self.post(f"/v1/agents/{agent}/run", {"input": given, **fields}))
        if run["status"] != "completed":
            raise Failure(f"a run of {agent} is {run['status']}: {run.get('error')}")
        return run

    async def import_counts(self, prefix: str, counts: Sequence[int]) -> int:
        actors = [
            {"path": f"{prefix}{number:06}", "records": [{"type": "state", "key": "count", "value": count}]}
            for number, count in enumerate(counts)
        ]
        pages = [await self.post("/v1/import", actors[at : at + 8192]) for at in range(0, len(actors), 8192)]
        return len(actors) - sum(len(page["present"] + page["refused"]) for page in map(json.loads, pages))

    async def export_counts(self, prefix: str) -> list[int]:
        route = f"/v1/export?prefix={prefix}&partition="
        count = (await self.get("/v1/export?prefix=/none/"))["partitions"]
        parts = await asyncio.gather(*(self.pages(f"{route}{number}", "actors") for number in range(count)))
        actors = sorted((actor for part in parts for actor in part), key=lambda actor: actor["path"])
        return [record["value"] for actor in actors for record in actor["records"]]

    async def rows(self, path: str) -> list[Any]:
        return [row["value"] for row in await self.pages(f"/v1/tables{path}?table=rows&limit=1000", "rows")]

    async def text_of(self, entry: dict[str, Any]) -> str:
        """A listing leaves out large values."""
        return str(entry["text"]) if "text" in entry else (await self.request("GET", f"/v1/kv/{entry['key']}")).decode()

    async def work(self, operation: str, key: str, given: Any) -> Any:
        session, shelf = f"/v1/agents/python-talk/sessions/{key}", f"/python-books/{key}/"
        match operation:
            case _ if operation in METHODS:
                return json.loads(await self.post(f"/v1/call{self.path(key)}?method={operation}", given or {}))
            case "state":
                return orders_in(await self.get(f"/v1/state{self.path(key)}"))
            case "states":
                actors = await self.pages(f"/v1/states?pattern={shelf}*&limit=1000", "actors")
                return [actor["state"]["count"] for actor in actors]
            case "import":
                return await self.import_counts(shelf, given)
            case "export":
                return await self.export_counts(shelf)
            case "rows":
                return await self.rows(self.path(key))
            case "run" | "steps":
                return (await self.run(f"python-{AGENTS[operation]}", given))["output"]
            case "stream":
                events = await self.post("/v1/agents/python-stream/run", {"input": given}, "text/event-stream")
                chunks = (each for each in events.split(b"\n\n") if b"event: chunk\n" in each)
                return "".join(json.loads(each.partition(b"data: ")[2].split(b"\n")[0])["data"] for each in chunks)
            case "show":
                return len((await self.get(f"/v1/runs/{key}"))["steps"])
            case "list_runs":
                return [run["id"] for run in await self.pages(f"/v1/runs?label=batch={key}&limit=500", "runs")]
            case "talk":
                return (await self.run("python-talk", given, session=key))["output"]
            case "messages":
                return [each["content"] for each in await self.pages(f"{session}?", "messages")]
            case "list_sessions":
                return [each["session"] for each in await self.pages(f"/v1/sessions?user={key}&limit=1000", "sessions")]
            case "put_files":
                await self.request("PUT", f"{session}/workspace", given)
            case "list_files":
                return [each["path"] for each in await self.pages(f"{session}/workspace?", "files", "from")]
            case "put" | "put_artifact":
                await self.request("PUT", f"/v1/{'kv' if operation == 'put' else 'artifacts'}/{key}", given.encode())
            case "get" | "get_artifact":
                return (await self.request("GET", f"/v1/{'kv' if operation == 'get' else 'artifacts'}/{key}")).decode()
            case "entries":
                entries = await self.pages(f"/v1/kv?prefix={key}.&limit=1000", "entries", "from")
                return [await self.text_of(entry) for entry in entries]
        return None


def orders_in(actor: dict[str, Any]) -> Any:
    return next(each["value"] for each in actor["records"] if each["key"] == "orders")


class CommandLine(Interface):
    """One process for each operation, with JSON as its output where it has the choice."""

    lacks = frozenset({"states", "put_artifact", "get_artifact"})

    def __init__(self, node: Node) -> None:
        self.node = node

    def command(self, *arguments: object, text: str = "", read: Callable[[str], Any] = json.loads) -> Outcome:
        before, began = resource.getrusage(resource.RUSAGE_CHILDREN), time.perf_counter()
        result = self.node.command(*map(str, arguments), input=text, timeout=OPERATION_SECONDS)
        seconds, after = time.perf_counter() - began, resource.getrusage(resource.RUSAGE_CHILDREN)
        if result.returncode != 0:
            raise Failure(f"meshnode {arguments[0]} exited with {result.returncode}: {result.stderr[-500:]}")
        return Outcome(seconds, sum(after[:2]) - sum(before[:2]), read(result.stdout))

    def query(self, pick: Callable[[Any], Any], *arguments: object, text: str = "") -> Outcome:
        return self.command(*arguments, "-o", "json", text=text, read=lambda output: pick(json.loads(output)))

    async def perform(self, operation: str, key: str, given: Any) -> Outcome:
        return await asyncio.to_thread(self.work, operation, key, given)

    def work(self, operation: str, key: str, given: Any) -> Outcome:
        def each(items: str, field: str) -> Callable[[Any], Any]:
            return lambda answer: [item[field] for item in answer[items]]

        body, shelf = json.dumps(given or {}, ensure_ascii=False), f"/python-books/{key}/"
        session = ("--agent", "python-talk", "--session", key)
        match operation:
            case _ if operation in METHODS:
                return self.command("call", self.path(key), "--method", operation, "-", text=body)
            case "state":
                return self.query(orders_in, "state", "show", self.path(key))
            case "import":
                lines = (
                    json.dumps({"path": f"{shelf}{number:06}", "type": "state", "key": "count", "value": count}) + "\n"
                    for number, count in enumerate(given)
                )
                return self.query(lambda report: report["imported"], "state", "import", "-", text="".join(lines))
            case "export":
                return self.command(
                    *("state", "export", "--prefix", shelf),
                    read=lambda output: [json.loads(line)["value"] for line in output.splitlines()],
                )
            case "rows":
                return self.query(each("rows", "value"), "state", "rows", self.path(key), "rows", "--limit", 1000)
            case "run" | "steps":
                return self.command("run", f"python-{AGENTS[operation]}", "-", text=body)
            case "stream":
                return self.command("run", "python-stream", "-", text=body, read=lambda text: text[:-1])
            case "show":
                return self.query(lambda run: len(run["steps"]), "runs", "show", key)
            case "list_runs":
                return self.query(each("runs", "id"), "runs", "list", "--label", f"batch={key}", "--limit", 500)
            case "talk":
                return self.command("run", "python-talk", "-", *session[2:], text=given, read=lambda text: text[:-1])
            case "messages":
                return self.query(each("messages", "content"), "sessions", "show", key, *session[:2])
            case "list_sessions":
                return self.query(each("sessions", "session"), "sessions", "list", "--user", key, "--limit", 1000)
            case "put_files":
                return self.query(lambda _: None, "files", "put", write_files(self.node, key, given), *session)
            case "list_files":
                return self.query(each("files", "path"), "files", "list", *session)
            case "put":
                return self.query(lambda _: None, "kv", "put", key, "-", text=given)
            case "get":
                return self.command("kv", "get", key, read=str)
            case _:
                return self.query(each("entries", "text"), "kv", "list", f"{key}.>", "--limit", 1000)
