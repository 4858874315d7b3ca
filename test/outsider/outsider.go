// Package outsider tests that a connector of another module gets TLS, masked secrets and the node's
// limits without internal packages. The connector is examples/lines.
package outsider

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/examples/lines"
	"github.com/mqbridge/mqb/route"
)

// Config has the keys of the output.
type Config = lines.Config

// Type is the endpoint type "lines" as an output, for a server that need not store its lines durably.
func Type() connectors.Type {
	output := lines.Type()
	capabilities := output.Sink(new(Config))
	capabilities.Durable = false

	output.Source, output.NewSource = nil, nil
	output.Sink = func(any) route.SinkCapabilities { return capabilities }
	return output
}
