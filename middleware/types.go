// Package middleware contains the steps between a source and a sink, one per file.
//
// # State and crashes
//
// aggregate keeps a journal of its results, which middleware/internal/aggregate describes.
//
// deduplication stores with each key the record that took it, and for each partition how far it is durable. A
// message waits while an unwritten record of another partition holds its key. If that partition makes no
// progress and doesn't exist in this cluster, its unconfirmed keys are freed.
//
// weak_join stores no messages. It keeps the position before the first one that it holds, and the source
// repeats them after a crash.
package middleware

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/middleware/internal/edit"
	"github.com/mqbridge/mqb/middleware/state"
)

// Types returns all middlewares of this package.
func Types() []connectors.MiddlewareType { return TypesWithState(state.Open) }

// StateOpener opens the store that a middleware names, like state.Open.
type StateOpener func(ctx context.Context, url string, options state.Options) (state.Store, error)

// TypesWithState is Types for a program that opens the stores of aggregate and deduplication itself.
func TypesWithState(open StateOpener) []connectors.MiddlewareType {
	types := listTypes(open)
	for i, isolated := range listTypes(openInMemory) {
		types[i].NewPreview = isolated.New
		types[i].TagsTemplates = true
	}

	return types
}

// openInMemory replaces a store by an empty one in the memory of the scope.
func openInMemory(ctx context.Context, url string, options state.Options) (state.Store, error) {
	return state.Open(ctx, fmt.Sprintf("memory://%x", sha256.Sum256([]byte(url))), options)
}

func listTypes(open StateOpener) []connectors.MiddlewareType {
	types := []connectors.MiddlewareType{aggregateType(open), avroType(), bufferType(), compressionType(), cookieJarType(), debeziumType(), deduplicationType(open), delayType(), dlqType(), encryptionType(), filterType(), idType(), limiterType(), lookupType(), metricsType(), otelType(), outboxType(), packType(), parallelType(), protobufType(), randomPanicType(), retryType(), schemaRegistryType(), timeoutType(), transformType(), unpackType(), weakJoinType()}

	return lists.Map(append(types, edit.Types()...), renewing)
}

// newStore returns the store of a stage, which opens when its first run begins.
func (open StateOpener) newStore(url, prefix string, site connectors.Site) *connectors.Shared[state.Store] {
	options := storeOptions(prefix, site)
	return &connectors.Shared[state.Store]{Open: func(ctx context.Context) (state.Store, error) { return open(ctx, url, options) }}
}

// The tables of a route begin with these prefixes, unless the URL of the store names one.
const aggregatePrefix, deduplicationPrefix = "mqb_aggregate_", "mqb_dedup_"

func storeOptions(prefix string, site connectors.Site) state.Options {
	return state.Options{Table: state.TableName(prefix, site.Spec.Name), Access: site.Spec.Access, Scope: site.Env.Scope}
}
