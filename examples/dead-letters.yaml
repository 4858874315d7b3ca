# Load what fits and keep the rest: a row that the database refuses goes to rejected.jsonl
# with the reason, and the others are written.
#
#   CREATE TABLE readings (sensor text, celsius numeric);
#   DATABASE_URL=postgres://… mqbctl run examples/dead-letters.yaml
routes:
  readings:
    input:
      file: {path: readings.csv, format: csv}
    output:
      sqlx: {url: "${DATABASE_URL}", table: readings, columns: auto}
      steps:
        - dlq:
            endpoint:
              file: {path: rejected.jsonl, format: json}
