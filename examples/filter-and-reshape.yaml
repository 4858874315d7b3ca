# Keep German orders above 100, rename their fields, and give them types.
#
#   mqbctl run examples/filter-and-reshape.yaml
routes:
  reshape:
    input:
      file: {path: orders.csv, format: csv}
      steps:
        - filter: country == "DE" && amount > 100
        - transform:
            mapping:
              orderId: "${payload:id}"
              total: "${payload:amount}"
              country: "${payload:country}"
            schema:
              type: object
              properties:
                orderId: {type: integer}
                total: {type: number}
    output:
      file: {path: german-orders.jsonl, format: raw}
