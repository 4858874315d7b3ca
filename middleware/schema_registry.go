package middleware

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/typed/registry"
	"github.com/mqbridge/mqb/route"
)

const schemaRegistryName = "schema_registry"

func schemaRegistryType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:         schemaRegistryName,
			NewConfig:    func() any { return new(registry.Config) },
			Capabilities: func(config any) route.MiddlewareCapabilities { return config.(*registry.Config).Capabilities() },
			Input:        true, Output: true, Yields: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c := config.(*registry.Config)
			client, err := registry.NewClient(c, site)
			if err != nil {
				return nil, err
			}

			return schemaRegistryStage{Client: client, config: c, stop: site.OnError == route.OnErrorStop}, nil
		},
	}
}

type schemaRegistryStage struct {
	*registry.Client
	config *registry.Config
	stop   bool
}

// Open implements connectors.Stage.
func (s schemaRegistryStage) Open(_ context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	log := cmp.Or(claim.Log, slog.Default())
	s.config.TLS.WarnInsecure(log, schemaRegistryName)
	if s.config.IsInput() {
		decoder := s.NewDecoder(log)
		return &codecStep{name: schemaRegistryName, converter: decoder, stop: s.stop, skipsTombstones: decoder.SkipsTombstones()}, nil
	}

	encoder, err := s.NewEncoder(claim.Identity())
	if err != nil {
		return nil, err
	}

	return &codecStep{name: schemaRegistryName, converter: encoder, stop: s.stop}, nil
}
