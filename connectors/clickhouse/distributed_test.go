//go:build servers

package clickhouse_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/connectors"
)

// The server of the harness has neither clusters nor users, so this one only answers with definitions.
func TestTheTableBehindADistributedOneDecides(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ shardingKey, shardEngine, refusal string }{
		{", cityHash64(id)", "ReplicatedReplacingMergeTree('/t', '{replica}')", ""},
		{", rand()", "ReplacingMergeTree", "sharding key"},
		{", v", "ReplacingMergeTree", "sharding key"},
		{"", "ReplicatedMergeTree('/t', '{replica}')", "not ReplacingMergeTree"},
		{"", "", "its engine can't be read: Not enough privileges"},
	} {
		var waitsForShards atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			answer := ""
			switch query := r.URL.Query().Get("query"); {
			case strings.Contains(query, "`shard`") && c.shardEngine == "":
				w.Header().Set("X-ClickHouse-Exception-Code", "497")
				w.WriteHeader(http.StatusForbidden)
				answer = "Not enough privileges"
			case strings.HasPrefix(query, "DESCRIBE"):
				answer = `{"name":"id","type":"UInt64"}` + "\n" + `{"name":"v","type":"UInt64"}`
			case strings.HasPrefix(query, "SHOW CREATE TABLE `d`.`shard`"):
				answer = "CREATE TABLE d.shard (`id` UInt64) ENGINE = " + c.shardEngine + " ORDER BY id"
			case strings.HasPrefix(query, "SHOW CREATE"):
				answer = "CREATE TABLE d.t (`id` UInt64) ENGINE = Distributed('c', 'd', 'shard'" + c.shardingKey + ")"
			default:
				waitsForShards.Store(r.URL.Query().Get("insert_distributed_sync") == "1")
			}

			_, _ = io.WriteString(w, answer)
		}))
		t.Cleanup(server.Close)

		sink := newStrictSink(t, fromQueue, server.URL, "t", "")
		err := sink.Check(t.Context())
		switch {
		case c.refusal == "":
			if err := openWriter(t, sink).Write(t.Context(), batchOf(`{"id":1}`), 0, 1); err != nil || !waitsForShards.Load() {
				t.Errorf("%v: %v; the insert waits for the shards: %t", c, err, waitsForShards.Load())
			}
		case connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), c.refusal):
			t.Errorf("%v: %v", c, err)
		}

		if err := openWriter(t, newSink(t, server.URL, "t", "")).Write(t.Context(), batchOf(`{"id":1}`), 0, 1); err != nil {
			t.Errorf("%v, without required_delivery: %v", c, err)
		}
	}
}
