"""Stand-ins for llama.cpp's programs, vLLM, TGI and Ollama, on the machine of gpu_rig.py that $GPU_RIG names.

usage: gpu_engine.py PROGRAM [OPTION...]

The rules of llama.cpp are those of build 9222. A variable LLAMA_ARG_* counts unless its option is given. All visible
devices are used unless --device names some. An unknown device is an error, but no device at all is only a warning. An
unset context is the model's limit, reduced to leave --fit-target MiB free. /health says only that the model was loaded.
The server has four slots by default, and the estimator one. An integrated GPU is used by default only if there is no
other, and a listing does not mark it. CUDA cannot list a card that is nearly full. The functions for the other engines
state their rules.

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
if PROGRAM == "llama" and WORDS[0] == "fit-params":
    PROGRAM, WORDS = "llama-fit-params", WORDS[1:]
RIG = Path(os.environ["GPU_RIG"])
# llama-fit-params rejects these.
SERVER_OPTIONS = {"--jinja", "--embeddings", "--reranking", "--mmproj", "--kv-unified", "--port", "--host", "--alias"}
# The MiB that CUDA needs on a card to say how much of it is free.
CUDA_CONTEXT = 400

Card = dict[str, Any]
# The answers to GET, by path.
DOCUMENTS: dict[str, object] = {}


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
        known = {str(index): card for index, card in enumerate(cards)}
        known |= {card["uuid"]: card for card in cards if card["uuid"].startswith("GPU-")}
        cards = [known[entry] for entry in listed.split(",") if entry in known]
    return {f"{build}{index}": card for index, card in enumerate(cards)}


def chosen_devices() -> dict[str, Card]:
    """Checks the options as llama.cpp does, and exits if they ask only for a listing."""
    for word in WORDS:
        if (word.startswith("--") and "=" in word) or (PROGRAM == "llama-fit-params" and word in SERVER_OPTIONS):
            sys.exit(f"error: invalid argument: {word}")
    devices = visible(machine()["build"])
    discrete = [name for name, card in devices.items() if not card["integrated"]]
    named = option("DEVICE", ",".join(discrete or devices) or "none", "-dev", "--device")
    names = [] if named == "none" else named.split(",")
    for name in set(names) - set(devices):
        sys.exit(f'error while handling argument "--device": invalid device: {name}')
    full = {name for name, card in devices.items() if name.startswith("CUDA") and free(card) < CUDA_CONTEXT}
    if "--list-devices" in WORDS:
        with open(RIG / "listings", "a") as listings:
            print(list(devices), file=listings)
        print("Available devices:")
        for name, card in devices.items():
            total, left = (0, 0) if name in full else (card["total"], free(card))
            print(f"  {name}: {card['name']} ({total} MiB, {left} MiB free)")
        print("  BLAS: MKL (0 MiB, 0 MiB free)")
        sys.exit()
    if full & set(names):
        sys.exit("CUDA error: out of memory")
    layers = option("N_GPU_LAYERS", "", "-ngl", "--gpu-layers", "--n-gpu-layers")
    if layers and not devices:
        log("warning: no usable GPU found, --gpu-layers option will be ignored")
    return {name: devices[name] for name in names if layers != "0"}


def llama() -> tuple[list[Card], int, dict[str, Any]]:
    """The cards, the MiB to take on each, and the facts for an answer."""
    devices = chosen_devices()
    is_verbose = {"-v", "--verbose"} & set(WORDS)
    for name, card in devices.items() if is_verbose else ():
        device = f"{name} ({card['name']}) ({card['pci']}) - {free(card)} MiB free"
        log(f"0.00.039.704 I llama_prepare_model_devices: using device {device}")
    try:
        with open(option("MODEL", "", "-m", "--model"), "rb") as file:
            model = json.loads(file.readline())
    except (OSError, ValueError):
        sys.exit("0.00.033.244 E llama_model_load_from_file_impl: failed to load model")
    asked = int(option("CTX_SIZE", "0", "-c", "--ctx-size"))
    context, count = asked or model["context"], max(1, len(devices))
    slots = int(option("N_PARALLEL", "-1" if PROGRAM == "llama-server" else "1", "-np", "--parallel"))
    model["size"] += model.get("window", 0) * (slots if slots > 0 else 4)
    if is_verbose:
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
    size = (model["size"] + model.get("unforeseen", 0) + context * model["cache"] // 1024) // count
    DOCUMENTS["/props"] = {"default_generation_settings": {"n_ctx": context}}
    return list(devices.values()), size, {"weights": model["name"], "context": context}


def vllm() -> tuple[list[Card], int, dict[str, Any]]:
    """Takes its share of the whole card, which must hold the model's context. A second process loads the model."""
    WORDS[:] = [part for word in WORDS for part in word.split("=", 1)]
    if machine()["build"] == "CPU":
        return [], 0, {}
    cards = list(visible("CUDA").values()) or sys.exit("RuntimeError: no device is available")
    size = math.ceil(cards[0]["total"] * float(option("", "0.92", "--gpu-memory-utilization")))
    fitting, asked = min(131072, size * 8), option("", "131072", "--max-model-len")
    if asked != "auto" and int(asked) > fitting:
        log("(EngineCore pid=2) INFO loading the weights")
        log(f"(EngineCore pid=2) ValueError: the KV cache holds only {fitting} tokens")
        for depth in range(60):
            log(f'(APIServer pid=1)   File "vllm/part{depth}.py", line 1, in start')
        sys.exit("(APIServer pid=1) RuntimeError: Engine core initialization failed. See root cause above.")
    context = fitting if asked == "auto" else int(asked)
    DOCUMENTS["/v1/models"] = {"data": [{"max_model_len": context}]}
    return cards, size, {"context": context, "token": os.environ.get("HF_TOKEN")}


