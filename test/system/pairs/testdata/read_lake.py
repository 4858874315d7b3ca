"""Checks the types, folders and values of a lake, and prints its ids: read_lake.py DIR MIDDLE"""

import sys

import duckdb

TYPES = {
    "id": "BIGINT",
    "happened": "TIMESTAMP WITH TIME ZONE",
    "amount": "DECIMAL(12,2)",
    "buyer": "STRUCT(city VARCHAR, tags VARCHAR[])",
    "quantity": "BIGINT",
    "coupon": "VARCHAR",
    "day": "DATE",
}

WRONG = """
SELECT to_json(lake) FROM lake, (SELECT id > $middle AND id % 10 <> 0 AS is_new) WHERE (
    epoch_us(happened) = 1798156800000000 + id * 1000001 - if(id % 7 = 0, id % 5, 0) * 86400000000
    AND day = happened::DATE
    AND amount * 100 = id
    AND buyer = {'city': 'Köln', 'tags': ['t' || id % 3]}
    AND quantity = if(is_new, id + 9007199254740992, id)
    AND coupon IS NOT DISTINCT FROM if(is_new, 'c' || id, NULL)
) IS NOT TRUE LIMIT 3
"""


def main(folder: str, middle: int) -> None:
    db = duckdb.connect()
    db.execute("SET TimeZone = 'UTC'; SET enable_progress_bar = false")
    db.execute(
        "CREATE TABLE lake AS FROM read_parquet(?, hive_partitioning = true, union_by_name = true)",
        [folder + "/**/*.parquet"],
    )
    types = {row[0]: row[1] for row in db.execute("DESCRIBE lake").fetchall()}
    if types != TYPES:
        sys.exit(f"the types are {types}")

    if wrong := db.execute(WRONG, {"middle": middle}).fetchall():
        sys.exit(f"wrong values or folders: {wrong}")

    print([row[0] for row in db.execute("SELECT id FROM lake").fetchall()])


main(sys.argv[1], int(sys.argv[2]))
