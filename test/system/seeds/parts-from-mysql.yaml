# All rows, then their changes, as compressed parts.
input:
  mysql_cdc: {url: "${MYSQL}", tables: items, consume: capture_all}
output:
  object_store: {url: "${BUCKET}", format: json, compression: gzip, name_by: source_position}
roll: {records: 3}
