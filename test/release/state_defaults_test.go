//go:build servers

package release

import (
	"encoding/json"
	"strings"
)

// defaultScenarios are routes that write something else if they are new. Once stored, they keep their defaults.
func defaultScenarios() []scenario {
	const nanoseconds = `{transform: {mapping: {id: id, note: note, price: price, created: {default: "2026-01-31T10:00:00.123456789Z"}}}}`
	const release = "ec8e20a"
	return []scenario{
		{
			name: "defaults-value-types", onlyRelease: release, input: "in.db",
			sqlBefore: map[string]string{"in.db": "CREATE TABLE source (id integer PRIMARY KEY, payload text, day date DEFAULT '2026-01-31')"},
			route:     fromTable("cursor_column: id", routeText("", `mongodb: {url: "$MONGODB", database: $DATABASE, collection: orders, format: raw, id_field: id}`)),
		},
		{
			name: "defaults-on-inexact", onlyRelease: release,
			route: routeText(nanoseconds, `clickhouse: {url: "http://127.0.77.1:17007", table: $DATABASE.orders}`), uses: "$CLICKHOUSE",
			begin: func(s *site) {
				const create = "CREATE TABLE $DATABASE.orders (id Int64, note String, price Float64, created DateTime64(6, 'UTC')) ENGINE = ReplacingMergeTree ORDER BY id"
				s.servers["CLICKHOUSE"].restore(s.t, toJSON(s.t, []string{s.expand(create)}), nil)
				s.runCommand(0, nil)
			},
			resume: func(s *site, results fixture) {
				s.runCommand(0, nil)
				results["orders"] = []byte(s.servers["CLICKHOUSE"].(syncTarget).rows(s.t, "orders"))
			},
		},
		{
			name: "defaults-on-inexact-mysql", onlyRelease: release, route: routeText(nanoseconds, `sqlx: {url: "$MYSQL", table: orders, columns: auto}`),
			begin: func(s *site) {
				s.servers["MYSQL"].restore(s.t, []byte(`[{"Name": "orders", "Create": "CREATE TABLE orders (id integer, note text, created datetime(6))"}]`), nil)
				s.runCommand(0, nil)
			},
		},
		{
			name: "defaults-name-by", onlyRelease: release,
			route: strings.Replace(routeText("", `object_store: {url: "$S3"}`), "roll: {records: 10, age: 24h}", "", 1),
			resume: func(s *site, results fixture) {
				s.runCommand(0, nil)
				var objects fixture
				must(s.t, json.Unmarshal(s.servers["S3"].dump(s.t), &objects))

				var lines []string
				for name, data := range objects {
					for line := range strings.Lines(string(data)) {
						lines = append(lines, maskResult(name)+" "+line)
					}
				}

				results["objects"] = []byte(sortedLines(lines))
			},
		},
	}
}
