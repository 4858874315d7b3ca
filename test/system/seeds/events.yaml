routes:
  events:
    input:
      sqlx: {url: "${DATABASE_URL}", table: outbox, order_column: seq, delete_after_read: true}
      middlewares:
        - outbox: {key: aggregate_id, headers_column: headers}
    output:
      kafka: {url: "${KAFKA}", topic: "${PREFIX}.${metadata:aggregate_type}", partitions: 1, transactions: true}
    required_delivery: exactly-once
