// Package middleware contains the steps between a source and a sink, one per file.
package middleware

import "github.com/mqbridge/mqb/connectors"

// Types returns all middlewares of this package.
func Types() []connectors.MiddlewareType {
	return []connectors.MiddlewareType{aggregateType(), bufferType(), compressionType(), cookieJarType(), deduplicationType(), delayType(), dlqType(), encryptionType(), filterType(), idType(), limiterType(), lookupType(), metricsType(), otelType(), packType(), parallelType(), randomPanicType(), retryType(), timeoutType(), transformType(), unpackType(), weakJoinType()}
}
