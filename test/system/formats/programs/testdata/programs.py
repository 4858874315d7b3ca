"""The types of each program, and the calls with which it writes and reads files."""
import glob
import os
import uuid
from collections import namedtuple

import duckdb
import pandas as pd
import polars as pl
import pyarrow as pa
from pyarrow.dataset import partitioning

from domains import *

FORMATS = "parquet csv json"
NOT_CSV = "parquet json"
ZONE = "America/New_York"

# natural is the type in PostgreSQL. make turns the values into the program's type, and show turns that into one
# that Arrow has. formats are those in which the program can write the type.
Column = namedtuple("Column", "name domain natural make show formats", defaults=(None, None, FORMATS))

SIGNED = [Column(f"int{bits}", integers(bits), natural) for bits, natural in {8: "int2", 16: "int2", 32: "int4", 64: "int8"}.items()]
UNSIGNED = [Column(f"uint{bits}", integers(bits, False), natural) for bits, natural in {8: "int2", 16: "int4", 32: "int8", 64: "numeric"}.items()]
COMMON = SIGNED + [
    Column("boolean", BOOLEAN, "bool"),
    Column("float32", SINGLE, "float4"),
    Column("float64", DOUBLE, "float8"),
    Column("decimal9", decimals(9, 3), "numeric(9,3)"),
    Column("decimal18", decimals(18, 0), "numeric(18)"),
    Column("decimal38", decimals(38, 18), "numeric(38,18)"),
    Column("text", TEXT, "text"),
    Column("digits", DIGITS, "text"),
    Column("date", DATE, "date"),
    Column("local_us", timestamps("us"), "timestamp"),
    Column("instant_us", timestamps("us", ZONE), "timestamptz"),
]
OTHER_UNITS = [
    Column("local_ms", timestamps("ms"), "timestamp"),
    Column("local_ns", timestamps("ns"), "timestamp"),
    Column("instant_ns", timestamps("ns", "UTC"), "timestamptz"),
]
FOLDERS = [Column("city", FOLDER, "text"), Column("day", DATE, "date"), Column("number", integers(32), "int4")]


def nested(formats):
    return [
        Column("list", lists(integers(64)), "int8[]", formats=formats),
        Column("list_text", lists(TEXT), "text[]", formats=formats),
        Column("list_instant", lists(timestamps("us", "UTC")), "timestamptz[]", formats=formats),
        Column("list_list", lists(lists(integers(32))), "jsonb", formats=formats),
        Column("struct", RECORD, "jsonb", formats=formats),
        Column("map", maps(TEXT, integers(32)), "jsonb", formats=formats),
    ]


def parquet_pattern(path):
    return f"{path}/**/*.parquet" if os.path.isdir(path) else path


class Pandas:
    name = "pandas"
    formats, folder_formats = ["parquet", "csv", "json", "jsonl", "iso.jsonl"], ["parquet"]
    # to_json overflows with the far dates of these two types.
    columns = [c._replace(formats="parquet csv") if c.name in ("date", "instant_us") else c for c in COMMON]
    columns += UNSIGNED + OTHER_UNITS + nested(FORMATS) + [
        Column("date", DATE._replace(edges=DATE.edges[:2]), "date", formats="json"),
        Column("numpy_int", integers(64), "int8", lambda s: s.fillna(0).astype("int64")),
        Column("numpy_bool", BOOLEAN, "bool", lambda s: s.fillna(False).astype("bool")),
        Column("int_with_nan", integers(32), "int4", lambda s: s.astype("float64")),
        Column("float16", HALF, "float4", lambda s: s.astype("float16")),
        Column("complex", integers(8), "text", lambda s: s.fillna(0).astype("complex128") + 1j, lambda s: s.map(str), "csv"),
        Column("bytes", BYTES, "bytea", formats="parquet csv"),
        Column("time", times("us"), "time"),
        Column("local_s", timestamps("s"), "timestamp"),
        *[Column(f"duration_{unit}", durations(unit), "interval") for unit in PER_SECOND],
        Column("category", LABEL, "text", lambda s: s.astype("category")),
        Column("uuid", UUID, "uuid", lambda s: s.map(uuid.UUID, "ignore"), formats="parquet csv"),
        Column("period", choices("2024-02-29", "1969-12-31"), "date", lambda s: s.astype("period[D]"), lambda s: s.dt.start_time.dt.date, "parquet csv"),
        Column("range", integers(8), "jsonb", lambda s: pd.cut(s.astype(float), [-200, 0.5, 200]).astype("interval"), formats="parquet csv"),
        Column("nothing", NOTHING, "text"),
    ]

    def frame(self, table, columns):
        def nullable(kind):
            if pa.types.is_integer(kind):
                return pd.api.types.pandas_dtype(str(kind).replace("u", "U").replace("i", "I"))
            return pd.BooleanDtype() if kind == pa.bool_() else None

        frame = table.to_pandas(types_mapper=nullable)
        for column in columns:
            if pa.types.is_map(column.domain.type):
                frame[column.name] = pd.arrays.ArrowExtensionArray(table[column.name])
            elif pa.types.is_nested(column.domain.type):
                frame[column.name] = table[column.name].to_pylist()
        return frame.assign(**{c.name: c.make(frame[c.name]) for c in columns if c.make})

    def values(self, frame, columns):
        return pa.Table.from_pandas(frame.assign(**{c.name: c.show(frame[c.name]) for c in columns if c.show}))

    def write(self, frame, kind, path, folders):
        if folders:
            frame.to_parquet(path, partition_cols=folders)
        elif kind == "jsonl":
            frame.to_json(path, orient="records", lines=True)
        elif kind == "iso.jsonl":
            frame.to_json(path, orient="records", lines=True, date_format="iso")
        else:
            getattr(frame, "to_" + kind)(path)

    def read(self, path):
        # By default, pandas fails at the folder for nulls.
        options = {"partitioning": partitioning(flavor="hive")} if glob.glob(f"{path}/*=*") else {}
        frame = pd.read_parquet(path, dtype_backend="pyarrow", **options)

        # The default backend must work too. It turns integers with nulls into floats, and can't hold these two types.
        pd.read_parquet(path, columns=[name for name in frame if name not in ("far_date", "time_ns")], **options)
        return pa.Table.from_pandas(frame)


