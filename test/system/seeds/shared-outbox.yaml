routes:
  orders:
    delivery_mode: shared_outbox
    input:
      file: {path: orders.jsonl, format: raw}
    output:
      mqtt: {url: "${BROKER}", topic: "${TOPIC}"}
