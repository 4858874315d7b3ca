# Apply a change only if it is newer than the row. deduplication tells the changes of a transaction apart.
input:
  middlewares:
    - deduplication: { store: "sqlite://seen.db", ttl_seconds: 3600 }
  postgres_cdc: { url: "${SHOP}", publication: orders, slot_name: newer, consume: capture_all }

output:
  fanout:
    - sqlx:
        url: "${COPY}"
        insert_query: >
          INSERT INTO orders (id, body, version)
          VALUES (${payload:id}, ${payload:body}, ${metadata:mqb.version})
          ON CONFLICT (id) DO UPDATE SET body = excluded.body, version = excluded.version
          WHERE excluded.version > orders.version
    # A whole transaction has one postgres.lsn, and a copied row has none. Their changes pass too.
    - sqlx:
        url: "${COPY}"
        insert_query: >
          INSERT INTO orders_by_lsn (id, body, lsn)
          VALUES (${payload:id}, ${payload:body}, ${metadata:postgres.lsn})
          ON CONFLICT (id) DO UPDATE SET body = excluded.body, lsn = excluded.lsn
          WHERE excluded.lsn > orders_by_lsn.lsn
