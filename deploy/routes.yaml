# The routes of compose.yml. The cluster applies this file again when it changes.
routes:
  # Ten invented payments a second. `mqbctl pause sample-source` stops them.
  sample-source:
    input:
      static: '{"id": ${gen:counter}, "amount": ${gen:random(1,500)}}'
      steps:
        - limiter: {messages_per_second: 10}
    output:
      kafka: {url: "kafka:9092", topic: sample_payments, partitions: 12, transactions: true}
    batch_size: 10
    required_delivery: exactly-once

  # It creates its table, because postgres.sql runs only in a new database.
  sample-payments:
    input:
      kafka: {url: "kafka:9092", topic: sample_payments, group_id: sample_payments}
    output:
      sqlx:
        url: "postgres://mqb:${secret:env:DB_PASSWORD}@postgres:5432/mqb?sslmode=disable"
        table: sample_payments
        columns: auto
        auto_create_table: true
    required_delivery: exactly-once

  # Your own payments. Rows and position are in one transaction of PostgreSQL.
  payments:
    input:
      kafka: {url: "kafka:9092", topic: payments, group_id: payments}
    output:
      sqlx:
        url: "postgres://mqb:${secret:env:DB_PASSWORD}@postgres:5432/mqb?sslmode=disable"
        insert_query: >
          INSERT INTO payments (id, amount) VALUES (${payload:id}::bigint, ${payload:amount}::numeric)
    required_delivery: exactly-once

  # Files to immutable parts on a volume that all nodes mount, positions in S3.
  orders:
    input:
      file: {path: "/files/in/*.csv", format: csv}
    output:
      file: {path: /files/out, format: raw, name_by: source_position}
    shared_storage: true
    checkpoint_store: "s3://mqb:${secret:env:S3_SECRET}@mqb/checkpoints?region=us-east-1&endpoint=http://s3:7070"
    required_delivery: exactly-once

  # In 0.1.0, this route wrote invented payments into the topic payments. This entry stops it after an upgrade.
  # A cluster keeps a route that the file lacks, and refuses another input or output for it.
  samples:
    enabled: false
    input:
      static: '{"id": 1000${gen:counter}, "amount": ${gen:random(1,500)}}'
      steps:
        - limiter: {messages_per_second: 10}
    output:
      kafka: {url: "kafka:9092", topic: payments, transactions: true}
