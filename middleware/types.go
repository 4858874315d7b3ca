// Package middleware contains the steps between a source and a sink, one per file.
package middleware

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/middleware/internal/edit"
	"github.com/mqbridge/mqb/middleware/state"
)

// Types returns all middlewares of this package.
func Types() []connectors.MiddlewareType { return TypesWithState(state.Open) }

// StateOpener opens the store that a middleware names, like state.Open.
type StateOpener func(ctx context.Context, url string, options state.Options) (state.Store, error)

// TypesWithState is Types for a program that opens the stores of aggregate and deduplication itself.
func TypesWithState(open StateOpener) []connectors.MiddlewareType {
	types := []connectors.MiddlewareType{aggregateType(open), avroType(), bufferType(), compressionType(), cookieJarType(), debeziumType(), deduplicationType(open), delayType(), dlqType(), encryptionType(), filterType(), idType(), limiterType(), lookupType(), metricsType(), otelType(), outboxType(), packType(), parallelType(), protobufType(), randomPanicType(), retryType(), schemaRegistryType(), timeoutType(), transformType(), unpackType(), weakJoinType()}

	return append(types, edit.Types()...)
}

// newStore returns the store of a stage, which opens when its first run begins.
func (open StateOpener) newStore(url, prefix string, site connectors.Site) *connectors.Shared[state.Store] {
	options := state.Options{Table: state.TableName(prefix, site.Spec.Name), Access: site.Spec.Access, Scope: site.Env.Scope}
	return &connectors.Shared[state.Store]{Open: func(ctx context.Context) (state.Store, error) { return open(ctx, url, options) }}
}
