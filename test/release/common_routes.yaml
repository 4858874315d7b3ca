# Routes that users have, and that the manual shows only as commands or in words. They are recorded with its routes.
routes:
  csv-to-sqlite:
    input: {file: {path: orders.csv, format: csv}}
    output: {sqlx: {url: "sqlite:///shop.db", table: orders, columns: auto}}
  csv-to-mysql:
    input: {file: {path: orders.csv, format: csv}}
    output: {sqlx: {url: "mysql://db/shop", table: orders, columns: auto}}
  json-to-csv:
    input: {file: {path: orders.jsonl, format: raw}}
    output: {file: {path: orders.csv, format: csv}}
  computed-to-postgres:
    input:
      file: {path: orders.jsonl, format: raw}
      middlewares: [{transform: {expression: "{id: id, amount: user_id * 0.1, value: amount / 3, created_at: d()}"}}]
    output: {sqlx: {url: "postgres://db/shop", table: orders, columns: auto}}
  postgres-to-mysql:
    input: {sqlx: {url: "postgres://db/shop", table: orders, cursor_column: id}}
    output: {sqlx: {url: "mysql://db/shop", table: orders, columns: auto}}
  postgres-to-mongodb:
    input: {sqlx: {url: "postgres://db/shop", table: orders, cursor_column: id}}
    output: {mongodb: {url: "mongodb://db", database: shop, collection: orders, format: raw, id_field: event_id}}
