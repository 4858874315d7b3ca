"""Writes Parquet files with seeded random schemas, each with the values and types that a reader must find.

usage: write_files.py DIRECTORY SEEDS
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
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq

Pair = tuple[Any, Any]  # a value for pyarrow, and the one expected in JSON
UNITS = {3: "ms", 6: "us", 9: "ns"}
ENCODINGS = {
    "BOOLEAN": ["RLE"],
    "INT32": ["DELTA_BINARY_PACKED", "BYTE_STREAM_SPLIT"],
    "INT64": ["DELTA_BINARY_PACKED", "BYTE_STREAM_SPLIT"],
    "INT96": ["PLAIN"],
    "FLOAT": ["BYTE_STREAM_SPLIT"],
    "DOUBLE": ["BYTE_STREAM_SPLIT"],
    "BYTE_ARRAY": ["DELTA_LENGTH_BYTE_ARRAY", "DELTA_BYTE_ARRAY"],
    "FIXED_LEN_BYTE_ARRAY": ["DELTA_BYTE_ARRAY", "BYTE_STREAM_SPLIT"],
}


@dataclass
class Kind:
    """A type, with its name as the Go test prints it."""

    arrow: pa.DataType
    name: str
    draw: Callable[[], Pair]
    nullable: bool = False

    def field(self, name: str) -> pa.Field:
        return pa.field(name, self.arrow, self.nullable)


def spell_clock(count: int, scale: int) -> str:
    seconds, fraction = divmod(count, 10**scale)
    rest = f".{fraction:0{scale}}".rstrip("0").rstrip(".")
    return f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}{rest}"


def spell_day(days: int, clock: str = "") -> str:
    cycles, days = divmod(days, 146097)  # the calendar repeats after 400 years
    day = datetime.date(1970, 1, 1) + datetime.timedelta(days)
    year = day.year + 400 * cycles
    return f"{max(year, 1 - year):04}-{day:%m-%d}{clock}{' BC' if year < 1 else ''}"


class Generator(random.Random):
    """Draws types. For DuckDB, it draws only those that DuckDB keeps."""

    for_duckdb = False
    has_int96 = False

    def number(self, low: int, high: int) -> int:
        if self.random() < 0.2:
            return self.choice([low, high, 0])
        return self.randint(low, high) >> self.randrange(high.bit_length())

    def counted(self, arrow: pa.DataType, name: str, low: int, high: int, spell: Callable[[int], Any]) -> Kind:
        return Kind(arrow, name, lambda: (n := self.number(low, high), spell(n)))

    def boolean(self) -> Kind:
        return Kind(pa.bool_(), "boolean", lambda: (self.random() < 0.5,) * 2)

    def integer(self) -> Kind:
        bits = self.choice([8, 16, 32, 64])
        if self.random() < 0.5:
            return self.counted(pa.type_for_alias(f"uint{bits}"), f"unsigned integer({bits},0)", 0, 2**bits - 1, int)
        half = 2 ** (bits - 1)
        return self.counted(pa.type_for_alias(f"int{bits}"), f"integer({bits},0)", -half, half - 1, int)

    def floating(self) -> Kind:
        code = self.choice("fd" if self.for_duckdb else "efd")
        size = struct.calcsize(code)
        bits = max(32, 8 * size)

        def draw() -> Pair:
            value = struct.unpack(code, self.randbytes(size))[0]
            if self.random() < 0.4:
                value = self.choice([math.nan, math.inf, -math.inf, -0.0, self.randint(1, 99999) / 100])
                value = struct.unpack(code, struct.pack(code, value))[0]
            return value, f"float{bits} {value!r}" if math.isfinite(value) else json.dumps(value)

        return Kind(pa.type_for_alias(f"float{8 * size}"), f"float({bits},0)", draw)

    def decimal(self) -> Kind:
        digits = self.randint(1, self.choice([9, 18, 38, 38 if self.for_duckdb else 76]))
        scale = self.randint(0, digits)

        def draw() -> Pair:
            value = decimal.Decimal(f"{self.number(1 - 10**digits, 10**digits - 1)}e-{scale}")
            return value, f"{value:f}"

        return Kind((pa.decimal128 if digits <= 38 else pa.decimal256)(digits, scale), f"decimal({digits},{scale})", draw)

    def text(self) -> Kind:
        parts = ["a", "a shared prefix", '"', "\\", "\n", "\0", "é", "\u2028", "😀", "\ufffd"]
        return Kind(pa.string(), "text", lambda: ("".join(self.choices(parts, k=self.randrange(7))),) * 2)

    def binary(self) -> Kind:
        size = 0 if self.for_duckdb else self.choice([0, 0, 1, 7])

        def draw() -> Pair:
            value = self.randbytes(size or self.randrange(20))
            return value, base64.b64encode(value).decode()

        return Kind(pa.binary(size or -1), f"base64 bytes({size},0)" if size else "base64 bytes", draw)

    def date(self) -> Kind:
        high = 2**31 - 1 - self.for_duckdb
        return self.counted(pa.date32(), "date", -high, high, spell_day)

    def time(self) -> Kind:
        scale = 6 if self.for_duckdb else self.choice([3, 6, 9])
        arrow = (pa.time32 if scale == 3 else pa.time64)(UNITS[scale])
        return self.counted(arrow, f"time(0,{scale})", 0, 86400 * 10**scale - 1, lambda n: spell_clock(n, scale))

    def timestamp(self) -> Kind:
        scale = 9 if self.has_int96 else 6 if self.for_duckdb else self.choice([3, 6, 9])
        zone = None if self.has_int96 else self.choice([None, "Asia/Tokyo"])
        high = 2**62 if self.for_duckdb else 2**63 - 1

        def spell(count: int) -> str:
            days, clock = divmod(count, 86400 * 10**scale)
            return spell_day(days, "T" + spell_clock(clock, scale) + ("Z" if zone else ""))

        name = f"timestamp{' with time zone' if zone else ''}(0,{scale})"
        return self.counted(pa.timestamp(UNITS[scale], zone), name, -high, high, spell)

    def record(self, depth: int, width: int) -> Kind:
        fields = {self.choice(["f", "a b", 'é"', "x.y"]) + str(i): self.kind(depth) for i in range(width)}

        def draw() -> Pair:
            pairs = {name: kind.draw() for name, kind in fields.items()}
            return {name: pair[0] for name, pair in pairs.items()}, {name: pair[1] for name, pair in pairs.items()}

        names = ", ".join(f"{name}: {kind.name}" for name, kind in fields.items())
        return Kind(pa.struct([kind.field(name) for name, kind in fields.items()]), f"struct<{names}>", draw)

    def sequence(self, depth: int) -> Kind:
        item = self.kind(depth)

        def draw() -> Pair:
            pairs = [item.draw() for _ in range(self.choice([0, 1, 1, 2, 9]))]
            return [pair[0] for pair in pairs], [pair[1] for pair in pairs]

        name = "list" if pa.types.is_nested(item.arrow) else "array"
        return Kind(pa.list_(item.field("item")), f"{name}<{item.name}>", draw)

    def mapping(self, depth: int) -> Kind:
        key, item = self.choice([self.text, self.integer, self.date])(), self.kind(depth)

        def draw() -> Pair:
            entries = {key.draw(): item.draw() for _ in range(self.randrange(4))}.items()
            return [(k[0], v[0]) for k, v in entries], {k[1]: v[1] for k, v in entries}

        return Kind(pa.map_(key.arrow, item.field("value")), f"map<{key.name}, {item.name}>", draw)

    def kind(self, depth: int) -> Kind:
        if depth > 0 and self.random() < 0.45:
            base = self.choice([self.sequence, self.mapping, lambda d: self.record(d, self.randint(1, 3))])(depth - 1)
        else:
            numbers = [self.boolean, self.integer, self.floating, self.decimal]
            base = self.choice([*numbers, self.text, self.binary, self.date, self.time, self.timestamp])()

        nullable = self.for_duckdb or self.random() < 0.7
        nulls = self.choice([0, 0.05, 0.05, 0.3, 0.3, 0.95, 1]) if nullable else 0
        repeated = [base.draw() for _ in range(self.choice([0, 0, 1, 5]))]

        def draw() -> Pair:
            if self.random() < nulls:
                return None, None
            return self.choice(repeated) if repeated else base.draw()

        return Kind(base.arrow, base.name + "?" * nullable, draw, nullable)

    def table(self, path: Path, rows: int, depth: int, width: int) -> pa.Table:
        kind = self.record(depth, width)
        pairs = [kind.draw() for _ in range(rows)]
        expect(path, kind.name, [pair[1] for pair in pairs])
        return pa.Table.from_pylist([pair[0] for pair in pairs], pa.schema(kind.arrow))


def expect(path: Path, types: str, records: list[Any]) -> None:
    path.with_suffix(".json").write_text(json.dumps({"types": types, "records": records}))


def write_with_pyarrow(path: Path, seed: int) -> None:
    g = Generator(seed)
    g.has_int96 = seed % 5 == 0
    table = g.table(path, g.choice([0, 1, 40, 40, 70, 70, 300, 300]), 3, 10)
    options = {
        "compression": ["none", "snappy", "gzip", "brotli", "zstd", "lz4"][seed % 6],
        "data_page_version": g.choice(["1.0", "2.0"]),
        "row_group_size": g.choice([7, 33, 1000]),
        "data_page_size": g.choice([50, 1 << 20]),
        "write_batch_size": g.choice([5, 1024]),
        "dictionary_pagesize_limit": g.choice([40, 1 << 20]),
        "use_deprecated_int96_timestamps": g.has_int96,
    }
    for flag in ["use_dictionary", "use_compliant_nested_type", "store_decimal_as_integer"]:
        options[flag] = g.random() < 0.6
    for flag in ["write_statistics", "write_page_index", "write_page_checksum"]:
        options[flag] = g.random() < 0.5

    pq.write_table(table, path, **options)
    if g.random() < 0.4:
        encodings = {leaf.path: g.choice(ENCODINGS[leaf.physical_type]) for leaf in pq.ParquetFile(path).schema}
        pq.write_table(table, path, **options | {"use_dictionary": False, "column_encoding": encodings})


def write_with_duckdb(path: Path, seed: int) -> None:
    g = Generator(-seed - 1_000_000)
    g.for_duckdb = True
    duckdb.register("drawn", g.table(path, 2500 if seed % 50 == 49 else g.choice([1, 40, 100]), 3, 8))
    codec = ["uncompressed", "snappy", "gzip", "brotli", "zstd", "lz4"][seed % 6]
    options = f"COMPRESSION {codec}, PARQUET_VERSION {g.choice(['V1', 'V2'])}, ROW_GROUP_SIZE 2048"
    duckdb.execute(f"COPY drawn TO ? (FORMAT parquet, {options})", [str(path)])


def write_variants(path: Path, seed: int) -> None:
    """DuckDB shreds the most common shape into columns, and encodes the rest."""
    g = Generator(seed)

    def draw(depth: int) -> object:
        if depth == 0 or g.random() < 0.3:
            return g.choice([None, True, False, g.number(-(2**63), 2**63 - 1), g.text().draw()[0], "long" * 70])
        if g.random() < 0.4:
            return [draw(depth - 1) for _ in range(g.randrange(4))]
        return {name: draw(depth - 1) for name in g.sample(["a", "b", 'é"', f"rare{g.randrange(99)}"], g.randrange(4))}

    values = [*(draw(3) for _ in range(60)), list(range(300)), {f"k{i}": i for i in range(300)}]
    duckdb.register("drawn", pa.table({"v": [json.dumps(value) for value in values]}))
    duckdb.execute("COPY (SELECT v::JSON::VARIANT AS v FROM drawn) TO ? (FORMAT parquet)", [str(path)])
    expect(path, "struct<v: json?>", [{"v": value} for value in values])


def write_literals(directory: Path) -> None:
    identifier = str(uuid.UUID(int=2**128 // 17 * 15 + 1))
    in_variants = [
        (f"'{identifier}'::UUID", "uuid", identifier),
        ("(-5)::TINYINT", "integer(8,0)", -5),
        ("(-300)::SMALLINT", "integer(16,0)", -300),
        ("-70000", "integer(32,0)", -70000),
        ("1.1::FLOAT", "float(32,0)", 1.1),
        ("1.1::DOUBLE", "float(64,0)", 1.1),
        *((f"-1.5::DECIMAL({digits},2)", f"decimal({digits},2)", "-1.50") for digits in (9, 18, 38)),
        ("'a'::BLOB", "base64 bytes", "YQ=="),
        ("DATE '0044-03-15 (BC)'", "date", "0044-03-15 BC"),
        ("TIME '12:00:00.5'", "time(0,6)", "12:00:00.5"),
        ("TIMESTAMP '2024-01-31 12:00:00'", "timestamp(0,6)", "2024-01-31T12:00:00"),
        ("TIMESTAMP_NS '2024-01-31 12:00:00.000000001'", "timestamp(0,9)", "2024-01-31T12:00:00.000000001"),
        ("TIMESTAMPTZ '2024-01-31 12:00:00+01'", "timestamp with time zone(0,6)", "2024-01-31T11:00:00Z"),
        ("DATE 'infinity'", "date", "infinity"),
        ("TIMESTAMP '-infinity'", "timestamp(0,6)", "-infinity"),
        ("TIMESTAMP_NS 'infinity'", "timestamp(0,9)", "infinity"),
        ("TIMESTAMPTZ 'infinity'", "timestamp with time zone(0,6)", "infinity"),
    ]
    literals = [
        *in_variants,
        ("INTERVAL '14 months 3 days 1.5 seconds'", "interval(0,3)", "1 year 2 mons 3 days 00:00:01.5"),
        ("'b'::ENUM('a', 'b')", "text", "b"),
        ("' {\"a\":\n [1]} '::JSON", "json", {"a": [1]}),
        (f"[{', '.join(f'({sql})::VARIANT' for sql, _, _ in in_variants)}]::VARIANT", "json", [v for _, _, v in in_variants]),
    ]
    for i, (sql, name, value) in enumerate(literals):
        path = directory / f"duckdb-literal-{i}.parquet"
        duckdb.sql(f"SELECT {sql} AS v").write_parquet(str(path))
        expect(path, f"struct<v: {name}?>", [{"v": value}])


def main() -> None:
    directory, seeds = Path(sys.argv[1]), int(sys.argv[2])
    duckdb.execute("SET autoinstall_known_extensions = false")
    for seed in range(seeds):
        write_with_pyarrow(directory / f"pyarrow-{seed}.parquet", seed)
    for seed in range(seeds // 2):
        write_with_duckdb(directory / f"duckdb-{seed}.parquet", seed)
    for seed in range(seeds // 10):
        write_variants(directory / f"duckdb-variant-{seed}.parquet", seed)

    write_literals(directory)
    wide = directory / "pyarrow-wide.parquet"
    pq.write_table(Generator(0).table(wide, 5, 0, 2000), wide, row_group_size=3)


if __name__ == "__main__":
    main()
