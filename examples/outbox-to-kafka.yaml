# Publish the events of an application's outbox table, each exactly once and in order per aggregate.
#
#   CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), seq bigserial UNIQUE,
#     aggregate_type text NOT NULL, aggregate_id text NOT NULL, payload jsonb);
#   KAFKA=broker:9092 DATABASE_URL=postgres://… mqbctl run --follow examples/outbox-to-kafka.yaml
routes:
  events:
    input:
      sqlx: {url: "${DATABASE_URL}", table: outbox, order_column: seq, delete_after_read: true}
      steps:
        - outbox: {key: aggregate_id}
    output:
      kafka: {url: "${KAFKA:-localhost:9092}", topic: "shop.${metadata:aggregate_type}", transactions: true}
    required_delivery: exactly-once
