"""An engine for scripts/check-gpus. It fills memory on every GPU that CUDA shows it, and answers with their UUIDs.

usage: cuda_engine.py PORT MEBIBYTES

It needs only the driver's own library, and no CUDA toolkit.
"""

import ctypes
import json
import os
import sys
import uuid
from http.server import BaseHTTPRequestHandler, HTTPServer


def occupy_devices(size: int) -> list[str]:
    """Returns the UUID of each device, without the prefix `GPU-` or `MIG-`."""
    cuda = ctypes.CDLL("libcuda.so.1")

    def call(name: str, *arguments: object) -> None:
        if status := getattr(cuda, name)(*arguments):
            sys.exit(f"{name} failed with CUDA error {status}")

    count, device, context, memory = ctypes.c_int(), ctypes.c_int(), ctypes.c_void_p(), ctypes.c_uint64()
    identifier, found = ctypes.create_string_buffer(16), []
    call("cuInit", 0)
    call("cuDeviceGetCount", ctypes.byref(count))
    for index in range(count.value):
        call("cuDeviceGet", ctypes.byref(device), index)
        call("cuDeviceGetUuid_v2", identifier, device)
        found.append(str(uuid.UUID(bytes=identifier.raw)))
        call("cuDevicePrimaryCtxRetain", ctypes.byref(context), device)
        call("cuCtxSetCurrent", context)
        call("cuMemAlloc_v2", ctypes.byref(memory), ctypes.c_size_t(size))
        call("cuMemsetD8_v2", memory, ctypes.c_ubyte(1), ctypes.c_size_t(size))
        call("cuCtxSynchronize")
    return found


class Handler(BaseHTTPRequestHandler):
    answer: bytes

    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(self.answer)))
        self.end_headers()
        self.wfile.write(self.answer)

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()


if __name__ == "__main__":
    content = json.dumps({"pid": os.getpid(), "uuids": occupy_devices(int(sys.argv[2]) << 20)})
    choice = {"index": 0, "message": {"role": "assistant", "content": content}, "finish_reason": "stop"}
    Handler.answer = json.dumps({"choices": [choice]}).encode()
    HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
