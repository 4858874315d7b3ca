# MQTT has no ids, and delivers messages again after a crash. The key of the table drops the repeats.
input:
  mqtt: { url: "${MQTT}", topic: orders/sql, client_id: orders-sql }
output:
  sqlx:
    url: "${DATABASE_URL}"
    insert_query: INSERT INTO orders (id, body) VALUES (${payload:id}, ${payload:body}) ON CONFLICT (id) DO NOTHING
required_delivery: effectively-once
exit_on_empty: true
