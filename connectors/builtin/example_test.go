package builtin_test

import (
	"fmt"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// Decode reads a file of routes, and Infer says what each of them guarantees.
func ExampleRegistry() {
	decoded, err := route.Decode("orders.yaml", []byte(`
routes:
  orders:
    input:
      kafka: {url: "broker:9092", topic: orders}
    output:
      sqlx: {url: "postgres://app@db/shop", table: orders, columns: auto}
`), builtin.Registry(), route.Options{})
	if err != nil {
		fmt.Println(err) // all errors, each with its line
		return
	}

	for _, spec := range decoded.Routes {
		inference := route.Infer(spec, builtin.Registry())
		fmt.Println(spec.Name, "is", inference.Guarantee)
	}

	// Output: orders is exactly-once
}

// An error names the place and suggests a fix.
func ExampleRegistry_typo() {
	_, err := route.Decode("typo.yaml", []byte("routes:\n  r:\n    input: {kafak: {topic: orders}}\n"), builtin.Registry(), route.Options{})
	fmt.Println(err)
	// Output: typo.yaml:3:13: route r: input.kafak: unknown endpoint (did you mean "kafka"?)
}
