"""The systems of scripts/bench tables: logs of rows, and many small records, in a mesh and in PostgreSQL."""

import asyncio
import io
import json
import os
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from pathlib import Path

import asyncpg

from actor_loads import CALLERS
from actor_nodes import EXPORT_SECONDS, expect, start_worker
from meshlocal import Failure, Node
from meshnode import ActorCall, AgentMesh
from table_actors import PythonSmall

TEXT = "x" * 100


class Logs(ABC):
    """Named logs in one system. The rows of a log are numbered from 1."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.sizes: dict[str, int] = {}

    @abstractmethod
    async def create(self, log: str, rows: int) -> None: ...

    @abstractmethod
    async def append(self, log: str) -> int:
        """Returns the new row's number."""

    @abstractmethod
    async def newest(self, log: str) -> list[int]:
        """The numbers of the newest 50 rows, which it reads whole."""

    @abstractmethod
    async def size(self, log: str) -> int:
        """The count that the log keeps beside its rows."""

    @abstractmethod
    async def stored_rows(self, log: str) -> int: ...

    @abstractmethod
    async def bulk_seconds(self, count: int) -> dict[str, float]:
        """Imports, exports and lists small records with the values 0 to `count` - 1, and checks them."""


class MeshLogs(Logs):
    def __init__(self, language: str, nodes: list[Node], client: AgentMesh) -> None:
        super().__init__(language)
        self.nodes, self.client, self.worker = nodes, client, start_worker(language, nodes[0], "table_actors")
        self.file: Path = nodes[0].mesh.folder / "actors.jsonl"

    def path(self, log: str) -> str:
        return f"/{self.name}-logs/{log}"

    async def create(self, log: str, rows: int) -> None:
        start = f'{{"path":"{self.path(log)}",'

        def records() -> Iterator[str]:
            yield f'{start}"type":"state","key":"count","value":{rows}}}\n'
            for key in range(1, rows + 1):
                yield f'{start}"type":"row","table":"entries","key":{key},"value":"{TEXT}"}}\n'

        await self.load(records(), 1)

    async def load(self, records: Iterable[str], actors: int) -> float:
        with self.file.open("w") as file:
            file.writelines(records)
        seconds = await self.command("import", str(self.file), "-o", "json")
        expect("the imported actors", json.loads(self.output.read_text())["imported"], actors)
        return seconds

    @property
    def output(self) -> Path:
        return self.file.with_suffix(".out")

    async def command(self, *arguments: str) -> float:
        """Runs `meshnode state` with its output in a file, and returns the seconds that it took."""
        words, began = [self.nodes[0].mesh.binary, "state", *arguments], time.perf_counter()
        environment = os.environ | {"MESHNODE_DATA": str(self.nodes[0].data)}
        with self.output.open("wb") as file:
            result = await asyncio.to_thread(
                subprocess.run, words, stdout=file, stderr=subprocess.PIPE, env=environment, timeout=EXPORT_SECONDS
            )
        if result.returncode != 0:
            raise Failure(f"meshnode state {arguments[0]} exited with {result.returncode}: {result.stderr[-500:]!r}")
        return time.perf_counter() - began

    async def append(self, log: str) -> int:
        return int(await self.client.ask(ActorCall(self.path(log), "append", {"text": TEXT})))

    async def newest(self, log: str) -> list[int]:
        return [key for key, _ in await self.client.ask(ActorCall(self.path(log), "newest", {}))]

    async def size(self, log: str) -> int:
        return int(await self.client.ask(ActorCall(self.path(log), "size", {})))

    async def stored_rows(self, log: str) -> int:
        await self.command("export", self.path(log))
        with self.output.open("rb") as file:
            return sum(b'"type":"row"' in line for line in file)

    async def bulk_seconds(self, count: int) -> dict[str, float]:
        prefix = f"/{self.name}-smalls/"
        records = (f'{{"path":"{prefix}{n}","type":"state","key":"count","value":{n}}}\n' for n in range(count))
        seconds = {"importing": await self.load(records, count)}
        seconds["exporting"] = await self.command("export", "--prefix", prefix)
        exported = [json.loads(line) for line in self.output.read_bytes().splitlines()]
        wanted = sorted((f"{prefix}{number}", number) for number in range(count))
        expect("the export", [(each["path"], each["value"]) for each in exported], wanted)
        *listed, seconds["listing"] = await (self.list_here() if self.name == "python" else self.list_in_node())
        expect("the number and the sum of the listed actors", listed, [count, sum(range(count))])
        return seconds

    async def list_here(self) -> list[float]:
        began = time.perf_counter()
        values = [state.count async for _, state in self.client.actors(PythonSmall)]
        return [len(values), sum(values), time.perf_counter() - began]

    async def list_in_node(self) -> list[float]:
        node = self.nodes[0]
        key = node.request("POST", "/v1/apikeys", json.dumps({"name": "lister", "role": "admin"})).json["key"]
        program = [f"{os.environ['MESHNODE_TYPESCRIPT']}/bin/node", str(Path(__file__).with_name("table_actors.ts"))]
        result = await asyncio.to_thread(
            subprocess.run,
            [*program, "list", node.addresses["http"]],
            capture_output=True,
            env=os.environ | {"MESHNODE_API_KEY": key},
            timeout=EXPORT_SECONDS,
        )
        if result.returncode != 0:
            raise Failure(f"the listing in TypeScript exited with {result.returncode}: {result.stderr[-500:]!r}")
        return list(json.loads(result.stdout))


