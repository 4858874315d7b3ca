# Test the steps of a route with sample records. It needs no broker.
#
#   mqbctl test examples/tested-route.yaml
routes:
  large:
    input:
      kafka: {url: "localhost:9092", topic: orders}
      steps: [{filter: amount > 100}, {drop: email}]
    output:
      kafka: {url: "localhost:9092", topic: large-orders}
tests:
  - name: only large orders pass, without their address
    given: [{id: 1, amount: 5}, {id: 2, amount: 500, email: ann@example.com}]
    expect: [{id: 2, amount: 500}]
