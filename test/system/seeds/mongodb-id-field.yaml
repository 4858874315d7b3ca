# The order number becomes the _id of the document, with its type. MongoDB then refuses a
# second document for the same order, and the route counts it as written.
orders_to_mongo:
  input:  { kafka:   { topic: "orders", url: "${KAFKA}" } }
  output:
    mongodb:
      url: "${MONGODB}"
      database: "shop"
      collection: "orders"
      format: json
      id_field: "order_id"
