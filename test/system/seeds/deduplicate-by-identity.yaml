# Skip orders that were seen within the last hour. Middlewares of an input run from the
# last to the first, so the id is there when deduplication looks for it.
input:
  middlewares:
    - deduplication: { store: "sled://${STATE}/dedup", ttl_seconds: 3600, key: "${metadata:mqb.id}" }
    - id: "${payload:order_id}"
  file: { path: "orders.jsonl" }

output:
  file: { path: "handled.jsonl", format: raw }
