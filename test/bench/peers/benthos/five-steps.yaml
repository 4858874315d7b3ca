# One mutation does all five steps, so a record is decoded and encoded once. Bloblang calculates with
# binary floats, so it rounds the product to cents.
http:
  enabled: false
logger:
  level: WARN
input:
  batched:
    child:
      file:
        paths: ["${IN}"]
        scanner:
          lines: {}
    policy:
      count: 4000
      period: 20ms
pipeline:
  threads: 4
  processors:
    - mutation: |
        if this.price >= 5 && this.country != "CA" {
          root.email = this.email.hash("sha256").encode("hex")
          root.total = (this.price * this.qty * 100).round() / 100
          root.last_name = this.last_name.uppercase()
          root.created_at = this.created_at.ts_format("02.01.2006 15:04", "UTC")
          root.phone = deleted()
        } else {
          root = deleted()
        }
    - archive:
        format: lines
output:
  file:
    path: "${OUT}"
    codec: lines
