# Keep a copy of a table in ClickHouse (changes-to-clickhouse.sql). The route starts only if the
# table there removes repeats.
replica:
  input:
    postgres_cdc: { url: "${SHOP}", publication: stock, consume: capture_all, slot_name: replica }
  output:
    clickhouse: { url: "${CLICKHOUSE}", table: replica }
  required_delivery: effectively-once
