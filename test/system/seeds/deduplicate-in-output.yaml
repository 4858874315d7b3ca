# The same as processed-messages.yaml, without a table and a query of your own. The output
# stores each key in the transaction of its order.
input:
  middlewares:
    - deduplication: { store: output, ttl_seconds: 86400, key: "${payload:id}" }
  kafka: { topic: "orders", url: "${KAFKA}" }

output:
  sqlx: { url: "${DATABASE_URL}", table: orders, columns: auto }
