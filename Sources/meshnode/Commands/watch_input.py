"""Drains a worker when its input closes, and ends it if that takes long. It is put before start_worker.py."""

import os
import signal
import threading
import time

DRAIN_SECONDS = 3


def watch(descriptor: int) -> None:
    os.read(descriptor, 1)
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(DRAIN_SECONDS)
    os.write(2, f"dev ends a worker after {DRAIN_SECONDS} s; its unfinished steps will execute again\n".encode())
    os._exit(0)


threading.Thread(target=watch, args=(os.dup(0),), daemon=True).start()
os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
