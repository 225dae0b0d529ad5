"""Which exceptions leave the outcome of a step unknown, with real clients against servers on loopback."""

import asyncio
import concurrent.futures
import contextlib
import socket
import struct
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import pytest

from meshnode import QuestionExpired, SignalTimeout, StepTimeout
from meshnode._values._outcomes import is_unknown


@contextlib.asynccontextmanager
async def failing(fault: str) -> AsyncIterator[str]:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
            await reader.readuntil(b"\r\n\r\n")
            if fault == "silent":
                await reader.read()
            elif fault == "cut":
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\npart")
            elif fault.isdigit():
                writer.write(f"HTTP/1.1 {fault} No\r\nContent-Length: 0\r\n\r\n".encode())
            elif fault == "reset":
                linger = struct.pack("ii", 1, 0)
                writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)

    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{bound.getsockname()[1]}"
        if fault == "refused":
            yield url
        else:
            async with await asyncio.start_server(serve, sock=bound):
                yield url


async def get(library: str, url: str, seconds: float) -> None:
    if library == "aiohttp":
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(sock_read=seconds)) as session:
            await (await session.get(url, raise_for_status=True)).read()
        return
    module = urllib.request if library == "urllib" else pytest.importorskip(library)

    def call() -> None:
        if library == "urllib":
            with module.build_opener(module.ProxyHandler({})).open(url, timeout=seconds) as response:
                response.read()
        elif library == "openai":
            module.OpenAI(base_url=url, api_key="test", timeout=seconds, max_retries=0).models.list()
        else:
            module.get(url, timeout=seconds).raise_for_status()

    await asyncio.to_thread(call)


@pytest.mark.parametrize("fault", ["silent", "closed", "cut", "reset", "502", "504", "refused", "503"])
@pytest.mark.parametrize("library", ["urllib", "aiohttp", "httpx", "requests", "openai"])
async def test_only_a_refused_request_has_a_known_outcome(
    library: str, fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("no_proxy", "*")
    async with failing(fault) as url:
        with pytest.raises(Exception) as raised:
            await get(library, url, 0.5 if fault == "silent" else 30)
    assert is_unknown(raised.value) == (fault not in ("refused", "503")), repr(raised.value)


def test_a_timeout_while_connecting_is_known(monkeypatch: pytest.MonkeyPatch) -> None:
    def connect(*_: object) -> None:
        raise TimeoutError("timed out")

    monkeypatch.setattr(socket.socket, "connect", connect)
    with pytest.raises(urllib.error.URLError) as raised:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open("http://127.0.0.1:1")
    assert isinstance(raised.value.reason, TimeoutError) and not is_unknown(raised.value)


def named(name: str) -> Exception:
    module, _, kind = name.rpartition(".")
    error: Exception = type(kind, (Exception,), {"__module__": module})()
    return error


def linked(error: Exception, **links: Any) -> Exception:
    for name, value in links.items():
        setattr(error, f"__{name}__", value)
    return error


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (TimeoutError(), True),
        (asyncio.TimeoutError(), True),
        (concurrent.futures.TimeoutError(), True),
        (BrokenPipeError(), True),
        (subprocess.TimeoutExpired("pay", 1), True),
        (urllib.error.URLError(TimeoutError()), True),
        (StepTimeout("slow"), True),
        (linked(ValueError(), cause=TimeoutError()), True),
        (linked(ValueError(), context=TimeoutError()), True),
        (linked(ConnectionRefusedError(), context=TimeoutError()), True),
        (linked(TimeoutError(), context=ConnectionRefusedError()), True),
        (linked(ValueError(), context=TimeoutError(), cause=None), False),
        (linked(named("openai.APITimeoutError"), cause=named("httpx.ConnectTimeout")), False),
        (named("aiohttp.client_exceptions.ConnectionTimeoutError"), False),
        (named("tarfile.ReadError"), False),
        (urllib.error.URLError(socket.gaierror()), False),
        (ConnectionError(), False),
        (SignalTimeout("late"), False),
        (QuestionExpired("late"), False),
    ],
    ids=repr,
)
def test_an_exception_is_judged_with_its_causes(error: Exception, expected: bool) -> None:
    assert is_unknown(error) == expected


def test_a_cycle_of_causes_ends() -> None:
    error = ValueError()
    assert not is_unknown(linked(error, cause=linked(KeyError(), context=error)))


if sys.version_info >= (3, 11):

    def test_one_member_of_a_group_is_enough() -> None:
        group = ExceptionGroup  # noqa: F821
        assert is_unknown(group("", [ConnectionRefusedError(), group("", [TimeoutError()])]))
        assert not is_unknown(group("", [ConnectionRefusedError(), ValueError()]))
