# SQLite: the first version of an order stays. Create the table with orders.sql.
input:
  file: { path: "orders.jsonl" }

output:
  sqlx:
    url: "sqlite://orders.db"
    insert_query: "INSERT INTO orders (id, body) VALUES (${payload:id}, ${payload:body}) ON CONFLICT (id) DO NOTHING"
