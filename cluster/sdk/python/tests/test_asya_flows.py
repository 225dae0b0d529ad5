"""Asya's flows, their graphs, and the command line that loads them."""

import itertools
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from meshnode import AgentMesh, HandlerError, MeshError
from meshnode.__main__ import main
from meshnode.asya import FlowError, draw, serve
from meshnode.testing import FakeNode, crash_at_every_step

Write = Callable[[str], str]
NUMBERS = itertools.count()
ACTORS = """
import asyncio, json, uuid

effects = []

def add(p):
    p["n"] += 1
    return p

async def square(n):  # asya: actor
    return n * n

@actor
def scale(n, *, by):
    return n * by

def parse(p):
    return json.loads(p["text"])

def note(p):
    yield {**p, "error": (yield "GET", ".status.error.type")}

class Counter:
    def __init__(self, start=10):
        self.calls = start

    def count(self, p):
        self.calls += 1
        return {**p, "calls": self.calls}
"""


@pytest.fixture
def write(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Write:
    """Writes a module with the flow and `ACTORS`, and returns its path."""
    monkeypatch.setattr(sys, "path", [str(tmp_path), *sys.path])

    def write(text: str) -> str:
        path = tmp_path / f"flows_{next(NUMBERS)}.py"
        path.write_text(textwrap.dedent(text).lstrip() + ACTORS)
        return str(path)

    return write


async def test_each_call_is_a_run_of_its_own_agent(mesh: AgentMesh, write: Write) -> None:
    text = """
        from asya_lab.flow import flow

        def twice(state):
            state = add(state)
            return add(state)

        @flow
        async def main(p: dict) -> dict:
            '''Counts.'''
            counter = Counter()
            p["log"] = []
            while True:
                p = twice(p)
                if p["n"] < 3:
                    continue
                elif p["n"] > 5:
                    break
                p["log"].append(p["n"])
            p = counter.count(p)
            p = counter.count(p)
            p = inline(add)(p)
            p = add(p)  # asya: inline
            p["squares"] = list(await asyncio.gather(*(square(n) for n in range(3))))
            p["both"] = [square(p["n"]), scale(2, by=5)]
            p["none"] = [square(n) for n in []]
            p["texts"] = [str(n) for n in p["squares"]]
            p["scaled"] = scale(p["n"], by=-1)
            if p.pop("done"):
                return p
            p = parse(p)
    """
    serve(mesh, write(text) + ":main")
    async with FakeNode(mesh) as node:
        output = await mesh.call("main", {"n": 0, "done": True})
        children = [run.agent for run in node.runs.values() if run.parent]
    lists = {"log": [4], "squares": [0, 1, 4], "both": [64, 10], "none": [], "texts": ["0", "1", "4"]}
    assert output == {"n": 8, "calls": 12, "scaled": -8, **lists}
    assert children == ["add"] * 6 + ["Counter.count"] * 2 + ["square"] * 4 + ["scale"] * 2


async def test_the_code_of_a_flow_is_recorded(mesh: AgentMesh, write: Write) -> None:
    text = """
        def main(p):  # asya: flow
            p["id"] = str(uuid.uuid4())
            p = stamp(p)
            p["squares"] = [square(n) for n in (2, 3)]
            try:
                p = parse(p)
            except KeyError:
                p = stamp(p)
            return p

        def stamp(p):
            effects.append(p["id"])
            return p
    """
    serve(mesh, path := write(text))
    effects = sys.modules[Path(path).stem].effects
    for trial in await crash_at_every_step(mesh, "main", {}, effects=effects):
        assert trial.output["squares"] == [4, 9], trial
        assert set(trial.effects) == {trial.output["id"]}, trial
        assert len(trial.repeated_steps) == bool(trial.crash and trial.crash.moment == "unrecorded"), trial


async def test_except_and_finally_see_the_errors_of_actors_and_of_code(mesh: AgentMesh, write: Write) -> None:
    text = """
        @flow
        async def main(p):
            p["path"] = []
            try:
                try:
                    if "slow" in p:
                        async with asyncio.timeout(0.01):
                            p = await hang(p)
                    p["parsed"] = [parse(p)]
                    p["ratio"] = 1 / p["parsed"][0]
                    return p
                except (json.JSONDecodeError, TimeoutError, elsewhere.Error):
                    p = note(p)
                except ArithmeticError:
                    p["path"].append("inner")
                    raise
                finally:
                    p["path"].append("finally")
            except ZeroDivisionError:
                p["path"].append("outer")
            p["path"].append("end")
            return p

        async def hang(p):
            await asyncio.Event().wait()
    """
    serve(mesh, write(text))
    async with FakeNode(mesh):

        async def outcome(**payload: Any) -> tuple[list[str], str | None]:
            output = await mesh.call("main", payload)
            return output["path"], output.get("error")

        assert await outcome(text="2") == (["finally"], None)
        assert await outcome(text="{") == (["finally", "end"], "json.decoder.JSONDecodeError")
        assert await outcome(slow=True) == (["finally", "end"], "TimeoutError")
        assert await outcome(text="0") == (["inner", "finally", "outer", "end"], None)
        with pytest.raises(HandlerError, match="KeyError: 'text'"):
            await outcome()


async def test_the_actors_of_a_flow_can_pause_fork_and_end_it(mesh: AgentMesh, write: Write) -> None:
    text = """
        @flow
        def main(p):
            p = steer(p)
            p = add(p)
            p["seen"] = effects.append(p["n"])
            return p

        def steer(p):
            yield "SET", p.get("path", ".route.next[:0]"), p.get("route", [])
            for n in p.get("emit", [p["n"]]):
                yield {"n": n}
    """
    serve(mesh, path := write(text))
    async with FakeNode(mesh):

        async def result(**payload: Any) -> Any:
            return (await mesh.call("add", {"payload": {"n": 0, **payload}, "route": ["main", "add"]}))["n"]

        assert await result(emit=[10, 20]) == 12
        assert sorted(sys.modules[Path(path).stem].effects) == [11, 21]
        assert await result(emit=[]) == 1
        assert await result(path=".route.next") == 1
        run = await mesh.start("main", {"n": 0, "route": ["x-pause"]})
        await run.wait()
        await run.resume({"n": 40})
        assert (await run.result())["n"] == 41


async def test_each_loop_has_a_limit(mesh: AgentMesh, write: Write, monkeypatch: pytest.MonkeyPatch) -> None:
    text = """
        @flow
        def main(p):
            while p["n"] < p["limit"]:
                p["i"] = 0
                while p["i"] < 3:
                    p["i"] += 1
                p["n"] += 1
            return p
    """
    monkeypatch.setenv("ASYA_MAX_LOOP_ITERATIONS", "3")
    serve(mesh, write(text))
    async with FakeNode(mesh):
        assert (await mesh.call("main", {"n": 0, "limit": 3}))["n"] == 3
        with pytest.raises(MeshError, match=r"`while p\['n'\] < p\['limit'\]` of 'main' ran 3 times"):
            await mesh.call("main", {"n": 0, "limit": 4})


async def test_actors_are_found_in_other_files_and_on_other_workers(write: Write, tmp_path: Path) -> None:
    (tmp_path / "shared_actors").mkdir()
    (tmp_path / "shared_actors/__init__.py").write_text("from .loud import shout\n")
    (tmp_path / "shared_actors/loud.py").write_text("def shout(text):  # asya: actor\n    return text.upper()\n")
    text = """
        from shared_actors import shout as louder

        @flow
        def main(p):
            p["text"] = louder(p["text"])
            p = remote(p)
            return p
    """
    mesh, alone, path = AgentMesh(), AgentMesh(), write(text)
    serve(mesh, f"{path}:main")
    serve(alone, f"{path}:main", flow_only=True)
    assert (list(mesh._agents), list(alone._agents)) == (["main", "shout"], ["main"])
    serve(mesh, lambda p: p["text"] + "!", name="remote")
    async with FakeNode(mesh):
        assert await mesh.call("main", {"text": "hi"}) == "HI!"


@pytest.mark.parametrize(
    ("body", "problem"),
    [
        ("for n in p: p = add(p)", "a flow cannot have a `for` loop"),
        ("yield p", "a flow cannot yield"),
        ("import os", "a flow cannot have `import os`"),
        ("with open('f'): pass", r"a flow cannot have `with open\('f'\):`"),
        ("total = 1", r'a flow keeps only its payload; write p\["total"\]'),
        ("p = add(square(p))", "square is an actor; give each call a statement of its own"),
        ("p = main(p)", "main calls itself"),
        ("p = add(p)  # asya: fast", "`# asya: fast` is unknown"),
    ],
)
def test_what_cannot_run_durably_is_refused_with_its_line(write: Write, body: str, problem: str) -> None:
    with pytest.raises(FlowError, match=rf"flows_\d+\.py:[23]: {problem}"):
        draw(write(f"@flow\ndef main(p):\n    {body}\n"))


REVIEW = """
    import not_installed

    @flow
    def review(p):
        try:
            while p["n"] < 3:
                p = add(p)
        except KeyError:
            p["a"] = 'say "no"'
            p["b"] = 2
        p["all"] = [square(1), parse(p)]
        return p
"""


def test_a_flow_is_drawn_without_executing_its_file(write: Write, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["draw", path := write(REVIEW)]) == 0
    assert [line.strip() for line in capsys.readouterr().out.splitlines()] == [
        "flowchart TD",
        'start(["review"])',
        """n0{"while p['n'] #60; 3"}""",
        'n1[["add"]]',
        'n2[/"fan out"/]',
        'n2_0[["square"]]',
        'n2_1[["parse"]]',
        """n2_in[/"p['all']"/]""",
        """n3["p['a'] = 'say #34;no#34;'<br>p['b'] = 2"]""",
        'n4(["end"])',
        "start --> n0",
        'n0 -->|"yes"| n1',
        'n0 -->|"no"| n2',
        'n0 -.->|"KeyError"| n3',
        "n1 --> n0",
        'n1 -.->|"KeyError"| n3',
        "n2 --> n2_0",
        "n2_0 --> n2_in",
        "n2 --> n2_1",
        "n2_1 --> n2_in",
        "n2_in --> n4",
        "n3 --> n2",
    ]
    assert main(["draw", f"{path}:review", "--format", "dot"]) == 0
    dot = capsys.readouterr().out
    assert dot.startswith('digraph "review" {\n')
    assert r"""n3 [shape=box, label="p['a'] = 'say \"no\"'\np['b'] = 2"];""" in dot
    assert 'n1 -> n3 [label="KeyError", style=dashed];' in dot


MANIFEST = """
apiVersion: asya.sh/v1alpha1
kind: AsyncActor
metadata: {name: the-counter}
spec: {image: counter, handler: anywhere.Counter.count, resiliency: {policies: {default: {maxAttempts: 2}}}}
---
kind: AsyncActor
metadata: {name: other}
spec: {handler: anywhere.other}
"""


def test_a_target_has_the_name_of_its_option_its_manifest_or_its_function(write: Write, tmp_path: Path) -> None:
    mesh, module = AgentMesh(), Path(write("")).stem
    (tmp_path / "actors.yaml").write_text(MANIFEST)
    serve(mesh, f"{module}.Counter.count", manifests=[tmp_path / "actors.yaml"])
    serve(mesh, f"{module}:Counter.count")
    serve(mesh, f"{module}.add", name="plus-one")
    serve(mesh, module)
    assert list(mesh._agents) == ["the-counter", "Counter.count", "plus-one", "square", "scale"]


@pytest.mark.parametrize(
    ("arguments", "manifest", "problem"),
    [
        ("worker FILE:missing", "", "has no function or method missing"),
        ("worker FILE:Strict.run", "", "every parameter of Strict() needs a default"),
        ("worker FILE:add --name a/b", "", "'a/b' cannot name an agent"),
        ("worker FILE:add --concurrency 0", "", "the concurrency must be at least 1"),
        ("worker FILE:add --manifest absent.yaml", "", "cannot read absent.yaml"),
        ("worker FILE:add --manifest YAML", "a: [", "cannot read"),
        ("worker FILE:add --manifest YAML", "kind: Pod", "neither an AsyncActor nor a `resiliency` block"),
        ("worker FILE:add --manifest YAML", MANIFEST, "no manifest has the handler or the name 'add'"),
        ("worker FILE:add --manifest YAML", "resiliency: {actorTimeout: soon}", "'soon' is not a duration"),
        ("worker FILE:add --manifest YAML", "resiliency: {retries: 3}", "/resiliency/retries"),
        ("worker FILE:add --manifest YAML", "resiliency: {rules: [{errors: [], policy: p}]}", "names the policy 'p'"),
        ("draw FILE", "", "has no flow; mark a function"),
        ("draw absent.py", "", "cannot read absent.py"),
    ],
)
def test_a_mistake_on_the_command_line_is_explained(
    write: Write, tmp_path: Path, capsys: pytest.CaptureFixture[str], arguments: str, manifest: str, problem: str
) -> None:
    path = write("class Strict:\n    def __init__(self, size): ...\n    def run(self, p): ...\n")
    (tmp_path / "m.yaml").write_text(manifest)
    words = [word.replace("FILE", path).replace("YAML", str(tmp_path / "m.yaml")) for word in arguments.split()]
    assert main(words) == 2
    assert problem in capsys.readouterr().err
