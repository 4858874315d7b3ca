"""Usage: avro_peer.py write|check DIRECTORY SEEDS. Each seed gets a folder."""

import json
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any
from uuid import UUID

import fastavro
import spelling
from spelling import Pair

Type = tuple[Any, Callable[[], Pair]]  # a schema, and a maker of its values

CODECS = ["null", "deflate", "snappy", "zstandard", "bzip2"]
TIMES = ["date"] + [f"{kind}-{unit}" for kind in ("time", "timestamp", "local-timestamp") for unit in ("millis", "micros")]
# The branches of a union come from different groups, so that JSON tells them apart.
GROUPS = [
    ["null"],
    ["boolean"],
    ["int", "long"],
    ["float", "double"],
    ["string", "bytes", "fixed", "enum", "decimal", "uuid", *TIMES],
    ["array"],
    ["map", "record", "reference"],
]


class Generator:
    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.records: list[Type] = []

    def name(self) -> str:
        return f"space{self.rng.randrange(3)}.T{self.rng.getrandbits(48)}"

    def any_type(self, depth: int) -> Type:
        groups = GROUPS if depth < 3 else GROUPS[:5]
        if self.rng.random() < 0.7:
            return self.of_kind(self.rng.choice([kind for group in groups for kind in group]), depth)

        # fastavro would write an int to a float, and a bool to an int, if those came first.
        kinds = [self.rng.choice(groups[i]) for i in sorted(self.rng.sample(range(len(groups)), self.rng.randint(1, 3)))]
        if len(kinds) > 2 or "null" not in kinds:
            kinds = ["enum" if kind in GROUPS[4] else kind for kind in kinds]
        elif self.rng.random() < 0.5:
            kinds.reverse()
        branches = [self.of_kind(kind, depth) for kind in kinds]
        return [schema for schema, _ in branches], lambda: self.rng.choice(branches)[1]()

    def of_kind(self, kind: str, depth: int) -> Type:
        rng = self.rng
        match kind:
            case "null":
                return kind, lambda: (None, None)
            case "boolean":
                return kind, lambda: (rng.random() < 0.5,) * 2
            case "int" | "long":
                return kind, lambda: spelling.integer(rng, 32 if kind == "int" else 64)
            case "float" | "double":
                return kind, lambda: spelling.real(rng, 32 if kind == "float" else 64)
            case "string":
                return kind, lambda: spelling.text(rng)
            case "bytes":
                return kind, lambda: spelling.binary(rng, rng.randrange(80))
            case "fixed":
                return {"type": kind, "name": self.name(), "size": 5}, lambda: spelling.binary(rng, 5)
            case "enum":
                return {"type": kind, "name": self.name(), "symbols": list("ABC")}, lambda: (rng.choice("ABC"),) * 2
            case "uuid":
                return {"type": "string", "logicalType": kind}, lambda: (value := UUID(bytes=rng.randbytes(16)), str(value))
            case "decimal":
                return self.decimal()
            case "array" | "map":
                return self.collection(kind, depth)
            case "reference" if self.records:
                return rng.choice(self.records)
            case "record" | "reference":
                return self.record(depth + 1, rng.randint(1, 4))
        return {"type": "int" if kind in ("date", "time-millis") else "long", "logicalType": kind}, lambda: self.moment(kind)

    def decimal(self) -> Type:
        precision = self.rng.randint(1, 38)
        scale = self.rng.randint(0, precision)
        base = self.rng.choice([{"type": "bytes"}, {"type": "fixed", "name": self.name(), "size": 17}])

        def make() -> Pair:
            limit = 10 ** self.rng.randint(0, precision) - 1
            value = Decimal(f"{self.rng.randint(-limit, limit)}e-{scale}")
            return value, f"{value:f}"

        return {**base, "logicalType": "decimal", "precision": precision, "scale": scale}, make

    def moment(self, kind: str) -> Pair:
        micros = self.rng.randrange(0, 10**6, 1000 if kind.endswith("millis") else 1)
        at = datetime(1, 1, 2, tzinfo=UTC) + timedelta(self.rng.randrange(3_650_000), self.rng.randrange(86400), micros)
        clock = f"{at:%H:%M:%S}" + spelling.fraction(micros * 1000)
        return {
            "date": (at.date(), str(at.date())),
            "time": (at.time(), clock),
            "timestamp": (at, f"{at.date()}T{clock}Z"),
            "local": (at.replace(tzinfo=None), f"{at.date()}T{clock}"),
        }[kind.split("-")[0]]

    def collection(self, kind: str, depth: int) -> Type:
        schema, make_item = self.any_type(depth + 1)

        def make() -> Pair:
            count = self.rng.choice([0, 1, 3, 70 if depth == 0 else 2])
            values, spelled = unzip({f'k"{i}é': make_item() for i in range(count)})
            return (values, spelled) if kind == "map" else (list(values.values()), list(spelled.values()))

        return {"type": kind, "values" if kind == "map" else "items": schema}, make

    def record(self, depth: int, count: int) -> Type:
        name, fields = self.name(), {f"f{i}": self.any_type(depth) for i in range(count)}

        def make() -> Pair:
            return unzip({key: make_field() for key, (_, make_field) in fields.items()})

        if depth > 0 and self.rng.random() < 0.2:
            fields["next"] = ["null", name], lambda: make() if self.rng.random() < 0.4 else (None, None)
        self.records.append((name, make))
        return {"type": "record", "name": name, "fields": [{"name": key, "type": schema} for key, (schema, _) in fields.items()]}, make


