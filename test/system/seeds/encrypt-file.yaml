# One file is appended to, exactly once, whichever key is current.
encrypt_file:
  exit_on_empty: true
  input:
    file: { path: orders.jsonl, format: raw }
  output:
    file:
      path: orders.jsonl.gz.enc
      format: raw
      encryption: { key: "${KEY}", key_id: "${KEY_ID}" }
