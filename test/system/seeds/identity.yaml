# Give each line an id that stays the same when the file is read again.
input:
  middlewares:
    - id: "${payload:order_id}"
  file: { path: "orders.jsonl" }

output:
  file: { path: "identified.jsonl", format: json }
