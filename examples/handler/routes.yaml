routes:
  orders:
    input: {file: {path: orders.jsonl, format: raw}}
    handler: {review: {minimum: 100}}
    output: {file: {path: large.jsonl, format: raw}}
