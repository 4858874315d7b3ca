# Like queue-insert-once.yaml, with the _id of a collection.
input:
  mqtt: { url: "${MQTT}", topic: orders/documents, client_id: orders-documents }
output:
  mongodb: { url: "${MONGODB}", database: "${DATABASE}", collection: orders, format: json, id_field: id }
required_delivery: effectively-once
exit_on_empty: true
