"""Makes records of seeded random schemas, and checks mqb's files of them with pyarrow and DuckDB.

Usage: peers.py make|check FOLDER SEEDS, or peers.py query SQL...
"""

import base64
import datetime
import decimal
import json
import math
import random
import struct
import sys
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq

EPOCH = datetime.datetime.fromisoformat("1970-01-01")
DIGITS = {"ms": 3, "us": 6, "ns": 9}
CODECS = ["UNCOMPRESSED", "SNAPPY", "GZIP", "ZSTD", "LZ4_RAW"]

Pair = tuple[Any, Any]  # a value in a payload, and for pyarrow


@dataclass
class Kind:
    name: str
    arrow: pa.DataType
    draw: Callable[[], Pair]


def same(value: object) -> Pair:
    return value, value


def between(rng: random.Random, low: int, high: int) -> int:
    return rng.choice([low, high, 0]) if rng.random() < 0.05 else rng.randint(low, high)


def integer(rng: random.Random) -> Kind:
    bits, signed = rng.choice([8, 16, 32, 64]), rng.random() < 0.5
    name, low = (f"int{bits}", -(2 ** (bits - 1))) if signed else (f"uint{bits}", 0)
    return Kind(name, pa.type_for_alias(name), lambda: same(between(rng, low, low + 2**bits - 1)))


def floating(rng: random.Random) -> Kind:
    name, code = rng.choice([("float32", "f"), ("double", "d")])
    odd = rng.choice([[0.0, -0.0], [math.nan], [math.inf, -math.inf]])

    def draw() -> Pair:
        value = rng.choice(odd) if rng.random() < 0.1 else rng.uniform(-1, 1) * 10 ** rng.randint(-20, 20)
        (value,) = struct.unpack(code, struct.pack(code, value))
        return value if math.isfinite(value) else json.dumps(value), value

    return Kind(name, pa.type_for_alias(name), draw)


def fixed_point(rng: random.Random) -> Kind:
    precision = rng.choice([9, 10, 18, 19, 38, rng.randint(1, 38)])
    scale = rng.randint(0, precision)

    def draw() -> Pair:
        value = decimal.Decimal(f"{between(rng, 1 - 10**precision, 10**precision - 1)}e-{scale}")
        return f"{value:f}", value

    return Kind(f"decimal({precision},{scale})", pa.decimal128(precision, scale), draw)


def text(rng: random.Random) -> Kind:
    letters = 'az "\\\n\0\x7fé€\ud7ff😀\U0010ffff'
    return Kind("string", pa.string(), lambda: same("".join(rng.choices(letters, k=rng.choice([0, 1, 5, 70])))))


def binary(rng: random.Random) -> Kind:
    def draw() -> Pair:
        value = rng.randbytes(rng.choice([0, 3, 80]))
        return base64.b64encode(value).decode(), value

    return Kind("bytes", pa.binary(), draw)


def identifier(rng: random.Random) -> Kind:
    def draw() -> Pair:
        value = rng.randbytes(16)
        return str(uuid.UUID(bytes=value)), value

    return Kind("uuid", pa.uuid(), draw)


def boolean(rng: random.Random) -> Kind:
    return Kind("boolean", pa.bool_(), lambda: same(rng.random() < 0.5))


def date(rng: random.Random) -> Kind:
    def draw() -> Pair:
        days = between(rng, -719162, 2932896)
        return (EPOCH + datetime.timedelta(days)).date().isoformat(), days

    return Kind("date", pa.date32(), draw)


def clock(rng: random.Random) -> Kind:
    name, unit = rng.choice(["time", "timestamp", "timestamptz"]), rng.choice(list(DIGITS))
    digits = DIGITS[unit]
    arrow = pa.timestamp(unit, "UTC" if name == "timestamptz" else None)
    if name == "time":
        arrow = pa.time32(unit) if unit == "ms" else pa.time64(unit)

    def draw() -> Pair:
        seconds = between(rng, 0, 86399) if name == "time" else between(rng, -9 * 10**9, 9 * 10**9)
        fraction = between(rng, 0, 10**digits - 1)
        hours = rng.choice([0, 2, -7]) if name == "timestamptz" else 0
        spelled = f"{(EPOCH + datetime.timedelta(seconds=seconds, hours=hours)).isoformat()}.{fraction:0{digits}}"
        forms = {"time": spelled[11:], "timestamp": spelled, "timestamptz": f"{spelled}{hours:+03}:00"}
        return forms[name], seconds * 10**digits + fraction

    return Kind(f"{name}({unit})", arrow, draw)


def record(members: dict[str, Kind]) -> Kind:
    def draw() -> Pair:
        pairs = {name: kind.draw() for name, kind in members.items()}
        return {k: v[0] for k, v in pairs.items()}, {k: v[1] for k, v in pairs.items()}

    names = ", ".join(f"{name}: {kind.name}" for name, kind in members.items())
    return Kind(f"struct<{names}>", pa.struct({name: kind.arrow for name, kind in members.items()}), draw)


def sequence(rng: random.Random, element: Kind) -> Kind:
    def draw() -> Pair:
        pairs = [element.draw() for _ in range(rng.randint(0, 3))]
        return [p[0] for p in pairs], [p[1] for p in pairs]

    return Kind(f"list<{element.name}>", pa.list_(element.arrow), draw)


def mapping(rng: random.Random, element: Kind) -> Kind:
    key = rng.choice([text, integer, date])(rng)

    def draw() -> Pair:
        pairs = {key.draw(): element.draw() for _ in range(rng.randint(0, 3))}
        return {k[0]: v[0] for k, v in pairs.items()}, [(k[1], v[1]) for k, v in pairs.items()]

    return Kind(f"map<{key.name}, {element.name}>", pa.map_(key.arrow, element.arrow), draw)


