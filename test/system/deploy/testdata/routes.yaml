# Files to parts on one volume, positions in S3, slowly enough to be disturbed.
routes:
  orders:
    input:
      file: {path: "/files/in/*.csv", format: csv}
      steps:
        - limiter: {messages_per_second: 200}
    output:
      file: {path: /files/out, format: raw, name_by: source_position}
    shared_storage: true
    batch_size: 50
    roll: {records: 500, age: 1s}
    checkpoint_store: "s3://mqb:${secret:env:S3_SECRET}@mqb/checkpoints?region=us-east-1&endpoint=http://s3:7070"
    required_delivery: exactly-once
