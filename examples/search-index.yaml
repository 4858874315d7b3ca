# Keep an index of Meilisearch equal to a table.
#
#   CREATE PUBLICATION books FOR TABLE books;
#   DATABASE_URL=postgres://user:password@host/db SEARCH=http://search:7700 mqbctl run --follow examples/search-index.yaml
routes:
  books:
    input:
      postgres_cdc: {url: "${DATABASE_URL}", publication: books, slot_name: books, consume: capture_all}
    output:
      meilisearch: {url: "${SEARCH}", index: books, operation: "${metadata:postgres.operation}", on_truncate: delete}
