# Keep repeated orders away from an output that can't recognize them. All nodes share the
# keys, which MongoDB forgets after a day.
input:
  middlewares:
    - deduplication:
        store: "${MONGODB}/shop"
        ttl_seconds: 86400
        key: "${payload:order_id}"
  kafka: { topic: "orders", url: "${KAFKA}" }

output:
  file: { path: "handled.jsonl", format: raw }
