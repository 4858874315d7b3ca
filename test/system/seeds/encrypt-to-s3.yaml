# Parts are compressed and then encrypted. The key can change at any time.
encrypt_to_s3:
  exit_on_empty: true
  roll: { records: 2 }
  input:
    file: { path: orders.jsonl, format: raw }
  output:
    object_store:
      url: "${BUCKET}"
      format: raw
      name_by: source_position
      compression: zstd
      encryption: { key: "${KEY}", key_id: "${KEY_ID}", decrypt_keys: { old: "${OLD_KEY}" } }
