# All documents, then their changes. The parts are flat under the prefix.
input:
  mongodb: {url: "${MONGODB}", database: "${DATABASE}", collection: items, consume: capture_all}
output:
  object_store: {url: "${BUCKET}", format: json, name_by: source_position}
roll: {records: 3}
