"""Every change that the SDK makes to the interpreter. The manual lists them, and the list is closed.

Each one can collide with a library that changes the same thing. Where exactness would need another, a run stalls or
warns instead. The callers supply the behaviour, and this module only puts it in place.
"""

from __future__ import annotations

import asyncio
import builtins
import contextlib
import functools
import glob
import io
import os
import pathlib
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.process import BaseProcess
from typing import Any

Function = Callable[..., Any]
Wrap = Callable[[Function], Function]
"""Takes the original, and returns its replacement."""


def set_task_factory(loop: asyncio.AbstractEventLoop, factory: Function) -> None:
    loop.set_task_factory(factory)


def hook_loop(loop: asyncio.AbstractEventLoop, call_soon: Function, call_at: Function) -> bool:
    """Each hook gets the original method as its first argument. False if the loop's methods cannot be replaced."""
    hooks = {"call_soon": call_soon, "call_soon_threadsafe": call_soon, "call_at": call_at}
    if not isinstance(loop, asyncio.BaseEventLoop):  # There, `call_later` calls `call_at`.
        hooks["call_later"] = call_at
    try:
        for name, hook in hooks.items():
            if getattr(method := getattr(loop, name), "func", None) is not hook:
                setattr(loop, name, functools.partial(hook, method))
    except AttributeError:
        return False
    return True


def replace_asyncio_sets(new_set: Function) -> None:
    vars(asyncio.tasks)["set"] = vars(sys.modules.get("asyncio.taskgroups", asyncio.tasks))["set"] = new_set


def wrap_threads(submit: Wrap, start: Wrap, undo: contextlib.ExitStack | None = None) -> None:
    _replace(ThreadPoolExecutor, "submit", submit(ThreadPoolExecutor.submit), undo)
    _replace(threading.Thread, "start", start(threading.Thread.start), undo)


def wrap_process_starts(wrap: Wrap) -> None:
    for owner, name in ((subprocess.Popen, "__init__"), (BaseProcess, "start"), (os, "system")):
        _replace(owner, name, wrap(getattr(owner, name)), None)


def wrap_files(wrap: Callable[[str, Function], Function], os_names: Iterable[str], undo: contextlib.ExitStack) -> None:
    """`wrap` gets a function's name, such as `os:stat`, and the function."""
    wrappers: dict[Function, Function] = {}
    targets = [(builtins, "open"), (io, "open"), (shutil, "rmtree"), *((os, name) for name in os_names)]
    for module, name in targets:
        if (real := getattr(module, name, None)) is not None:
            _replace(module, name, wrappers.setdefault(real, wrap(f"{module.__name__}:{name}", real)), undo)
    for known in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks, os.supports_effective_ids):
        added = [wrapper for real, wrapper in wrappers.items() if real in known]
        known.update(added)
        undo.callback(known.difference_update, added)
    # These classes of Python 3.10 and 3.13 took the functions when they were imported.
    for holder in filter(None, (getattr(pathlib, "_NormalAccessor", None), getattr(glob, "_StringGlobber", None))):
        for _, name in targets:
            if hasattr(holder, name) and (wrapper := wrappers.get(getattr(holder, name))) is not None:
                _replace(holder, name, wrapper, undo)
    touch = wrap("pathlib:Path.touch", pathlib.Path.touch)
    _replace(pathlib.Path, "touch", lambda *args, **options: touch(*args, **options), undo)


def set_profile(function: Function | None) -> None:
    """For the current thread."""
    sys.setprofile(function)


def at_fork(**hooks: Callable[[], object]) -> None:
    if sys.platform != "win32":
        os.register_at_fork(**hooks)


def _replace(holder: Any, name: str, value: Any, undo: contextlib.ExitStack | None) -> None:
    # From the holder's own attributes, since `getattr` would unwrap a static method.
    inherits, original = name not in vars(holder), vars(holder).get(name)

    def restore() -> None:
        if vars(holder).get(name) is not value:
            return  # Other code has patched it since, and calls the wrapper or restores it.
        if inherits:
            delattr(holder, name)
        else:
            setattr(holder, name, original)

    setattr(holder, name, value)
    if undo is not None:
        undo.callback(restore)