def any_kind(rng: random.Random, depth: int) -> Kind:
    match rng.randrange(8) if depth < 3 else None:
        case 0:
            kind = record({f"m{i}": any_kind(rng, depth + 1) for i in range(rng.randint(1, 3))})
        case 1:
            kind = sequence(rng, any_kind(rng, depth + 1))
        case 2:
            kind = mapping(rng, any_kind(rng, depth + 1))
        case _:
            makers = [integer, integer, floating, fixed_point, text, binary, boolean, date, clock, clock]
            kind = rng.choice(makers if depth else [*makers, identifier])(rng)  # pyarrow builds no nested UUIDs

    nulls = rng.choice([0, 0, 0.1, 0.1, 0.9])
    few = [kind.draw() for _ in range(rng.choice([0, 0, 1, 20]))]  # for a dictionary

    def draw() -> Pair:
        if rng.random() < nulls:
            return None, None
        return rng.choice(few) if few else kind.draw()

    return Kind(kind.name, kind.arrow, draw)


def make(folder: Path, seed: int) -> None:
    rng = random.Random(seed)
    kinds = {f"c{i}": any_kind(rng, 0) for i in range(10)}
    count = rng.choice([1, 9, 300])
    if seed == 0:  # several pages and row groups
        kinds, count = {"list": sequence(rng, integer(rng)), "flag": boolean(rng)}, 140_000

    root = record(kinds)
    rows = [root.draw() for _ in range(count)]
    (folder / f"{seed}.schema").write_text(json.dumps([{"Key": k, "Value": v.name} for k, v in kinds.items()]))
    (folder / f"{seed}.jsonl").write_text("\n".join(json.dumps(row[0]) for row in rows))
    columns = {name: pa.array([row[1][name] for row in rows], kind.arrow) for name, kind in kinds.items()}
    pq.write_table(pa.table(columns), folder / f"{seed}.expected", row_group_size=128 << 10, store_schema=False)


def flatten(array: pa.Array) -> Iterator[str]:
    """Spells an array, so that NaN equals itself and nanoseconds count."""
    yield repr(array.is_valid().to_pylist())
    if pa.types.is_struct(array.type):
        for member in array.flatten():
            yield from flatten(member)
    elif pa.types.is_nested(array.type):
        yield repr(array.offsets.to_pylist())
        yield from flatten(array.values)
    elif pa.types.is_temporal(array.type):
        yield repr(array.view(f"int{array.type.bit_width}").to_pylist())
    else:
        yield repr(array.to_pylist())


def expect(what: str, got: object, want: object) -> None:
    if got != want:
        sys.exit(f"{what}: got {got!r:.600}, want {want!r:.600}")


def compare_tables(what: str, got: pa.Table, want: pa.Table) -> None:
    expect(what, got.schema, want.schema)
    for name in want.column_names:
        expect(f"{what} {name}", list(flatten(got[name].combine_chunks())), list(flatten(want[name].combine_chunks())))


def compare_statistics(what: str, got: pq.Statistics, want: pq.Statistics, *, has_nan: bool) -> None:
    expect(f"{what} nulls", got.null_count, want.null_count)
    if has_nan and got.physical_type in {"FLOAT", "DOUBLE"} and not got.has_min_max:
        return

    expect(f"{what} has bounds", got.has_min_max, want.has_min_max)
    if not want.has_min_max:
        return

    if want.logical_type.type == "DECIMAL":
        expect(what, (got.min, got.max), (want.min, want.max))
    elif want.physical_type == "BYTE_ARRAY" and max(len(want.min_raw), len(want.max_raw)) > 64:
        expect(what, (min(got.min, want.min), max(got.max, want.max)), (got.min, got.max))
        expect(what, (got.min_raw[:32], got.max_raw[:32]), (want.min_raw[:32], want.max_raw[:32]))
    else:
        expect(what, repr((got.min_raw, got.max_raw)), repr((want.min_raw, want.max_raw)))


def check(folder: Path, seed: int) -> None:
    expected = str(folder / f"{seed}.expected")
    has_nan = "NaN" in (folder / f"{seed}.jsonl").read_text()
    for path in (str(folder / f"{seed}.given"), str(folder / f"{seed}.declared")):
        got, want = pq.ParquetFile(path, page_checksum_verification=True), pq.ParquetFile(expected)
        compare_tables(f"pyarrow {path}", got.read(), want.read())
        compare_tables(f"DuckDB {path}", *(duckdb.read_parquet(name).to_arrow_table() for name in (path, expected)))
        codecs = duckdb.execute("select distinct compression from parquet_metadata(?)", [path]).fetchall()
        expect(path, codecs, [(CODECS[seed % len(CODECS)],)])
        for group in range(want.num_row_groups):
            for column in range(want.metadata.num_columns):
                ours, theirs = (file.metadata.row_group(group).column(column) for file in (got, want))
                compare_statistics(f"{path} {ours.path_in_schema}", ours.statistics, theirs.statistics, has_nan=has_nan)


def main() -> None:
    command, *arguments = sys.argv[1:]
    if command == "query":
        for query in arguments:
            print("; ".join(" | ".join(map(str, row)) for row in duckdb.sql(query).fetchall()))
        return

    for seed in range(int(arguments[1])):
        {"make": make, "check": check}[command](Path(arguments[0]), seed)


if __name__ == "__main__":
    main()
