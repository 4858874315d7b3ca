# Each object names its key, so objects from before and after a rotation are read together.
decrypt_from_s3:
  exit_on_empty: true
  input:
    object_store:
      url: "${BUCKET}"
      format: raw
      compression: zstd
      encryption: { key: "${KEY}", key_id: "${KEY_ID}", decrypt_keys: { old: "${OLD_KEY}" } }
  output:
    file: { path: "out/${partition}", format: raw }
