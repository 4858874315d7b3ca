# Keep a copy of a table up to date (postgres-changes.sql). An old change that arrives
# again doesn't replace a newer one. All changes of a transaction have the same lsn, and
# pass in their order.
input:
  postgres_cdc:
    url: "${SHOP}"
    publication: orders
    create_publication: true
    publication_tables: [orders]

output:
  sqlx:
    url: "${COPY}"
    insert_query: >
      INSERT INTO orders (id, body, lsn)
      VALUES (${payload:id}, ${payload:body}, ${metadata:postgres.lsn})
      ON CONFLICT (id) DO UPDATE SET body = excluded.body, lsn = excluded.lsn
      WHERE excluded.lsn > orders.lsn
