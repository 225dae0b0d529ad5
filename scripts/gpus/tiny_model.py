"""A GGUF model of 1 MiB that llama.cpp loads, and that answers every chat with `REPLY`.

Its attention and feed-forward weights are zero, so the next token depends only on the last one. The embedding maps each
word of the reply to a dimension of its own, and the output matrix maps that dimension to the next word.
The ggml project specifies the format.
"""

import struct
from collections.abc import Sequence

REPLY = "The capital is Paris."
CONTEXT = 131_072
WIDTH, HEADS, LAYERS = 128, 2, 2
ALIGNMENT = 32
TEMPLATE = (
    "{% for message in messages %}{{ message.role }}: {{ message.content }}\n{% endfor %}"
    "{% if add_generation_prompt %}assistant:{% endif %}"
)
# The types of values in the file, and the types of tokens.
UINT32, INT32, FLOAT32, STRING, ARRAY = 4, 5, 6, 8, 9
NORMAL, UNKNOWN, CONTROL, BYTE = 1, 2, 3, 6
END_OF_TEXT = 2

Scalar = int | float | str
Matrix = list[list[float]]


def scalar(value: Scalar) -> bytes:
    if isinstance(value, str):
        return struct.pack("<Q", len(value.encode())) + value.encode()
    return struct.pack("<f" if isinstance(value, float) else "<i", value)


def typed(value: Scalar | Sequence[Scalar]) -> bytes:
    if isinstance(value, Scalar):
        return struct.pack("<I", {int: UINT32, float: FLOAT32, str: STRING}[type(value)]) + scalar(value)
    element = {int: INT32, float: FLOAT32, str: STRING}[type(value[0])]
    return struct.pack("<IIQ", ARRAY, element, len(value)) + b"".join(map(scalar, value))


def zeros(rows: int) -> Matrix:
    return [[0.0] * WIDTH for _ in range(rows)]


def tensors(tokens: int, words: int) -> dict[str, Matrix]:
    """The words of the reply are the last tokens of the vocabulary."""
    embedding, output, ones = zeros(tokens), zeros(tokens), [[1.0] * WIDTH]
    first_word = tokens - words
    for token in range(tokens):
        embedding[token][max(0, token - first_word + 1)] = 1.0
    for dimension, following in enumerate([*range(first_word, tokens), END_OF_TEXT]):
        output[following][dimension] = 4.0
    result = {"token_embd": embedding, "output": output, "output_norm": ones}
    for layer in range(LAYERS):
        result |= {f"blk.{layer}.{name}": ones for name in ("attn_norm", "ffn_norm")}
        for name in "attn_q", "attn_k", "attn_v", "attn_output", "ffn_gate", "ffn_up", "ffn_down":
            result[f"blk.{layer}.{name}"] = zeros(WIDTH)
    return result


def tiny_model() -> bytes:
    words = ["\u2581" + word for word in REPLY.split()]
    tokens = ["<unk>", "<s>", "</s>", *(f"<0x{byte:02X}>" for byte in range(256)), "\u2581", *words]
    metadata: dict[str, Scalar | Sequence[Scalar]] = {
        "general.architecture": "llama",
        "llama.context_length": CONTEXT,
        "llama.embedding_length": WIDTH,
        "llama.feed_forward_length": WIDTH,
        "llama.block_count": LAYERS,
        "llama.attention.head_count": HEADS,
        "llama.attention.layer_norm_rms_epsilon": 1e-5,
        "tokenizer.ggml.model": "llama",
        "tokenizer.ggml.tokens": tokens,
        "tokenizer.ggml.scores": [0.0] * len(tokens),
        "tokenizer.ggml.token_type": [UNKNOWN, CONTROL, CONTROL] + [BYTE] * 256 + [NORMAL] * (1 + len(words)),
        "tokenizer.chat_template": TEMPLATE,
    }
    matrices = tensors(len(tokens), len(words))
    header = b"GGUF" + struct.pack("<IQQ", 3, len(matrices), len(metadata))
    header += b"".join(scalar(key) + typed(value) for key, value in metadata.items())
    data = b""
    for name, rows in matrices.items():
        # Two dimensions, their sizes, the type F32, and the offset. The length of a row keeps every tensor aligned.
        header += scalar(name + ".weight") + struct.pack("<IQQIQ", 2, WIDTH, len(rows), 0, len(data))
        data += b"".join(struct.pack(f"<{WIDTH}f", *row) for row in rows)
    return header + bytes(-len(header) % ALIGNMENT) + data
