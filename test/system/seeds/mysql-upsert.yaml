# MySQL and MariaDB: the last version of an order stays. Create the table with orders.sql.
input:
  file: { path: "orders.jsonl" }

output:
  sqlx:
    url: "${DATABASE_URL}"
    insert_query: "INSERT INTO orders (id, body) VALUES (${payload:id}, ${payload:body}) ON DUPLICATE KEY UPDATE body = VALUES(body)"
