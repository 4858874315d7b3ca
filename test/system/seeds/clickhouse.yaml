# Write all versions of an order. The table keeps the newest one (clickhouse.sql).
input:
  file: { path: "orders.jsonl" }

output:
  clickhouse: { url: "${CLICKHOUSE}", table: orders }