class Polars:
    name = "polars"
    formats, folder_formats = ["parquet", "csv", "json", "jsonl"], ["parquet"]
    columns = COMMON + UNSIGNED + OTHER_UNITS + nested(NOT_CSV) + [
        Column("int128", integers(128), "numeric", pl.Int128, pl.String),
        Column("uint128", integers(128, False), "numeric", pl.UInt128, pl.String),
        Column("float16", HALF, "float4", pl.Float16),
        Column("bytes", BYTES, "bytea", formats="parquet"),
        Column("time_ns", times("ns"), "time"),
        *[Column(f"duration_{unit}", durations(unit), "interval", formats=NOT_CSV) for unit in ("ms", "us", "ns")],
        Column("list_duration", lists(durations("us")), "interval[]", formats=NOT_CSV),
        Column("category", LABEL, "text", pl.Categorical),
        Column("enum", LABEL, "text", pl.Enum(LABEL.edges)),
        Column("array", PAIR, "int4[]", pl.Array(pl.Int32, 2), formats=NOT_CSV),
        Column("nothing", NOTHING, "text"),
    ]

    def frame(self, table, columns):
        return pl.from_arrow(table).cast({c.name: c.make for c in columns if c.make})

    def values(self, frame, columns):
        return frame.cast({c.name: c.show for c in columns if c.show}).to_arrow()

    def write(self, frame, kind, path, folders):
        if folders:
            frame.write_parquet(path, partition_by=folders)
        else:
            getattr(frame, "write_" + kind.replace("jsonl", "ndjson"))(path)

    def read(self, path):
        return pl.read_parquet(parquet_pattern(path), hive_partitioning=True).to_arrow()


def expressions(columns, step, quote):
    """Returns a SELECT list that applies make or show, in which ? is the column."""
    return ["id"] + [f"{getattr(c, step) or '?'} AS ?".replace("?", quote + c.name + quote) for c in columns]


class DuckDB:
    name = "duckdb"
    formats = folder_formats = ["parquet", "csv", "json"]
    columns = COMMON + UNSIGNED + OTHER_UNITS[:2] + nested(FORMATS) + [
        Column("int128", integers(128), "numeric", "?::HUGEINT", "?::TEXT"),
        Column("uint128", integers(128, False), "numeric", "?::UHUGEINT", "?::TEXT"),
        Column("bignum", integers(200), "numeric", "?::BIGNUM", "?::TEXT"),
        Column("bits", choices("0101", "1", "111100001"), "varbit", "?::BIT", "?::TEXT"),
        Column("bytes", BYTES, "bytea"),
        Column("time", times("us"), "time"),
        Column("time_ns", times("ns"), "time", "?::TIME_NS"),
        Column("time_zone", choices("12:34:56+00", "12:00:00+02", "01:00:00.5-05:30"), "timetz", "?::TIMETZ", "?::TEXT"),
        Column("local_s", timestamps("s"), "timestamp"),
        Column("instant_ns", timestamps("ns", "UTC"), "timestamptz", "?::TIMESTAMPTZ_NS"),
        Column("far_date", choices("infinity", "-infinity", "12345-01-01", "0044-03-15 (BC)"), "date", "?::DATE"),
        Column("far_instant", choices("infinity", "-infinity", "12345-01-01 00:00:00+00"), "timestamptz", "?::TIMESTAMPTZ"),
        Column("interval", choices("90 seconds", "0 days", "14 months 3 days 04:05:06.789", "25 hours"), "interval", "?::INTERVAL"),
        Column("duration_us", durations("us"), "interval", formats="csv json"),
        Column("uuid", UUID, "uuid", "?::UUID"),
        Column("enum", LABEL, "text", "?::ENUM('red', 'green', 'blue')"),
        Column("document", DOCUMENT, "jsonb", "?::JSON"),
        Column("variant", DOCUMENT, "jsonb", "?::JSON::VARIANT", "if(? IS NULL, NULL, ?::JSON)"),
        Column("array", PAIR, "int4[]", "?::INT[2]"),
        Column("map_int", maps(integers(32), DATE), "jsonb"),
        Column("tuple", integers(8), "jsonb", "if(? IS NULL, NULL, (?, 'a'))", "?::JSON"),
        Column("union", integers(8), "jsonb", "if(? IS NULL, NULL, ?::UNION(n TINYINT, s TEXT))", "?::JSON"),
        Column("geometry", choices("POINT (1 2)"), "bytea", "?::GEOMETRY", "st_aswkb(?)", "parquet"),
        Column("geometry_text", choices("POINT (1 2)"), "text", "?::GEOMETRY", "?::TEXT", "csv json"),
        Column("nothing", NOTHING, "text"),
    ]

    def __init__(self):
        self.db = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
        self.db.execute(f"SET TimeZone = '{ZONE}'")

    def frame(self, table, columns):
        return self.db.from_arrow(table).project(", ".join(expressions(columns, "make", '"')))

    def values(self, frame, columns):
        return frame.project(", ".join(expressions(columns, "show", '"'))).to_arrow_table()

    def write(self, frame, kind, path, folders):
        frame.create_view("written")
        self.db.execute(f"COPY written TO '{path}' (FORMAT {kind}" + (f", PARTITION_BY ({', '.join(folders)}))" if folders else ")"))

    def read(self, path):
        return self.db.sql(f"FROM '{parquet_pattern(path)}'").to_arrow_table()


