# The objects under a prefix spread over the nodes, and each of their rows is loaded once.
routes:
  load_orders:
    input:
      object_store: { url: "${BUCKET_URL}", format: csv, partitions: 3, polling_interval_ms: 100 }
      middlewares: [{ limiter: { messages_per_second: 2000 } }]
    output:
      sqlx: { url: "${DATABASE_URL}", table: orders, columns: auto }
    batch_size: 97
    required_delivery: exactly-once
