# Insert each order unless it exists, and send new ones another way than known ones.
publishers:
  enrich_new_order: { file: { path: "new.jsonl", format: raw } }
  handle_duplicate: { file: { path: "known.jsonl", format: raw } }

routes:
  orders_upsert_branch:
    input: { kafka: { topic: "orders", url: "${KAFKA}" } }
    output:
      request:
        to:
          mongodb:
            url: "${MONGODB}"
            database: "shop"
            collection: "orders"
            format: json
            id_field: "order_id"
            report_outcome: true
        forward_to:
          switch:
            metadata_key: "mongodb.outcome"
            cases:
              inserted: { ref: "enrich_new_order" }
              existed:  { ref: "handle_duplicate" }
            default:   { file: { path: "orders-unrouted.jsonl" } }
