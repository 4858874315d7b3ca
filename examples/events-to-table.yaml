# Write JSON events to a table, and add a column when producers add a field.
#
#   DATABASE_URL=postgres://user:password@host/db KAFKA=broker:9092 mqbctl run --follow examples/events-to-table.yaml
routes:
  signups:
    input:
      kafka: {url: "${KAFKA}", topic: signups, group_id: signups}
    output:
      sqlx: {url: "${DATABASE_URL}", table: signups, columns: auto, auto_create_table: true, on_schema_change: evolve}
    required_delivery: exactly-once
