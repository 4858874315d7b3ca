package middleware

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

func parallelType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "parallel",
			NewConfig: func() any { return new(ParallelConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, ReplaySame: true, Workers: config.(*ParallelConfig).MaxInFlight}
			},
			Input: true, Output: true,
		},
	}
}

// ParallelConfig configures parallel.
type ParallelConfig struct {
	MaxInFlight int `yaml:"max_in_flight" default:"0" min:"0" max:"256" doc:"Number of batches to process at once, per partition. 0 means the route's concurrency."`
}

// Summary implements route.Summarizer.
func (*ParallelConfig) Summary() string {
	return "Runs the steps of the route for several batches at the same time, for example while a `lookup` waits for answers. Messages keep their order. The route's `concurrency` does the same, and the larger number applies. Routes with a `deduplication`, an `aggregate`, a `delay` or a `limiter` work on one batch at a time."
}
