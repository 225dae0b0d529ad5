# Tests need no type annotations.
# mypy: ignore-errors
"""Workers beside the libraries that change how asyncio creates tasks. None of them is given an address to export to."""

import asyncio
import concurrent.futures
import contextlib
import sys
import threading

import sentry_sdk
import uvloop
from opentelemetry.instrumentation.asyncio import AsyncioInstrumentor
from sentry_sdk.integrations.asyncio import AsyncioIntegration, patch_asyncio

from meshnode._mesh._local import serving_through

# What comes after "serve" is switched on once the worker has its own task factory in place.
SETUPS = ["serve", "sentry serve", "serve sentry", "uvloop serve", "uvloop sentry serve"]
if sys.version_info >= (3, 12):
    SETUPS += ["eager serve", "serve eager", "eager sentry serve", "uvloop eager serve sentry"]


def trace(is_on):
    """Switches OpenTelemetry's instrumentation, which holds for the whole process."""
    instrumentor = AsyncioInstrumentor()
    if is_on != instrumentor.is_instrumented_by_opentelemetry:
        instrumentor.instrument(skip_dep_check=True) if is_on else instrumentor.uninstrument()


def switch_on(name):
    if name == "eager":
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
    elif name == "sentry":
        patch_asyncio()


@contextlib.asynccontextmanager
async def worker(mesh, socket, setup, prepare=lambda: None):
    """Serves on an event loop of its own, in a thread that is named after the setup."""
    if not sentry_sdk.is_initialized():
        options = {"default_integrations": False, "integrations": [AsyncioIntegration()]}
        await asyncio.to_thread(lambda: sentry_sdk.init(dsn="", spotlight=False, **options))
    ready, over = concurrent.futures.Future(), concurrent.futures.Future()

    async def serve():
        prepare()
        async with contextlib.AsyncExitStack() as exits:
            for name in setup.split():
                await exits.enter_async_context(serving_through(mesh, socket)) if name == "serve" else switch_on(name)
            ready.set_result(None)
            await asyncio.wrap_future(over)

    run = uvloop.run if "uvloop" in setup else asyncio.run
    thread = threading.Thread(target=lambda: run(serve()), name=setup, daemon=True)
    thread.start()
    try:
        await asyncio.wait_for(asyncio.wrap_future(ready), 30)
        yield
    finally:
        over.set_result(None)
        await asyncio.to_thread(thread.join)
