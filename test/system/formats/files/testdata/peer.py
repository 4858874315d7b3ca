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


for command, argument in zip(sys.argv[1::2], sys.argv[2::2], strict=True):
    result = {"create": create, "arrow": create_arrow, "show": show, "sql": sql}[command](argument)
    sys.stdout.write(json.dumps(result, separators=(",", ":"), default=str))
