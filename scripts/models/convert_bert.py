"""Downloads a sentence-transformers model of the BERT family and writes it as a GGUF file with mean pooling.

usage: convert_bert.py REPOSITORY DOWNLOAD_DIRECTORY OUTPUT
"""

import json
import sys
from pathlib import Path
from typing import Any

import gguf
import numpy as np
from huggingface_hub import hf_hub_download


def add_architecture(out: gguf.GGUFWriter, config: dict[str, Any]) -> None:
    out.add_file_type(gguf.LlamaFileType.ALL_F32)
    out.add_block_count(config["num_hidden_layers"])
    out.add_context_length(config["max_position_embeddings"])
    out.add_embedding_length(config["hidden_size"])
    out.add_feed_forward_length(config["intermediate_size"])
    out.add_head_count(config["num_attention_heads"])
    out.add_layer_norm_eps(config["layer_norm_eps"])
    out.add_causal_attention(False)
    out.add_pooling_type(gguf.PoolingType.MEAN)
    out.add_token_type_count(config["type_vocab_size"])


def add_tokenizer(out: gguf.GGUFWriter, tokenizer: dict[str, Any]) -> None:
    vocabulary = tokenizer["model"]["vocab"]
    tokens = sorted(vocabulary, key=vocabulary.get)
    special = {token["content"] for token in tokenizer["added_tokens"]}
    out.add_tokenizer_model("bert")
    # WordPiece marks the rest of a word with ##, and llama.cpp marks its start.
    out.add_token_list([t if t in special else t[2:] if t.startswith("##") else "\u2581" + t for t in tokens])
    out.add_token_types([gguf.TokenType.CONTROL if token in special else gguf.TokenType.NORMAL for token in tokens])
    out.add_bos_token_id(vocabulary["[CLS]"])
    out.add_eos_token_id(vocabulary["[SEP]"])
    out.add_sep_token_id(vocabulary["[SEP]"])
    out.add_unk_token_id(vocabulary["[UNK]"])


def add_weights(out: gguf.GGUFWriter, config: dict[str, Any], data: bytes) -> None:
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.BERT, config["num_hidden_layers"])
    body = 8 + int.from_bytes(data[:8], "little")
    for source, entry in json.loads(data[8:body]).items():
        if entry.get("dtype") != "F32" or source.startswith("pooler."):
            continue
        name = names.get_name(source, try_suffixes=(".weight", ".bias"))
        if name is None:
            sys.exit(f"convert_bert: unknown tensor {source}")
        start, end = entry["data_offsets"]
        out.add_tensor(name, np.frombuffer(data[body + start : body + end], np.float32).reshape(entry["shape"]))


def main(repository: str, download: Path, output: Path) -> None:
    for name in ("config.json", "tokenizer.json", "model.safetensors"):
        hf_hub_download(repository, name, local_dir=download)
    config = json.loads((download / "config.json").read_bytes())
    out = gguf.GGUFWriter(output, "bert")
    add_architecture(out, config)
    add_tokenizer(out, json.loads((download / "tokenizer.json").read_bytes()))
    add_weights(out, config, (download / "model.safetensors").read_bytes())
    out.write_header_to_file()
    out.write_kv_data_to_file()
    out.write_tensors_to_file()
    out.close()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]))
