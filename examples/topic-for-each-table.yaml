# Send the rows and changes of each table to its own topic, such as db.users, exactly once.
#
#   CREATE PUBLICATION shop FOR TABLE users, orders;
#   DATABASE_URL=postgres://user:password@host/db KAFKA=broker:9092 mqbctl run --follow examples/topic-for-each-table.yaml
routes:
  topics:
    input:
      postgres_cdc: {url: "${DATABASE_URL}", publication: shop, slot_name: topics, consume: capture_all}
    output:
      kafka: {url: "${KAFKA}", topic: "db.${metadata:postgres.table}", transactions: true}
    required_delivery: exactly-once
