# Follow JSON logs and collect errors in a table.
#
#   CREATE TABLE errors (time timestamptz, service text, message text);
#   DATABASE_URL=postgres://… mqbctl run --follow examples/errors-from-logs.yaml
routes:
  errors:
    input:
      file: {path: "logs/*.log", format: raw}
      steps:
        - filter: level in ["error", "fatal"]
    output:
      sqlx: {url: "${DATABASE_URL}", table: errors, columns: auto}
