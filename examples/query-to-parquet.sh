#!/bin/sh
# Write the result of a query to a Parquet file. Each run replaces the file when the new one is complete.
#
#   DATABASE_URL=postgres://user:password@host/db examples/query-to-parquet.sh
mqbctl copy "$DATABASE_URL" report.parquet --overwrite \
  --query 'SELECT u.id, sum(o.amount) AS total FROM users u JOIN orders o ON o.user_id = u.id GROUP BY u.id'
