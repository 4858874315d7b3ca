"""Random values, and the JSON that mqb must give for them."""

import base64
import json
import math
import struct
from pathlib import Path
from random import Random
from typing import Any

Pair = tuple[Any, Any]  # a value for the peer, and its JSON


def integer(rng: Random, bits: int, signed: bool = True) -> Pair:
    low = -(2 ** (bits - 1)) if signed else 0
    high = low + 2**bits - 1
    value = rng.choice([low, high, 0, rng.randint(low, high) >> rng.randrange(bits)])
    return value, value


def real(rng: Random, bits: int) -> Pair:
    if rng.random() < 0.2:
        word = rng.choice(["NaN", "Infinity", "-Infinity", -0.0, 0.0])
        return float(str(word)), word
    if bits == 32:
        short = float(f"{rng.randint(-999999, 999999)}e{rng.randint(-30, 30)}")
        return struct.unpack("f", struct.pack("f", short))[0], short
    value = math.ldexp(rng.uniform(-1, 1), rng.choice([4, rng.randint(-1070, 1020)]))
    return value, value


def text(rng: Random) -> Pair:
    value = "".join(rng.choices('ab 1"\\\n\0é漢😀', k=rng.choice([0, 1, 5, 150])))
    return value, value


def binary(rng: Random, size: int) -> Pair:
    value = rng.randbytes(size)
    return value, base64.b64encode(value).decode()


def fraction(nanos: int) -> str:
    return f".{nanos:09}".rstrip("0").rstrip(".")


def write_lines(path: Path, values: list[Any]) -> None:
    path.write_text("".join(json.dumps(value) + "\n" for value in values))


def check_lines(path: Path, values: list[Any]) -> None:
    """Compares types too: 1, 1.0 and true differ."""
    for line, value in zip(path.read_bytes().splitlines(), values, strict=True):
        got, want = (json.dumps(v, sort_keys=True) for v in (json.loads(line), value))
        assert got == want, f"{path}:\n got {got}\nwant {want}"
