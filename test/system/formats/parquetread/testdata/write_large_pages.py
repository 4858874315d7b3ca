"""Writes files in which DuckDB makes a page of about 16 MB, and their records as JSON.

usage: write_large_pages.py DIRECTORY
"""

import sys

import duckdb

rows = duckdb.sql("""
    SELECT i, CASE WHEN i % 9 > 0 THEN [repeat(md5(i::TEXT), i % 50), NULL, sha256(i::TEXT)] END AS texts
    FROM range(21000) AS numbers(i)
""")
duckdb.execute("COPY rows TO ? (FORMAT json)", [f"{sys.argv[1]}/expected.json"])
for codec in ["snappy", "zstd", "gzip", "uncompressed"]:
    rows.write_parquet(f"{sys.argv[1]}/{codec}", compression=codec)
