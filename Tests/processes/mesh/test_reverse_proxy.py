"""Workers, watches, streams and a restart behind a real nginx, with its defaults and as the manual shows."""

import asyncio
import os
import subprocess
import unittest

from nginx import DEFAULTS, OF_THE_MANUAL, Nginx, http_node, needs_nginx
from sdk_support import spawn_python
from support import MARK, PATIENCE, ROOT, MeshCase, Spawned, wait_until
from typescript_support import NODE, needs_typescript

# isort: split
from meshnode import ActorCall, AgentMesh, MeshError

WORKER = """
import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from meshnode import Actor, AgentMesh, method

mesh = AgentMesh()


@dataclass
class Count:
    value: int = 0


@mesh.actor("/counters/{name}")
class Counter(Actor[Count]):
    @method
    async def add(self) -> int:
        self.state.value += 1
        return self.state.value


@mesh.agent
async def words(flag: str) -> AsyncIterator[str]:
    yield "before"
    while not Path(flag).exists():
        await asyncio.sleep(0.05)
    yield "after"


mesh.run()
"""
SCRIPT = f"""
import {{ agent, serve }} from "{ROOT}/cluster/sdk/typescript/src/worker/index.ts";
await serve([agent({{ name: "echo", run: (input) => input }})]);
"""
FIX = "proxy_set_header"


@needs_nginx
class BehindNginx(MeshCase):
    def setUp(self) -> None:
        super().setUp()
        self.node, port = http_node(self.mesh)
        self.plain, self.configured = Nginx(self.node, port, DEFAULTS), Nginx(self.node, port, OF_THE_MANUAL)

    def spawn(self, proxy: Nginx, *command: object) -> Spawned:
        output = self.mesh.folder / f"program.{len(self.mesh.spawned)}"
        with output.open("wb") as file:
            environment = os.environ | proxy.environment | {MARK: str(self.mesh.folder)}
            process = subprocess.Popen(
                list(map(str, command)), stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=environment
            )
        self.mesh.spawned.append(Spawned(process, output))
        return self.mesh.spawned[-1]

    def wait_text(self, program: Spawned, text: str) -> None:
        wait_until(
            f"a program has written {text}", lambda: text in program.text() or program.process.poll() is not None
        )
        self.assertIn(text, program.text())

    def test_clients_and_a_worker_go_on_after_a_restart(self) -> None:
        (self.mesh.folder / "worker.py").write_text(WORKER)
        refused = spawn_python(self.mesh, "worker.py", **self.plain.environment)
        self.wait_text(refused, FIX)
        refused.process.kill()
        self.wait_text(spawn_python(self.mesh, "worker.py", **self.configured.environment), "serving")

        async def main() -> None:
            stopped, seen = asyncio.Event(), asyncio.Barrier(3)
            clients = [asyncio.create_task(self.use(each, seen, stopped)) for each in (self.plain, self.configured)]

            async def restart() -> None:
                await seen.wait()
                await asyncio.to_thread(self.node.stop)
                stopped.set()
                for proxy in self.plain, self.configured:
                    await asyncio.to_thread(proxy.wait_502, "/v1/watch/counters/shell", "/v1/call/counters/shell")
                await asyncio.to_thread(self.node.start)

            await asyncio.wait_for(asyncio.gather(*clients, restart()), 3 * PATIENCE)

        asyncio.run(main())

    async def use(self, proxy: Nginx, seen: asyncio.Barrier, stopped: asyncio.Event) -> None:
        """Begins watches and streams, which must arrive at once, and calls while the node is down."""
        name, flag = proxy.folder.name, proxy.folder / "flag"
        own, of_shell = f"/counters/a%2F{name}", f"/counters/shell-{name}"
        mesh = AgentMesh(url=proxy.url, token=proxy.token)
        try:
            self.assertEqual([await mesh.ask(ActorCall(path, "add")) for path in (own, of_shell)], [1, 1])
            watch, stream = mesh.watch(own), mesh.stream("words", str(flag))
            self.assertEqual((await anext(watch), await anext(stream)), ({"value": 1}, "before"))
            watching = self.spawn(proxy, self.mesh.binary, "state", "watch", of_shell)
            running = self.spawn(proxy, self.mesh.binary, "run", "words", flag)
            await asyncio.to_thread(self.wait_text, watching, '{"value":1}')
            await asyncio.to_thread(self.wait_text, running, "before")
            await seen.wait()
            await stopped.wait()

            calling = self.spawn(proxy, self.mesh.binary, "call", of_shell, "--method", "add", "--timeout", "120s")
            changes = asyncio.gather(anext(watch), anext(stream))
            self.assertEqual(await mesh.ask(ActorCall(own, "add"), timeout=120), 2)
            flag.touch()
            self.assertEqual(await changes, [{"value": 2}, "after"])
            for program, text in (calling, "2"), (watching, '{"value":2}'), (running, "after"):
                await asyncio.to_thread(self.wait_text, program, text)
            for program in calling, running:
                self.assertEqual(await asyncio.to_thread(program.process.wait, PATIENCE), 0, program.text())
        finally:
            await mesh.close()

    def test_a_large_upload_arrives_or_names_the_fix(self) -> None:
        async def upload(proxy: Nginx) -> int:
            mesh = AgentMesh(url=proxy.url, token=proxy.token)
            try:
                await mesh.artifacts.put("large", bytes(2 << 20))
                return len(await mesh.artifacts.get("large"))
            finally:
                await mesh.close()

        with self.assertRaises(MeshError) as refused:
            asyncio.run(upload(self.plain))
        self.assertIn("client_max_body_size", str(refused.exception))
        self.assertEqual(asyncio.run(upload(self.configured)), 2 << 20)

    @needs_typescript
    def test_a_typescript_worker_attaches_or_names_the_fix(self) -> None:
        (script := self.mesh.folder / "worker.mjs").write_text(SCRIPT)
        self.wait_text(self.spawn(self.plain, NODE, script), FIX)
        self.wait_text(self.spawn(self.configured, NODE, script), "serving")
        self.assertIn("hello", self.succeed(self.node.command("run", "echo", "hello")).stdout)


if __name__ == "__main__":
    unittest.main()
