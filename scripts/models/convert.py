"""Downloads a SmolLM2 model from its publisher and writes it as an 8-bit GGUF file whose chat template has tools.

usage: convert.py REPOSITORY DOWNLOAD_DIRECTORY OUTPUT

Needs the packages gguf and huggingface_hub, but not PyTorch.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import gguf
import numpy as np
from huggingface_hub import hf_hub_download


def tensors(path: Path) -> Iterator[tuple[str, Any]]:
    """The tensors of a bfloat16 safetensors file, as float32."""
    data = np.memmap(path, dtype=np.uint8, mode="r")
    body = 8 + int.from_bytes(data[:8].tobytes(), "little")
    header = json.loads(data[8:body].tobytes())
    header.pop("__metadata__", None)
    for name, entry in header.items():
        if entry["dtype"] != "BF16":
            sys.exit(f"convert: tensor {name} is {entry['dtype']}; only BF16 is supported")
        start, end = entry["data_offsets"]
        bits = np.asarray(data[body + start : body + end]).view(np.uint16).astype(np.uint32) << 16
        yield name, bits.view(np.float32).reshape(entry["shape"])


def add_architecture(out: gguf.GGUFWriter, config: dict[str, Any]) -> None:
    out.add_file_type(gguf.LlamaFileType.MOSTLY_Q8_0)
    out.add_quantization_version(gguf.GGML_QUANT_VERSION)
    out.add_block_count(config["num_hidden_layers"])
    out.add_context_length(config["max_position_embeddings"])
    out.add_embedding_length(config["hidden_size"])
    out.add_feed_forward_length(config["intermediate_size"])
    out.add_head_count(config["num_attention_heads"])
    out.add_head_count_kv(config["num_key_value_heads"])
    out.add_layer_norm_rms_eps(config["rms_norm_eps"])
    out.add_rope_freq_base(config["rope_theta"])


def add_tokenizer(out: gguf.GGUFWriter, config: dict[str, Any], tokenizer: dict[str, Any]) -> None:
    vocabulary = tokenizer["model"]["vocab"]
    tokens = sorted(vocabulary, key=vocabulary.get)
    special = {token["content"] for token in tokenizer["added_tokens"]}
    out.add_tokenizer_model("gpt2")
    out.add_tokenizer_pre("smollm")
    out.add_token_list(tokens)
    out.add_token_types([gguf.TokenType.CONTROL if token in special else gguf.TokenType.NORMAL for token in tokens])
    out.add_token_merges(tokenizer["model"]["merges"])
    out.add_bos_token_id(config["bos_token_id"])
    out.add_eos_token_id(config["eos_token_id"])
    out.add_add_bos_token(False)
    out.add_chat_template(Path(__file__).with_name("smollm2.jinja").read_text().strip())


def add_weights(out: gguf.GGUFWriter, config: dict[str, Any], path: Path) -> None:
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    half_head = config["hidden_size"] // config["num_attention_heads"] // 2
    q8 = gguf.GGMLQuantizationType.Q8_0
    for source, values in tensors(path):
        name = names.get_name(source, try_suffixes=(".weight",))
        if name is None:
            sys.exit(f"convert: unknown tensor {source}")
        if ".attn_q." in name or ".attn_k." in name:  # llama.cpp stores the two halves of a rotary pair side by side
            values = values.reshape(-1, 2, half_head, values.shape[1]).swapaxes(1, 2).reshape(values.shape)
        if values.ndim == 1:
            out.add_tensor(name, values)
        else:
            out.add_tensor(name, gguf.quantize(values, q8), raw_dtype=q8)


def main(repository: str, download: Path, output: Path) -> None:
    # By name, since a mirror need not list its repositories.
    for name in ("config.json", "tokenizer.json", "model.safetensors"):
        hf_hub_download(repository, name, local_dir=download)
    print("model: converting to GGUF", file=sys.stderr)
    config = json.loads((download / "config.json").read_bytes())
    out = gguf.GGUFWriter(output, "llama")
    out.add_name(repository.split("/")[1])
    add_architecture(out, config)
    add_tokenizer(out, config, json.loads((download / "tokenizer.json").read_bytes()))
    add_weights(out, config, download / "model.safetensors")
    out.write_header_to_file()
    out.write_kv_data_to_file()
    out.write_tensors_to_file()
    out.close()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]))
