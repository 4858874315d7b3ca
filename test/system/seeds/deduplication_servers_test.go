//go:build servers

package seeds

import (
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestDeduplicationInMongoDBSkipsOrdersThatAreSentAgain(t *testing.T) {
	server := harness.Mongo(t)
	r, send := newKafkaRoute(t, "deduplicate-in-mongodb.yaml", "deduplicate-in-mongodb", "MONGODB=mongodb://"+server.Addr)
	send(repeatedOrders...)
	r.crash()
	send(repeatedOrders...)
	r.run()
	send(repeatedOrders...)
	r.run()
	expect(t, "handled orders", r.lines("handled.jsonl"), distinctOrders)
}
