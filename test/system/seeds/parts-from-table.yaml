# The cursor is the position. name_by is auto, so the objects are named after the ids of
# their rows, in a folder for each day.
input:
  sqlx: {url: "${SHOP}", table: items, cursor_column: id}
output:
  object_store: {url: "${BUCKET}", format: json}
roll: {records: 3}
required_delivery: exactly-once
