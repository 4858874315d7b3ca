# Publish the records of a file. Records of one customer share a key, so they keep their
# order.
#
#   KAFKA=broker:9092 mqbctl run examples/file-to-kafka.yaml
routes:
  publish:
    input:
      file: {path: orders.jsonl, format: raw}
      steps:
        - id: "${payload:customer}"
    output:
      kafka: {url: "${KAFKA:-localhost:9092}", topic: orders, partition_key: mqb.id}