def unzip(pairs: dict[str, Pair]) -> Pair:
    return {key: pair[0] for key, pair in pairs.items()}, {key: pair[1] for key, pair in pairs.items()}


def read(path: Path) -> list[Any]:
    with path.open("rb") as file:
        return list(fastavro.reader(file))


def is_same(got: Any, want: Any, spelled: Any) -> bool:
    """A derived schema has JSON text in place of unions and recursive types."""
    if repr(got) == repr(want):
        return True
    if isinstance(got, dict):
        return got.keys() == want.keys() and all(is_same(got[key], want[key], spelled[key]) for key in got)
    if isinstance(got, list):
        return all(is_same(*items) for items in zip(got, want, spelled, strict=True))
    return isinstance(got, str) and repr(json.loads(got)) == repr(spelled)


def run(mode: str, folder: Path, seed: int) -> None:
    schema, make = Generator(seed).record(0, 12)
    values, spelled = map(list, zip(*(make() for _ in range(15)), strict=True))

    if mode == "write":
        folder.mkdir()
        spelling.write_lines(folder / "peer.jsonl", spelled)
        added = {"name": "added", "type": "long", "default": seed}
        (folder / "reader.avsc").write_text(json.dumps({**schema, "fields": [added, *schema["fields"][:8]]}))
        with (folder / "peer.avro").open("wb") as file:
            fastavro.writer(file, schema, values, codec=CODECS[seed % len(CODECS)], sync_interval=1000)
        return

    spelling.check_lines(folder / "decoded.jsonl", spelled)
    spelling.check_lines(folder / "resolved.jsonl", [dict(list(row.items())[:8], added=seed) for row in spelled])
    for given, derived, want, row in zip(read(folder / "given.avro"), read(folder / "derived.avro"), values, spelled, strict=True):
        assert repr(given) == repr(want), f"seed {seed}:\n got {given}\nwant {want}"
        for key in want:
            assert is_same(derived[key], want[key], row[key]), f"seed {seed}, {key}:\n got {derived[key]!r}\nwant {want[key]!r}"


if __name__ == "__main__":
    for number in range(int(sys.argv[3])):
        run(sys.argv[1], Path(sys.argv[2], str(number)), number)
