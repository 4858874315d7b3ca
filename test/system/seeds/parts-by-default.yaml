# A file has positions, so name_by: auto names the objects after them.
input:
  file: {path: orders.jsonl}
output:
  object_store: {url: "${BUCKET}", format: json}
roll: {records: 3}
