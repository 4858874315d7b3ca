# Remember which messages were processed, in the transaction of their orders. A message
# whose id is known writes nothing, also if the table orders has no key of its own
# (processed-messages.sql).
input:
  kafka: { topic: "orders", url: "${KAFKA}" }

output:
  sqlx:
    url: "${DATABASE_URL}"
    insert_query: >
      WITH first_time AS (
        INSERT INTO processed_messages (message_id) VALUES (${payload:id})
        ON CONFLICT DO NOTHING
        RETURNING message_id
      )
      INSERT INTO orders (id, data) SELECT message_id, ${payload:data} FROM first_time
