"""Compares values across Arrow, PostgreSQL's JSON and the texts of files."""
import base64
import contextlib
import json
import re
from collections import namedtuple
from decimal import Decimal

import numpy as np
import pyarrow as pa

from domains import PER_SECOND

SECOND, DAY = 10**9, 86400 * 10**9

# kind is date, time, timetz, local, instant or span. Python's own types lack nanoseconds and far years.
Temporal = namedtuple("Temporal", "kind nanos months", defaults=(0,))
Document = namedtuple("Document", "value")


class Map(dict):
    """Unlike a struct, it tells a missing key from a null."""


def load_json(text):
    return json.loads(text, parse_float=Decimal, parse_int=Decimal, parse_constant=Decimal)


def from_arrow(table):
    """Returns the values of each row by its id, without the nulls."""
    rows = [{} for _ in range(len(table))]
    for name, column in zip(table.column_names, table.columns):
        for index in np.flatnonzero(column.is_valid().to_numpy()):
            rows[index][name] = from_scalar(column[index])
    return by_id(rows)


def by_id(rows):
    result = {int(row["id"]): {name: value for name, value in row.items() if value is not None and name != "id"} for row in rows}
    assert len(result) == len(rows), "an id is repeated"
    return result


def from_scalar(scalar):
    kind = scalar.type
    if not scalar.is_valid:
        return None
    if isinstance(scalar, (pa.ExtensionScalar, pa.DictionaryScalar)):
        return from_scalar(scalar.value)
    if pa.types.is_map(kind):
        return Map((str(entry[0].as_py()), from_scalar(entry[1])) for entry in scalar.values)
    if pa.types.is_struct(kind):
        return {name: from_scalar(field) for name, field in scalar.items()}
    if pa.types.is_nested(kind):
        return [from_scalar(item) for item in scalar.values]
    if pa.types.is_temporal(kind):
        return from_temporal(kind, scalar.value)
    if pa.types.is_floating(kind):
        return kind.to_pandas_dtype()(scalar.as_py())
    return scalar.as_py()


def from_temporal(kind, value):
    if pa.types.is_interval(kind):
        return Temporal("span", value.days * DAY + value.nanoseconds, value.months)
    if abs(value) == 2 ** (kind.bit_width - 1) - 1:
        return "infinity" if value > 0 else "-infinity"
    if pa.types.is_date(kind):
        return Temporal("date", value * DAY)

    nanos = value * SECOND // PER_SECOND[kind.unit]
    if pa.types.is_timestamp(kind):
        return Temporal("instant" if kind.tz else "local", nanos)
    return Temporal("time" if pa.types.is_time(kind) else "span", nanos)


def clock_nanos(text):
    parts = (text or "Z").lstrip("+-").replace("Z", "0")
    parts = re.sub(r"^(\d\d)(\d\d)$", r"\1:\2", parts).split(":")
    nanos = sum(int(Decimal(part) * unit * SECOND) for part, unit in zip(parts, (3600, 60, 1)))
    return -nanos if text and text[0] == "-" else nanos


def parse_span(text):
    years, months, days, clock = re.fullmatch(r"(?:(\S+) years? ?)?(?:(\S+) mon\w* ?)?(?:(\S+) days? ?)?(\S+:\S+)?", text).groups("0")
    return Temporal("span", int(days) * DAY + clock_nanos(clock), int(years) * 12 + int(months))


def parse_moment(text):
    year, day, clock, zone, era = re.fullmatch(r"(?:([+-]?\d+)(-\d\d-\d\d)[T ]?)?(\d\d:[\d:.]+)?(Z|[+-][\d:]+)? ?(BC)?", text).groups()
    nanos = clock_nanos(clock) - clock_nanos(zone)
    if not year:
        return Temporal("timetz" if zone else "time", nanos % DAY if zone else nanos)

    days = np.datetime64(f"{1 - int(year) if era else int(year):04}{day}").astype(int)
    return Temporal("instant" if zone else "local" if clock else "date", int(days) * DAY + nanos)


def interpret(value, like):
    """Reads value as the type of like, and returns a form that == compares. It raises an error if that fails."""
    if value is None or like is None:
        return value
    if isinstance(like, (list, dict)):
        return interpret_nested(load_json(value) if isinstance(value, (str, bytes)) else value, like)
    if isinstance(like, Temporal):
        return value if isinstance(value, Temporal) else (parse_span if like.kind == "span" else parse_moment)(value)
    if isinstance(like, bool):
        return {"true": True, "false": False}[str(value).lower()]
    if isinstance(like, np.floating):
        # The text tells -0 from 0, and makes NaN equal to itself.
        return repr(type(like)(value))
    if isinstance(like, (int, Decimal)):
        number = Decimal(str(value))
        return "NaN" if number.is_nan() else number
    if isinstance(like, bytes) and isinstance(value, str):
        if re.fullmatch(r"\\x.*|\w{8}(-\w+){4}", value):
            return bytes.fromhex(value.removeprefix("\\x").replace("-", ""))
        return base64.b64decode(value, validate=True)
    return value


def interpret_nested(value, like):
    if isinstance(like, list):
        return [interpret(item, model) for item, model in zip(value, like, strict=True)]
    if isinstance(like, Map) and isinstance(value, list):
        value = {str(entry["key"]): entry["value"] for entry in value}
    return {name: interpret(item, like[name]) for name, item in value.items() if item is not None or isinstance(like, Map)}


def decode_items(value):
    """Parses the items of each list<json>, which readers return as texts."""
    if isinstance(value, dict):
        return {name: decode_items(item) for name, item in value.items()}
    if isinstance(value, list):
        with contextlib.suppress(ValueError):
            return [load_json(item) if isinstance(item, (str, bytes)) else decode_items(item) for item in value]
    return value


def same(want, got, like=None):
    """Says whether both mean the same as values of like's type, which defaults to that of want."""
    try:
        if isinstance(want, Document):
            return want.value == got or want.value == load_json(got)

        like = want if like is None else like
        return bool(interpret(want, like) == interpret(got, like))
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError):
        return False
