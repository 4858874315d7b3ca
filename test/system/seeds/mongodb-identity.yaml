# Like mongodb-id-field.yaml, with the id that the input gives to each message.
input:
  middlewares:
    - id: "${payload:order_id}"
  file: { path: "orders.jsonl" }

output:
  mongodb:
    url: "${MONGODB}"
    database: "shop"
    collection: "identified_orders"
    format: json
    id_field: "${metadata:mqb.id}"
