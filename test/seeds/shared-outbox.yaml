routes:
  orders:
    delivery_mode: shared_outbox
    outbox:
      url: ${OUTBOX_URL:-}
    input:
      file: {path: orders.jsonl, format: raw}
    output:
      mqtt: {url: "${BROKER}", topic: "${TOPIC}"}