class Spark:
    name = "spark"
    formats, folder_formats = ["parquet", "legacy.parquet", "csv", "json"], ["parquet", "csv", "json"]
    # TIME is missing, because Spark refuses it by default.
    point = choices(bytes.fromhex("0101000000000000000000f03f0000000000000040"), kind=pa.binary())
    columns = COMMON + nested(NOT_CSV) + [
        Column("char", choices("abc"), "char(3)", "CAST(? AS CHAR(3))"),
        Column("varchar", LABEL, "varchar(5)", "CAST(? AS VARCHAR(5))"),
        Column("bytes", BYTES, "bytea"),
        Column("duration_us", durations("us"), "interval"),
        Column("hours", integers(8), "interval", "CAST(? AS INTERVAL HOUR)", "CAST(? AS INTERVAL DAY TO SECOND)"),
        Column("months", integers(8), "interval", "make_ym_interval(0, ?)", "CAST(? AS INT) || ' mons'"),
        Column("variant", DOCUMENT, "jsonb", "parse_json(?)", "to_json(?)", NOT_CSV),
        Column("map_int", maps(integers(32), DATE), "jsonb", formats=NOT_CSV),
        Column("geometry", point, "bytea", "st_geomfromwkb(?)", "st_asbinary(?)", "parquet"),
        Column("geography", point, "bytea", "st_geogfromwkb(?)", "st_asbinary(?)", "parquet"),
        Column("nothing", LABEL, "text", "NULL", "CAST(? AS STRING)", NOT_CSV),
    ]

    def __init__(self):
        from pyspark.sql import SparkSession

        os.environ["SPARK_LOCAL_IP"] = "127.0.0.1"
        self.session = SparkSession.builder.master("local[1]").config(map={
            "spark.ui.enabled": False,
            "spark.ui.showConsoleProgress": False,
            "spark.log.level": "OFF",
            "spark.driver.host": "127.0.0.1",
            "spark.driver.extraJavaOptions": f"-XX:TieredStopAtLevel=1 -XX:ReservedCodeCacheSize=200m -XX:+UseSerialGC -Duser.timezone={ZONE}",
        }).getOrCreate()

    def frame(self, table, columns):
        from pyspark.sql.pandas.types import from_arrow_schema

        schema = from_arrow_schema(table.schema, prefer_timestamp_ntz=True)
        return self.session.createDataFrame(table, schema).selectExpr(expressions(columns, "make", "`"))

    def values(self, frame, columns):
        return frame.selectExpr(expressions(columns, "show", "`")).toArrow()

    def write(self, frame, kind, path, folders):
        for key in "spark.sql.parquet.datetimeRebaseModeInWrite", "spark.sql.parquet.int96RebaseModeInWrite":
            self.session.conf.unset(key)
            if kind == "legacy.parquet":
                self.session.conf.set(key, "LEGACY")
        frame.write.save(path, kind.removeprefix("legacy."), partitionBy=folders or None)

    def read(self, path):
        return self.session.read.parquet(path).toArrow()

    def read_csv(self, path, header):
        return self.session.read.csv(path, ", ".join(f"`{name}` STRING" for name in header), multiLine=True, lineSep="\n").toArrow().to_pylist()


PROGRAMS = {program.name: program for program in (Pandas, Polars, DuckDB, Spark)}
