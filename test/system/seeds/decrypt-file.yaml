# An encrypted file is resumed where the last run stopped, also after a rotation.
decrypt_file:
  exit_on_empty: true
  input:
    file:
      path: orders.jsonl.gz.enc
      format: raw
      encryption: { key: "${KEY}", key_id: "${KEY_ID}", decrypt_keys: { old: "${OLD_KEY}" } }
  output:
    file: { path: out.jsonl, format: raw }
