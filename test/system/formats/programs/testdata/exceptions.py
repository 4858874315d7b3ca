"""Each way in which a value may fail to arrive. Anything else fails the test.

TestFilesOfAllPrograms pins each rule: it fails if no value needs one.
"""
import math
import re
from collections import namedtuple

from values import DAY, SECOND, Document, interpret, same

# trips and columns are regular expressions. holds gets the program's value, and what arrived or the reason of the refusal.
Rule = namedtuple("Rule", "outcome why trips columns holds", defaults=(lambda want, got: True,))

POSTGRES, PARQUET = "> (natural|create)", "(file|folder) >"
MOMENTS = r"(local|instant)_\w+|list_instant"
DURATIONS = r"duration_\w+|list_duration|hours|months"


def each(holds):
    """Applies a condition to a value, or to all items of a list."""

    def check(want, got):
        pairs = zip(want, got, strict=True) if isinstance(want, list) else [(want, got)]
        return all(right is None if left is None else holds(left, right) for left, right in pairs)

    return check


def within(nanos):
    return each(lambda want, got: abs(interpret(got, want).nanos - want.nanos) < nanos)


def is_count(want, got):
    return got == want.months if want.months else want.nanos in [got * tick for tick in (1, 10**3, 10**6, SECOND, DAY)]


def is_special(want, got):
    return not math.isfinite(want)


RULES = [
    # What the target can't hold.
    Rule("refused", "PostgreSQL has no NUL in text", POSTGRES, "text", lambda want, got: "\0" in want),
    Rule("warned", "PostgreSQL rounds nanoseconds", POSTGRES, r"\w+_ns", within(1000)),
    Rule("refused", "Spark has no nanoseconds", "> spark f", "(local|instant)_ns", lambda want, got: want.nanos % 1000),
    Rule("warned", "Parquet gets a duration or a period as its count", r"parquet > [\w ]*" + PARQUET, DURATIONS + "|period", each(is_count)),
    Rule("warned", "Parquet gets a time in UTC without its zone", r"parquet > [\w ]*" + PARQUET, "time_zone", lambda want, got: same(want._replace(kind="time"), got)),
    Rule("refused", "Parquet's decimals have 38 digits", "jsonl? .*" + PARQUET, "u?int128|bignum", lambda want, got: abs(want) >= 10**38),
    Rule("refused", "the first JSON value settles the kind of a column", r"json > [\w ]*" + PARQUET, "document|variant", lambda want, got: "schema" in got),

    # What a file spells in a way that only its writer knows.
    Rule("refused", "the LEGACY calendar has Java's offsets before 1900", "legacy", "instant_us", lambda want, got: want.nanos < -70 * 365 * DAY),
    Rule("refused", "nested values in CSV are not JSON", "(pandas|duckdb).*csv > natural", r"list\w*|map\w*|struct|range|tuple|variant"),
    Rule("warned", "bytes as text have no common spelling", "(csv|duckdb.*json) > natural", "bytes"),
    Rule("refused", "Spark spells intervals as SQL", "spark.*(csv|json) > natural", DURATIONS),
    Rule("refused", "PostgreSQL doesn't read -PT90S", "polars.*jsonl? > natural", DURATIONS, lambda want, got: want.nanos < 0),
    Rule("refused", "DuckDB's bare NaN is not JSON", "duckdb-edges.json", r"float\d+", is_special),
    Rule("stopped", "pandas' default JSON has no rows", r"pandas-\w+.json >", "", lambda want, got: "orient" in got and 'field "id"' in got),
    Rule("refused", "pandas' JSON has moments without a unit", r"pandas-\w+.jsonl > natural", MOMENTS + "|date"),
    Rule("warned", "pandas' JSON has durations without a unit", r"pandas-\w+.jsonl > natural", DURATIONS),
    Rule("changed", "a JSON column parses an untyped string", "json > natural", "document|variant", lambda want, got: (want, got) == (Document("123"), 123)),

    # What the writer itself loses.
    Rule("lost", "CSV has no empty text in pandas, and no outer spaces in Spark", "(pandas|spark).*csv", "text", lambda want, got: (got or "") == want.strip()),
    Rule("lost", "DuckDB's CSV drops the type of a union or a variant", "duckdb.*csv", "union|variant"),
    Rule("lost", "pandas and polars write NaN and infinity as null", "(pandas|polars).*json", r"float\d+", is_special),
    Rule("lost", "pandas' JSON rounds to ten digits", "pandas.*json", r"float\d+", lambda want, got: abs(float(want) - float(got)) < 1e-10),
    Rule("refused", "pandas' JSON rounds the largest double up", "pandas.*json", "float64", lambda want, got: want > 1e308),
    Rule("lost", "pandas' JSON respells maps and nested dates", "pandas.*json", "map|struct"),
    Rule("lost", "Spark and pandas write milliseconds", "spark|iso", MOMENTS, within(10**6)),
    Rule("lost", "polars drops the seconds of an offset", "polars-edges", "instant_us", within(60 * SECOND)),
    Rule("changed", "DuckDB's Parquet has doubles for 128 bits", "duckdb.*parquet", "u?int128", lambda want, got: math.isclose(want, got, rel_tol=1e-15)),
    Rule("changed", "DuckDB's Parquet has a struct for a tuple", "duckdb.*parquet", "tuple", lambda want, got: want.value == list(got.values())),
    Rule("changed", "DuckDB's Parquet has a struct for a union", "duckdb.*parquet", "union", lambda want, got: same(want.value | {"element1": 0}, got)),
]


def find_rule(outcome, trip, column, want, got):
    for rule in RULES:
        if rule.outcome == outcome and re.search(rule.trips, trip) and re.fullmatch(rule.columns, column) and rule.holds(want, got):
            return rule
    return None