class PostgresLogs(Logs):
    SCHEMA = """
        CREATE TABLE logs (log text PRIMARY KEY, count bigint);
        CREATE TABLE entries (log text, key bigint, text text, PRIMARY KEY (log, key));
        CREATE TABLE smalls (path text PRIMARY KEY, state jsonb)"""
    # One statement is one transaction, and needs one round trip.
    APPEND = """
        WITH counted AS (UPDATE logs SET count = count + 1 WHERE log = $1 RETURNING count)
        INSERT INTO entries SELECT $1, count, $2 FROM counted RETURNING key"""

    def __init__(self, connections: list[asyncpg.Connection]) -> None:
        super().__init__("postgres")
        self.idle, self.room = connections, asyncio.Semaphore(CALLERS)

    async def query(self, text: str, *values: object) -> list[asyncpg.Record]:
        async with self.room:
            connection = self.idle.pop()
            try:
                return list(await connection.fetch(text, *values))
            finally:
                self.idle.append(connection)

    async def create(self, log: str, rows: int) -> None:
        await self.query("INSERT INTO logs VALUES ($1, $2)", log, rows)
        await self.query("INSERT INTO entries SELECT $1, generate_series(1, $2::bigint), $3", log, rows, TEXT)
        await self.query("ANALYZE entries")

    async def append(self, log: str) -> int:
        return int((await self.query(self.APPEND, log, TEXT))[0][0])

    async def newest(self, log: str) -> list[int]:
        rows = await self.query("SELECT key, text FROM entries WHERE log = $1 ORDER BY key DESC LIMIT 50", log)
        return [key for key, _ in rows]

    async def size(self, log: str) -> int:
        return int((await self.query("SELECT count FROM logs WHERE log = $1", log))[0][0])

    async def stored_rows(self, log: str) -> int:
        return int((await self.query("SELECT count(*) FROM entries WHERE log = $1", log))[0][0])

    async def bulk_seconds(self, count: int) -> dict[str, float]:
        """A listing is a COPY whose states Python parses."""
        given = "".join(f'/smalls/{number}\t{{"count": {number}}}\n' for number in range(count)).encode()
        connection, output, began = self.idle[0], io.BytesIO(), time.perf_counter()
        await connection.copy_to_table("smalls", source=io.BytesIO(given))
        imported = time.perf_counter()
        await connection.copy_from_table("smalls", output=output)
        exported = time.perf_counter()
        values = [json.loads(line.split(b"\t")[1])["count"] for line in output.getvalue().splitlines()]
        listed = time.perf_counter()
        expect("the values of COPY", sorted(values), list(range(count)))
        return {"importing": imported - began, "exporting": exported - imported, "listing": listed - imported}
