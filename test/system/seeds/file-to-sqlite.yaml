# The order number identifies a line, so a file that is read twice fills the table once.
# Create the table with orders.sql: without its primary key, nothing finds the repeats.
input:
  middlewares:
    - id: "${payload:order_id}"
  file: { path: "orders.jsonl" }

output:
  sqlx:
    url: "sqlite://orders.db"
    table: orders
    insert_query: >
      INSERT INTO orders (id, body)
      VALUES (${metadata:mqb.id}, ${payload:body})
      ON CONFLICT (id) DO NOTHING
