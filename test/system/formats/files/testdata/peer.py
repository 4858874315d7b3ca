"""Reads and writes files with other programs. The arguments are pairs of a command and its text."""

import json
import sys
from pathlib import Path

import duckdb
import fastavro
import pyarrow as pa
import pyarrow.parquet as pq


def create(path: str) -> None:
    """Write one record, and metadata."""
    rows = [{"id": -1, "note": "old"}]
    if path.endswith(".parquet"):
        pq.write_table(pa.Table.from_pylist(rows, metadata={"owner": "sales"}), path)
        return

    fields = [{"name": "id", "type": "long"}, {"name": "note", "type": "string"}]
    schema = {"type": "record", "name": "Order", "fields": fields}
    with Path(path).open("wb") as out:
        fastavro.writer(out, schema, rows, codec="deflate", metadata={"owner": "sales"})


def create_arrow(name: str) -> None:
    """Write NAME.parquet, with a type that only the Arrow schema in its metadata has."""
    column = {
        "category": pa.array(["a"]).dictionary_encode(),
        "vector": pa.array([{"xy": [1, 2]}], pa.struct({"xy": pa.list_(pa.int64(), 2)})),
        "duration": pa.array([1], pa.duration("s")),
    }[name]
    pq.write_table(pa.table({"id": [-1], name: column}), f"{name}.parquet")


def create_annotated(path: str) -> None:
    """Write numbers whose units and zones are only in the Arrow schema."""
    took = pa.array([90], pa.duration("s"))
    columns = {unit: took.cast(pa.duration(unit)) for unit in ("s", "ms", "us", "ns")}
    columns["grid"] = pa.array([[[90]]], pa.list_(pa.list_(took.type)))
    columns["at"] = pa.array([1719835200], pa.timestamp("s", "Asia/Tokyo"))

    table = pa.table(columns)
    for name, frequency, count in ("day", "D", 19000), ("month", "M", 648):
        period = {
            "ARROW:extension:name": "pandas.period",
            "ARROW:extension:metadata": json.dumps({"freq": frequency}),
        }
        table = table.append_column(pa.field(name, pa.int64(), metadata=period), [[count]])

    pq.write_table(table, path, use_deprecated_int96_timestamps=True)


def show(path: str) -> list[object]:
    """Return the metadata of create, and all records."""
    if path.endswith(".parquet"):
        table = pq.read_table(path)
        return [(table.schema.metadata or {}).get(b"owner", b"").decode(), table.to_pylist()]

    with Path(path).open("rb") as source:
        reader = fastavro.reader(source)
        return [reader.metadata.get("owner", ""), list(reader)]


def sql(text: str) -> object:
    """Run a statement in DuckDB."""
    return duckdb.execute(text).fetchall()


COMMANDS = {
    "create": create,
    "arrow": create_arrow,
    "annotated": create_annotated,
    "show": show,
    "sql": sql,
}

for command, argument in zip(sys.argv[1::2], sys.argv[2::2], strict=True):
    result = COMMANDS[command](argument)
    sys.stdout.write(json.dumps(result, separators=(",", ":"), default=str))
