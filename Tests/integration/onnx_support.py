"""SmolLM2-135M for ONNX Runtime GenAI, converted once per machine by that library's model builder."""

from pathlib import Path

import real_model

LIBRARY = "onnxruntime-genai==0.18.0"


def python() -> Path:
    """An interpreter with the packages that the manual names."""
    return real_model.python_with("onnx-genai", LIBRARY, "huggingface_hub")


def directory() -> Path | None:
    """The converted model, or None without a conda client. PyPI's PyTorch would bring gigabytes of CUDA."""
    torch = real_model.from_conda("pytorch-cpu", "2.14.1", "python3")
    if torch is None:
        return None

    def install(target: Path, scratch: Path) -> None:
        builder = scratch / "venv/bin/python3"
        real_model.run(torch, "-m", "venv", "--system-site-packages", scratch / "venv")
        packages = [LIBRARY, "onnx==1.24.0", "onnx-ir==1.2.0", "transformers==5.27.1"]
        real_model.run(builder, "-m", "pip", "install", "--quiet", "--no-compile", *packages)
        name = f"{real_model.SMALL.publisher}/{real_model.SMALL.name}"
        flags = ["-m", name, "-o", target, "-c", scratch / "hub", "-p", "fp32", "-e", "cpu"]
        flags += ["--extra_options", "hf_token=false"]
        # PyPI's packages would load the system's libstdc++ first, which may be too old for this PyTorch.
        environment = {"LD_LIBRARY_PATH": str(Path(torch).parents[1] / "lib"), "ORT_DISABLE_TELEMETRY": "1"}
        real_model.run(builder, "-m", "onnxruntime_genai.models.builder", *flags, **environment)

    return real_model.cached(f"{real_model.SMALL.name}-onnx", install)
