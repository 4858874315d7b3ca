// Package builtin is the registry of all connectors and middlewares of the mqb programs.
// Other programs add their own types with Registry().With.
//
// The reference pages are generated from the Go types that the decoder uses, so they always match the code.
package builtin

import (
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/amqp"
	"github.com/mqbridge/mqb/connectors/aws"
	"github.com/mqbridge/mqb/connectors/clickhouse"
	"github.com/mqbridge/mqb/connectors/dbsync"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/grpc"
	"github.com/mqbridge/mqb/connectors/http"
	"github.com/mqbridge/mqb/connectors/httpbulk"
	"github.com/mqbridge/mqb/connectors/ibmmq"
	"github.com/mqbridge/mqb/connectors/kafka"
	"github.com/mqbridge/mqb/connectors/memory"
	"github.com/mqbridge/mqb/connectors/mongodb"
	"github.com/mqbridge/mqb/connectors/mqtt"
	"github.com/mqbridge/mqb/connectors/mysqlcdc"
	"github.com/mqbridge/mqb/connectors/nats"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/objectstore"
	"github.com/mqbridge/mqb/connectors/postgrescdc"
	"github.com/mqbridge/mqb/connectors/reader"
	"github.com/mqbridge/mqb/connectors/redisstreams"
	"github.com/mqbridge/mqb/connectors/response"
	"github.com/mqbridge/mqb/connectors/sequence"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/connectors/websocket"
	"github.com/mqbridge/mqb/connectors/zeromq"
	"github.com/mqbridge/mqb/middleware"
)

// Registry returns the registry. It is built once and never changes.
func Registry() *connectors.Registry { return registry() }

var registry = sync.OnceValue(func() *connectors.Registry {
	return connectors.NewRegistry(
		asBuiltIn(append([]connectors.Type{
			amqp.Type(),
			aws.Type(),
			clickhouse.Type(),
			dbsync.Type(),
			file.Type(),
			grpc.Type(),
			http.Type(),
			httpbulk.Type(),
			ibmmq.Type(),
			kafka.Type(),
			memory.Type(),
			memory.StreamType(),
			mongodb.Type(),
			mqtt.Type(),
			mysqlcdc.Type(),
			nats.Type(),
			null.Type(),
			objectstore.Type(),
			postgrescdc.Type(),
			reader.Type(),
			redisstreams.KeysType(),
			redisstreams.Type(),
			response.Type(),
			sequence.Type(),
			sqlx.Type(),
			sqlx.SharedOutboxType(),
			static.Type(),
			websocket.Type(),
			zeromq.Type(),
		}, httpbulk.ShortTypes()...)),
		middleware.Types(),
	).WithStores(stores()...)
})

// asBuiltIn adds what holds only in this registry: pages link to the manual, and stray templates are refused.
func asBuiltIn(types []connectors.Type) []connectors.Type {
	for i := range types {
		t := &types[i]
		t.TagsTemplates, t.TestedAgainst = true, t.Manual.TestedAgainst
		if t.Manual.Guide != "" {
			t.ManualPage = "../../guides/" + t.Manual.Guide
		}
	}

	return types
}
