# Sends each order to service.py. An answer of 200 replaces the message, 204 drops it, and 409 or 422
# sends it to the dlq. With an http input, forward_to: {response: {}} returns the answer to the caller.
#
#   PORT=8080 python3 service.py &
#   SERVICE=http://127.0.0.1:8080 mqbctl run charges.yaml
input:
  file: {path: orders.jsonl, format: raw}
output:
  request:
    to:
      http: {url: "${SERVICE}/charges", batch_concurrency: 1}
      steps: [{dlq: {endpoint: {file: {path: refused.jsonl, format: raw}}}}]
    forward_to:
      switch:
        metadata_key: http_status_code
        cases:
          "200": {file: {path: receipts.jsonl, format: raw}}
        default: {}
