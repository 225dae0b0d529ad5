"""The job that the daemon has given to the supervisor, and what the supervisor's modules share."""

from __future__ import annotations

import json
import os

JOB = json.loads(os.environ["MESHNODE_SANDBOX"])
# Otherwise the job is a server.
IS_CALL = "seconds" in JOB
HAS_TREE = "tree" in JOB
HAS_SCRIPT = "script" in JOB
HAS_SCRATCH = "scratch" in JOB
HAS_LAYER = "layer" in JOB
HAS_IMAGE = "image" in JOB
# The user and the group inside the sandbox.
SANDBOX_ID = 1000
READ_BYTES = 1 << 16

IN_MEMORY = ["/dev/shm", *([] if HAS_SCRATCH else ["/tmp"]), *([] if HAS_TREE else ["/state"])]
# Below the tree, as `ScratchSpace` arranges them.
SCRATCH_TMP = "scratch/tmp"
SCRATCH_PATHS = {"state/" + path for path in JOB.get("scratch", [])}
# Below the tree, where its overlay is mounted.
MERGED = "merged"
# A named pipe can be opened as /dev/stderr, even without /proc. A script has one for both streams, to keep their order.
PIPES = ["/dev/shm/.output"] if HAS_SCRIPT else ["/dev/shm/.output", "/dev/shm/.errors"]

# The descriptors that bubblewrap inherits.
passed: list[int] = []


class Refusal(OSError):
    """The sandbox cannot be set up."""


def memory_file(data: bytes) -> int:
    file = os.memfd_create("sandbox", os.MFD_CLOEXEC | os.MFD_ALLOW_SEALING)
    with open(file, "wb", closefd=False) as stream:
        stream.write(data)
    os.lseek(file, 0, os.SEEK_SET)
    return file


def passed_file(data: bytes = b"") -> int:
    file = memory_file(data)
    passed.append(file)
    return file
