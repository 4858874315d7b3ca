"""Writes large tables with the default settings of a program, and compares copies with them."""
import sys

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq


def write(path, program, columns, rows, text_bytes):
    columns, rows, text_bytes = int(columns), int(rows), int(text_bytes)
    random, count = np.random.default_rng(1), rows + columns
    if text_bytes:
        kinds = [pa.array([random.bytes(text_bytes // 2).hex() for _ in range(count)])]
    else:
        kinds = [
            *[pa.array(random.integers(0, 10**6, count))] * 7,  # the cheapest to copy
            pa.array(random.integers(0, 10**7, count) / 100, mask=random.random(count) < 0.05),
            pa.array(random.integers(0, 10**9, count)).cast("string"),
            pa.array(random.integers(0, 20_000, count)),
        ]

    # The columns differ, but share their memory.
    table = pa.table({f"c{i}": kinds[i % len(kinds)].slice(i, rows) for i in range(columns)})
    if program == "pandas":
        table.to_pandas(split_blocks=True).to_parquet(path)
    elif program == "polars":
        import polars
        polars.from_arrow(table).write_parquet(path)
    else:
        import duckdb
        duckdb.from_arrow(table).write_parquet(path)


def compare(original, copy):
    original, copy = pq.ParquetFile(original), pq.ParquetFile(copy)
    names = original.schema_arrow.names
    assert copy.schema_arrow.names == names
    for i in range(0, len(names), 20):
        some = names[i:i + 20]
        want = original.read(some)
        assert copy.read(some).cast(want.schema).equals(want), some

    print(len(names), copy.metadata.num_rows, end="")


{"write": write, "compare": compare}[sys.argv[1]](*sys.argv[2:])
