"""The five steps in DuckDB: duckdb_steps.py IN OUT

The types are given, so DuckDB needs no sample and never decodes the dropped field. It may reorder the rows.
"""
import sys

import duckdb

source, target = sys.argv[1:]
db = duckdb.connect()
db.execute("SET enable_progress_bar = false")
db.execute("SET preserve_insertion_order = false")
db.execute(f"""
    COPY (
        SELECT id, first_name, upper(last_name) AS last_name, sha256(email) AS email, country, sku, price, qty,
            strftime(created_at, '%d.%m.%Y %H:%M') AS created_at, price * qty AS total
        FROM read_ndjson('{source}', columns = {{
            id: 'BIGINT', first_name: 'VARCHAR', last_name: 'VARCHAR', email: 'VARCHAR', country: 'VARCHAR', sku: 'VARCHAR',
            price: 'DECIMAL(10,2)', qty: 'INTEGER', created_at: 'TIMESTAMP'}})
        WHERE price >= 5 AND country != 'CA'
    ) TO '{target}' (FORMAT json)""")
