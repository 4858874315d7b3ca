# All rows, then their changes. Copied rows are counted, so they sort before the changes.
input:
  postgres_cdc:
    url: "${SHOP}"
    consume: capture_all
    slot_name: parts
    publication: items
    create_publication: true
    publication_tables: [items]
output:
  object_store:
    url: "${BUCKET}"
    format: json
    name_by: source_position
    date_partition: true
    date_partition_style: hive
roll: {records: 3}
