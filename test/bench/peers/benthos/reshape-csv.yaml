http:
  enabled: false
logger:
  level: WARN
input:
  csv:
    paths: ["${IN}"]
    batch_count: 4000
pipeline:
  threads: 4
  processors:
    - mapping: from "./test/bench/peers/benthos/reshape.blobl"
    - archive:
        format: lines
output:
  file:
    path: "${OUT}"
    codec: lines
