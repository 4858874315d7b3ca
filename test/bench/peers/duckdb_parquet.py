"""Parquet in DuckDB: duckdb_parquet.py copy IN OUT [COMPRESSION], or duckdb_parquet.py digest FILE"""

import sys

import duckdb

DIGEST = """
SELECT count(*), sum(hash(id::BIGINT, first_name, country, amount::DECIMAL(12,2),
    epoch_us(created_at::TIMESTAMPTZ), active::BOOLEAN, attributes::VARCHAR))
"""


def main(job: str, source: str, target: str = "", compression: str = "") -> None:
    db = duckdb.connect()
    db.execute("SET enable_progress_bar = false; SET TimeZone = 'UTC'")
    if job == "digest":
        print(*db.execute(f"{DIGEST} FROM '{source}'").fetchall()[0])
        return

    options = f"FORMAT parquet, COMPRESSION {compression}" if compression else "FORMAT json"
    db.execute(f"COPY (FROM '{source}') TO '{target}' ({options})")


main(*sys.argv[1:])
