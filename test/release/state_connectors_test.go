//go:build servers

package release

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
)

// connectorScenarios have state that only one connector stores.
func connectorScenarios() []scenario {
	// At this rate, the first commit has an odd number of messages, and ends inside a page.
	withInput := func(input string) string {
		return strings.NewReplacer("file: {path: $DIR/in.jsonl}", input, "second: 200", "second: 60").Replace(routeText("", sqliteOutput))
	}

	return []scenario{
		{
			name: "cursor-http", route: withInput(`http_bulk: {url: "$API", read: {path: "/orders?after={cursor}", items: /data, cursor: {response: /next}}}`),
			sqlBefore: sqliteOrders, hook: "tx.committed", stores: []string{`"cursor":"[^}]*"taken":\d+,"sum":`},
		},
		{
			name: "fence-redis", route: routeText("", `redis_keys: {url: "$REDIS", key: "order:${message:id}"}`, "checkpoint_interval: 10ms"),
			hook: "after.position-committed", stores: []string{aPosition, "mqb:fence:"}, resume: resumeFence,
		},
		{
			name: "split-key-mysql", route: withInput(`mysql_cdc: {url: "$BINLOG", tables: orders, split_key_change: true}`),
			sqlBefore: sqliteOrders, stores: []string{`"halfway":true`}, begin: beginSplit, copies: 2,
		},
	}
}

// apiServer is a mock that has all records from the start, in pages.
type apiServer struct{ fixedURL }

func openAPI(t *testing.T, _ string, addresses *forwarder) server {
	const pageSize = 12
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		after, _ := strconv.Atoi(request.URL.Query().Get("after")) // the first request has none
		page := object{"next": nil}
		if after+pageSize < allRecords {
			page["next"] = strconv.Itoa(after + pageSize)
		}

		var records []object
		for id := after + 1; id <= min(after+pageSize, allRecords); id++ {
			records = append(records, object{"id": id, "note": fmt.Sprintf("note-%d.", id)})
		}

		page["data"] = records
		_ = json.NewEncoder(w).Encode(page) // the client may be killed
	}))
	t.Cleanup(mock.Close)

	return apiServer{forwardURL(t, addresses, 17012, mock.URL)}
}

func (apiServer) dump(*testing.T) []byte                          { return nil }
func (apiServer) restore(*testing.T, []byte, func([]byte) []byte) {}
func (apiServer) results(*testing.T) fixture                      { return nil }

// resumeFence checks that the new run replaces the token of the release, whose late writes would pass otherwise.
func resumeFence(s *site, results fixture) {
	redis := s.servers["REDIS"].(redisServer)
	read := func(command ...string) []string {
		values, err := redis.client.Do(s.t.Context(), redis.client.B().Arbitrary(command...).Build()).AsStrSlice()
		must(s.t, err)
		return values
	}

	fence := read("KEYS", "mqb:fence:*")[0]
	fields := read("HKEYS", fence)
	readFields := append([]string{"HMGET", fence}, fields...)
	before := read(readFields...)
	s.runCommand(0, nil)

	for i, value := range read(readFields...) {
		results["fence "+fields[i]] = fmt.Append(nil, "is replaced: ", value != before[i])
	}

	for _, key := range read("KEYS", "order:*") {
		results[key] = []byte(read("MGET", key)[0])
	}
}

// beginSplit is killed between the delete of an old key and the row with the new one.
func beginSplit(s *site) {
	source := s.servers["BINLOG"].(*binlogServer)
	source.insert(s.t, "orders", 1, allRecords)
	s.runCommand(0, nil)

	source.execute(s.t, "UPDATE orders SET id = id + 100")
	s.runCommand(-1, killAt("tx.committed"))
}
