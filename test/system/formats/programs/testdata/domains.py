"""The values that the programs are given: edge values, and ordinary ones that a seed draws."""
import datetime as dt
import math
import random
import uuid
from collections import namedtuple
from decimal import Decimal

import pyarrow as pa

Domain = namedtuple("Domain", "type edges draw")
PER_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}


def integers(bits, signed=True):
    low, high = (-(2 ** (bits - 1)), 2 ** (bits - 1) - 1) if signed else (0, 2**bits - 1)
    if bits > 64:
        return Domain(pa.string(), ["1", str(low), str(high)], lambda r: str(r.getrandbits(r.randint(1, 100))))
    return Domain(pa.type_for_alias(f"{'' if signed else 'u'}int{bits}"), [1, low, high], lambda r: r.randint(low, high) >> r.randrange(bits))


def floats(kind, *edges):
    return Domain(kind, [0.1, -0.0, math.nan, math.inf, -math.inf, *edges], lambda r: r.uniform(-1000, 1000))


def decimals(precision, scale):
    def scaled(number):
        return Decimal(f"{number}e-{scale}")

    most = 10**precision - 1
    return Domain(pa.decimal128(precision, scale), [scaled(n) for n in (1250, 0, 1, most, -most)], lambda r: scaled(r.randint(-most, most)))


def timestamps(unit, zone=None):
    # Berlin skips 02:30 on the second day, and repeats it on the third. Until 1893, its offset had seconds.
    texts = ["2024-07-01T12:00", "2024-03-31T02:30", "2024-10-27T00:30", "2024-10-27T01:30", "1880-01-01"]
    texts += [] if unit == "ns" else ["0001-01-02", "1500-06-15T12:00", "9999-12-31T12:00"]
    seconds = [int(dt.datetime.fromisoformat(text).replace(tzinfo=dt.timezone.utc).timestamp()) for text in texts]
    return Domain(pa.timestamp(unit, zone), [s * PER_SECOND[unit] for s in seconds] + [0, -1], ticks(unit, 2 * 10**9))


def durations(unit):
    return Domain(pa.duration(unit), [s * PER_SECOND[unit] for s in (90, 0, -90, 90000, -90000, 10**9)] + [1], ticks(unit, 10**6))


def times(unit):
    return Domain(pa.time64(unit), [45296 * PER_SECOND[unit], 0, 86400 * PER_SECOND[unit] - 1], ticks(unit, 86400))


def ticks(unit, seconds):
    """Draws nothing finer than a microsecond, which PostgreSQL would round."""
    step = 1000 if unit == "ns" else 1
    return lambda r: r.randrange(0, seconds * PER_SECOND[unit], step)


def choices(*values, kind=pa.string()):
    return Domain(kind, list(values), lambda r: r.choice(values))


def lists(item):
    return Domain(pa.list_(item.type), [item.edges[:2], [], [None, item.edges[0]]], lambda r: [item.draw(r) for _ in range(r.randint(1, 3))])


def maps(key, value):
    edges = [[(key.edges[0], value.edges[0])], [], [(key.edges[1], None)]]
    return Domain(pa.map_(key.type, value.type), edges, lambda r: [(key.draw(r), value.draw(r))])


def structs(**fields):
    edges = [{name: field.edges[0] for name, field in fields.items()}, dict.fromkeys(fields)]
    return Domain(pa.struct({name: field.type for name, field in fields.items()}), edges, lambda r: {name: field.draw(r) for name, field in fields.items()})


BOOLEAN = choices(True, False, kind=pa.bool_())
NOTHING = choices(None, kind=pa.null())
HALF = floats(pa.float32(), 65504.0, 6e-8)
SINGLE = floats(pa.float32(), 3.4028234e38, 1e-45, 16777216.0)
DOUBLE = floats(pa.float64(), 1.7976931348623157e308, 5e-324, 0.1 + 0.2, 1e22)
TEXT = Domain(
    pa.string(),
    ["Grüße 😀", 'say "a,b"', "", " padded ", "two\nlines", "a\r\nb", "C:\\new\\", 'a\\"b', "a,b\\", '"', "\t;|", "NULL", "\\N", "007", "1.250", "nul\0byte"],
    lambda r: "a" + "".join(r.choices("ab ,;'\"\\/{}ü😀\n", k=r.randrange(12))) + "z",
)
LABEL = choices("red", "green", "blue")
DIGITS = choices("1.50", "007", "1e3", "+4930", "2024-01-31", "TRUE")
BYTES = Domain(pa.binary(), [b"\x00\xff", b"", b"abcd", b"\\x41", b"\xab"], lambda r: r.randbytes(r.randint(2, 9)))
DATE = Domain(
    pa.date32(),
    [dt.date.fromisoformat(day) for day in ("2024-02-29", "1969-12-31", "0001-01-01", "1500-06-15", "1582-10-04", "1582-10-15", "9999-12-31")],
    lambda r: dt.date.fromordinal(r.randint(700000, 750000)),
)
UUID = Domain(pa.string(), [str(uuid.UUID(int=n)) for n in (2**127 + 1, 0, 2**128 - 1)], lambda r: str(uuid.UUID(int=r.getrandbits(128))))
DOCUMENT = choices('{"a":[1,null,"x"]}', "[]", '"123"', "9007199254740993", "true")
PAIR = choices([1, 2], [0, -1], kind=pa.list_(pa.int32()))
RECORD = structs(n=integers(64), text=TEXT, day=DATE, price=decimals(9, 2), inner=structs(flags=lists(BOOLEAN)))
FOLDER = choices("Bonn", "a/b c", "ü=%41+", "007", "12:30")


def build_table(columns, seed, draws):
    """Returns a table, and the column that each row tests. Without draws, it has the edge values.

    Each value has its own row, so a refused one hides no other.
    """
    cells = []
    for column in columns:
        source = random.Random(f"{seed} {column.name}")
        values = [column.domain.draw(source) for _ in range(draws)] or column.domain.edges
        cells += [(rank, column.name, value) for rank, value in enumerate(values)]
    cells.sort(key=lambda cell: cell[0])

    arrays = {"id": pa.array(range(len(cells)))}
    for column in columns:
        arrays[column.name] = pa.array([value if name == column.name else None for _, name, value in cells], column.domain.type)
    return pa.table(arrays), [name for _, name, _ in cells]
