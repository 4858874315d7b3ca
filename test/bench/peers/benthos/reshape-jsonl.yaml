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
    - mapping: from "./test/bench/peers/benthos/reshape.blobl"
    - archive:
        format: lines
output:
  file:
    path: "${OUT}"
    codec: lines
