package connectors_test

import (
	"bytes"
	"context"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// UpperConfig has the keys of the middleware upper.
type UpperConfig struct {
	Prefix string `yaml:"prefix" doc:"Text before each payload."`
}

type upper struct{ prefix string }

// Process changes each payload of a batch.
func (u upper) Process(ctx context.Context, batch *message.Batch) error {
	for i := range batch.Len() {
		batch.SetPayload(i, append([]byte(u.prefix), bytes.ToUpper(batch.Payload(i))...))
	}

	return ctx.Err()
}

func (upper) Close() error { return nil }

// A program with its own middleware. cluster.Config and connectors.Env take the registry, and so
// does every function that decodes routes.
func ExampleNewRegistry() {
	upperType := connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name: "upper", Input: true, Output: true,
			NewConfig: func() any { return new(UpperConfig) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, ReplaySame: true}
			},
		},
		New: func(config any, _ connectors.Site) (connectors.Stage, error) {
			prefix := config.(*UpperConfig).Prefix
			return connectors.StageFunc(func() connectors.Middleware { return upper{prefix} }), nil
		},
	}
	registry := connectors.NewRegistry([]connectors.Type{file.Type()}, append(middleware.Types(), upperType))

	decoded, err := route.Decode("routes.yaml", []byte(`
routes:
  shout:
    input:
      steps: [{upper: {prefix: "> "}}]
      file: {path: in.txt, format: raw}
    output:
      file: {path: out.txt, format: raw}
`), registry, route.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}

	spec := decoded.Routes[0]
	fmt.Println(spec.Name, route.Infer(spec, registry).Steps)

	batch := message.NewBatch()
	batch.Append([]byte("hello"), 0, 1)
	stage := upper{spec.Input.Middlewares[0].Config.(*UpperConfig).Prefix}
	fmt.Println(stage.Process(context.Background(), batch), string(batch.Payload(0)))
	// Output:
	// shout [file upper file]
	// <nil> > HELLO
}
