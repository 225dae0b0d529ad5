"""The node's hashes, from which the SDK derives idempotency keys, span ids and the names of directories."""

from __future__ import annotations

import struct

_KEY = int.from_bytes(b"meshnode", "big")
_MASK = 2**64 - 1


def digest(*parts: str) -> str:
    data = b"".join(b"%d:%b" % (len(part), part) for part in map(str.encode, parts))
    return f"{siphash(data, _KEY, 0):016x}{siphash(data, _KEY, 1):016x}"


def siphash(data: bytes, first: int = 0, second: int = 0) -> int:
    """SipHash-2-4 with the two halves of its key."""
    padded = data + bytes(7 - len(data) % 8) + bytes([len(data) % 256])
    a, b, c, d = struct.unpack(">4Q", b"somepseudorandomlygeneratedbytes")
    a, b, c, d = a ^ first, b ^ second, c ^ first, d ^ second
    for (word,) in struct.iter_unpack("<Q", padded):
        a, b, c, d = _rounds(2, a, b, c, d ^ word)
        a ^= word
    a, b, c, d = _rounds(4, a, b, c ^ 0xFF, d)
    return a ^ b ^ c ^ d


def _rounds(count: int, a: int, b: int, c: int, d: int) -> tuple[int, int, int, int]:
    for _ in range(count):
        a, c = (a + b) & _MASK, (c + d) & _MASK
        b, d = (b << 13 & _MASK | b >> 51) ^ a, (d << 16 & _MASK | d >> 48) ^ c
        a, c = ((a << 32 | a >> 32) + d) & _MASK, (c + b) & _MASK
        b, d = (b << 17 & _MASK | b >> 47) ^ c, (d << 21 & _MASK | d >> 43) ^ a
        c = c << 32 & _MASK | c >> 32
    return a, b, c, d
