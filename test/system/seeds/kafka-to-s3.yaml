# Objects are named by the offsets of their records. After a crash, a record has the same
# offset, so it is in exactly one object.
kafka_to_s3:
  input:
    kafka: { topic: "orders", url: "${KAFKA}", source_metadata: true }
  output:
    object_store:
      url: "s3://my-bucket/orders"
      name_by: source_position