def tgi() -> tuple[list[Card], int, dict[str, Any]]:
    """Version 3.3. After 6,000 MiB of weights, its cache fills the card up to a share that all programs count in."""
    wiggle_room = float(os.environ.get("TGI_WIGGLE_ROOM", "0.9"))
    fraction = float(option("", "1", "--cuda-memory-fraction"))
    if not (0 < wiggle_room < 1 and 0 < fraction <= 1) or WORDS.count("--cuda-memory-fraction") > 1:
        sys.exit("AssertionError")
    (card,) = visible("CUDA").values()
    cache = int(max(0, free(card) - 6000 - (1 - fraction * wiggle_room) * card["total"]))
    return [card], 6000 + cache, {"cache": cache}


def ollama() -> tuple[list[Card], int, dict[str, Any]]:
    """Version 0.33 with an 8B model. The overhead decides only the context, and llama.cpp's margin limits the rest."""
    if WORDS[0] != "serve":
        sys.exit()
    variable = os.environ.get
    WORDS.extend(["--port", os.environ["OLLAMA_HOST"].rpartition(":")[2]])
    cards = list((visible("CUDA") or visible("Vulkan")).values())
    cards = [card for card in cards if not card["integrated"] or variable("OLLAMA_IGPU_ENABLE") == "1"][:1]
    left = sum((card["total"] << 20) - int(variable("OLLAMA_GPU_OVERHEAD", 0)) for card in cards) >> 30
    context = int(variable("OLLAMA_CONTEXT_LENGTH", 0)) or (131072 if left >= 47 else 32768 if left >= 23 else 4096)
    size = 4700 + context // 8
    taken = min(size, sum(free(card) - int(variable("LLAMA_ARG_FIT_TARGET", 1024)) for card in cards))
    DOCUMENTS["/api/ps"] = {"models": [{"size": size << 20, "size_vram": taken << 20, "context_length": context}]}
    return cards, taken, {"context": context}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.answer(200, DOCUMENTS.get(self.path, {"status": "ok"}))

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
    CARDS, size, FACTS = {"vllm": vllm, "text-generation-launcher": tgi, "ollama": ollama}.get(PROGRAM, llama)()
    for card in CARDS:
        if size > free(card):
            sys.exit(f"failed to allocate {size} MiB on {card['name']}: out of memory")
        (RIG / "taken" / f"{card['uuid']}.{os.getpid()}.{size}").touch()
    FACTS.update(cards=[card["name"] for card in CARDS], uuids=[card["uuid"] for card in CARDS])
    FACTS.update(taken=size * len(CARDS), pid=os.getpid(), arguments=WORDS)
    (RIG / f"new.{os.getpid()}").write_text(json.dumps(FACTS))
    (RIG / f"new.{os.getpid()}").replace(RIG / "engines" / str(os.getpid()))
    ThreadingHTTPServer(("127.0.0.1", int(option("PORT", "0", "--port"))), Handler).serve_forever()
