"""Stand-ins for llama-server, llama-fit-params and vllm, on the machine of gpu_rig.py that $GPU_RIG names.

usage: gpu_engine.py PROGRAM [OPTION...]

The rules of llama.cpp are those of build 9222. A variable LLAMA_ARG_* counts unless its option is given. All visible
devices are used unless --device names some. An unknown device is an error, but no device at all is only a warning. An
unset context is the model's limit, reduced to leave --fit-target MiB free. /health says only that the model was loaded.
vLLM takes --gpu-memory-utilization of the card's whole memory.

An answer's text is JSON that says where the engine runs, what it took, and which weights it has.
"""

import json
import math
import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

PROGRAM, WORDS = sys.argv[1], sys.argv[2:]
RIG = Path(os.environ["GPU_RIG"])
# llama-fit-params rejects these.
SERVER_OPTIONS = {"--jinja", "--embeddings", "--reranking", "--mmproj", "--kv-unified", "--port", "--host", "--alias"}

Card = dict[str, Any]


def log(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def option(variable: str, default: str, *names: str) -> str:
    given = [WORDS[index + 1] for index, word in enumerate(WORDS[:-1]) if word in names]
    return given[-1] if given else os.environ.get("LLAMA_ARG_" + variable, default)


def machine() -> Any:
    return json.loads((RIG / "machine.json").read_text())


def free(card: Card) -> int:
    entries = [path.name.split(".") for path in (RIG / "taken").iterdir()]
    taken = sum(int(size) for uuid, pid, size in entries if uuid == card["uuid"] and os.path.exists(f"/proc/{pid}"))
    return int(card["total"]) - taken


def visible(build: str) -> dict[str, Card]:
    cards = [card for card in machine()["cards"] if not card["lost"] and build != "CPU"]
    cards = [card for card in cards if build != "CUDA" or card["name"].startswith("NVIDIA")]
    listed = os.environ.get("CUDA_VISIBLE_DEVICES" if build == "CUDA" else "GGML_VK_VISIBLE_DEVICES")
    if listed is not None:
        known = {key: card for index, card in enumerate(cards) for key in (str(index), card["uuid"])}
        cards = [known[entry] for entry in listed.split(",") if entry in known]
    return {f"{build}{index}": card for index, card in enumerate(cards)}


def chosen_devices() -> dict[str, Card]:
    """Checks the options as llama.cpp does, and exits if they ask only for a listing."""
    for word in WORDS:
        if (word.startswith("--") and "=" in word) or (PROGRAM == "llama-fit-params" and word in SERVER_OPTIONS):
            sys.exit(f"error: invalid argument: {word}")
    devices = visible(machine()["build"])
    named = option("DEVICE", ",".join(devices) or "none", "-dev", "--device")
    names = [] if named == "none" else named.split(",")
    for name in set(names) - set(devices):
        sys.exit(f'error while handling argument "--device": invalid device: {name}')
    if "--list-devices" in WORDS:
        print("Available devices:")
        for name, card in devices.items():
            print(f"  {name}: {card['name']} ({card['total']} MiB, {free(card)} MiB free)")
        print("  BLAS: MKL (0 MiB, 0 MiB free)")
        sys.exit()
    layers = option("N_GPU_LAYERS", "", "-ngl", "--gpu-layers", "--n-gpu-layers")
    if layers and not devices:
        log("warning: no usable GPU found, --gpu-layers option will be ignored")
    return {name: devices[name] for name in names if layers != "0"}


def llama() -> tuple[list[Card], int, dict[str, Any]]:
    """The cards, the MiB to take on each, and the facts for an answer."""
    devices = chosen_devices()
    try:
        with open(option("MODEL", "", "-m", "--model"), "rb") as file:
            model = json.loads(file.readline())
    except (OSError, ValueError):
        sys.exit("0.00.033.244 E llama_model_load_from_file_impl: failed to load model")
    asked = int(option("CTX_SIZE", "0", "-c", "--ctx-size"))
    context, count = asked or model["context"], max(1, len(devices))
    if {"-v", "--verbose"} & set(WORDS):
        for name, card in devices.items():
            device = f"{name} ({card['name']}) ({card['pci']}) - {free(card)} MiB free"
            log(f"0.00.039.704 D llama_prepare_model_devices: using device {device}")
        log(f"0.00.039.916 D print_info: n_ctx_train           = {model['context']}")
        log(f"0.00.117.760 D llama_context: n_ctx         = {context}")
    if PROGRAM == "llama-fit-params" and option("FIT_ESTIMATE", "off", "-fitp", "--fit-print") == "on":
        for name in devices or ["Host"]:
            print(f"{name} {model['size'] // count} {context * model['cache'] // 1024 // count} 0 ")
        if devices:
            print("Host 0 0 65 ")
        sys.exit()
    margin = int(option("FIT_TARGET", "1024", "-fitt", "--fit-target").split(",")[0])
    room = sum(free(card) - margin for card in devices.values()) - model["size"]
    if devices and not asked and option("FIT", "on", "-fit", "--fit") == "on":
        floor = int(option("FIT_CTX", "4096", "-fitc", "--fit-ctx"))
        context = min(context, max(floor, room * 1024 // model["cache"] // 256 * 256))
    if PROGRAM == "llama-fit-params":
        print(f"-c {context} -ngl -1")
        sys.exit()
    size = (model["size"] + context * model["cache"] // 1024) // count
    return list(devices.values()), size, {"weights": model["name"], "context": context}


def vllm() -> tuple[list[Card], int, dict[str, Any]]:
    WORDS[:] = [part for word in WORDS for part in word.split("=", 1)]
    cards = list(visible("CUDA").values()) or sys.exit("RuntimeError: no device is available")
    return cards, math.ceil(cards[0]["total"] * float(option("", "0.92", "--gpu-memory-utilization"))), {}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        settings = {"default_generation_settings": {"n_ctx": FACTS.get("context")}}
        self.answer(200, settings if self.path == "/props" else {"status": "ok"})

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        lost = {card["uuid"] for card in machine()["cards"] if card["lost"]} & {card["uuid"] for card in CARDS}
        if lost or (RIG / f"broken.{os.getpid()}").exists() or b"provoke an error" in body:
            return self.answer(500, {"error": {"code": 500, "message": "Compute error.", "type": "server_error"}})
        message = {"role": "assistant", "content": json.dumps(FACTS)}
        choice = {"index": 0, "finish_reason": "stop", "message": message}
        usage = {"prompt_tokens": 1, "completion_tokens": 1, "total_tokens": 2}
        self.answer(200, {"id": "1", "object": "chat.completion", "choices": [choice], "usage": usage})

    def answer(self, status: int, value: object) -> None:
        body = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


if __name__ == "__main__":
    CARDS, size, FACTS = vllm() if PROGRAM == "vllm" else llama()
    for card in CARDS:
        if size > free(card):
            sys.exit(f"failed to allocate {size} MiB on {card['name']}: out of memory")
        (RIG / "taken" / f"{card['uuid']}.{os.getpid()}.{size}").touch()
    FACTS.update(cards=[card["name"] for card in CARDS], uuids=[card["uuid"] for card in CARDS])
    FACTS.update(taken=size * len(CARDS), pid=os.getpid(), arguments=WORDS)
    (RIG / f"new.{os.getpid()}").write_text(json.dumps(FACTS))
    (RIG / f"new.{os.getpid()}").replace(RIG / "engines" / str(os.getpid()))
    ThreadingHTTPServer(("127.0.0.1", int(option("PORT", "0", "--port"))), Handler).serve_forever()
