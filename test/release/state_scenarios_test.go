//go:build servers

package release

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/test/harness"
)

// scenario is a route or a copy that a release was killed in. A fixture contains its route.
type scenario struct {
	name string
	// route is for mqbctl run or a node, copy has the arguments of mqbctl copy. See site.expand.
	route string
	copy  []string
	// input is in.jsonl if it is "", or in.csv or in.db.
	input string
	// hook is where the release is killed; with "" it runs to the end of the first records.
	hook string
	// stores has patterns that the state must match after the kill.
	stores []string
	// sqlBefore and sqlAfter have statements for SQLite files, before and after the first run.
	sqlBefore, sqlAfter map[string]string
	// copies is how many outputs get each record, if more than one.
	copies int
	// hasNoRecords is set if the routes only wait for input.
	hasNoRecords bool

	onNode, viaBackup bool
	coordinator       string

	// begin and resume replace the first and the second run, if they are set. resume may add results.
	begin  func(*site)
	resume func(s *site, results fixture)
	// uses names the servers that they need, such as $POSTGRES.
	uses string
	// onlyRelease is set if other releases don't record the scenario.
	onlyRelease string
}

// serverNames returns the servers of the scenario, each once.
func (s scenario) serverNames() (names []string) {
	for _, word := range regexp.MustCompile(`\$[A-Z0-9]+`).FindAllString(fmt.Sprintln(s.route, s.coordinator, s.copy, s.uses), -1) {
		if name := word[1:]; name != "DIR" && name != "DATABASE" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	return names
}

// distinctKeys is how many records pass deduplication.
const distinctKeys = 40

// Patterns for scenario.stores.
const (
	aPosition = `"position":\{"token"`
	aPromise  = `"intents":\[`
)

const (
	secondPromise = "part.intent-committed@2"
	insertOrder   = `table: orders, insert_query: "INSERT INTO orders (id, message_id, note) VALUES (${payload:id}, ${message:id}, ${payload:note})"`
	sqliteOutput  = `sqlx: {url: "sqlite://$DIR/out.db", ` + insertOrder + `}`
	fileOutput    = "file: {path: $DIR/out.jsonl, format: json}"
	// aCentury keeps the keys in the fixtures from expiring.
	aCentury = "ttl_seconds: 3155760000"
)

var sqliteOrders = map[string]string{"out.db": createOrders}

// routeText returns a route from in.jsonl. Its middlewares run from last to first. The limiter
// spreads the records over several commits.
func routeText(middlewares, output string, keys ...string) string {
	return fmt.Sprintf(`routes:
  orders:
    input:
      file: {path: $DIR/in.jsonl}
      middlewares: [{limiter: {messages_per_second: 200}}, %s]
    output: {%s}
    batch_size: 5
    roll: {records: 10, age: 24h}
    exit_on_empty: true
    %s
`, middlewares, output, strings.Join(keys, "\n    "))
}

func partsOutput(name string) string {
	return "file: {path: $DIR/" + name + ", name_by: source_position, format: json}"
}

// promisedPart returns a scenario that is killed after it has created one part and promised the next.
func promisedPart(name, middlewares, output string, keys ...string) scenario {
	return scenario{name: name, route: routeText(middlewares, output, keys...), hook: secondPromise, stores: []string{aPosition, aPromise}}
}

// uncommittedEnd returns a scenario that is killed when its file is longer than its last commit.
func uncommittedEnd(name, middlewares, output string) scenario {
	return scenario{
		name: name, route: routeText(middlewares, output, "checkpoint_interval: 10ms"),
		hook: "commit.before-write@3", stores: []string{aPosition, `"sink_state"`},
	}
}

func scenarios() []scenario {
	return slices.Concat(fileScenarios(), coordinatorScenarios(), storeScenarios(), middlewareScenarios(), legScenarios(), letterScenarios(), copyScenarios(),
		folderScenarios(), outboxScenarios(), replayScenarios(), onceScenarios(), logScenarios(), defaultScenarios(),
		ruleScenarios(), moveScenarios(), asideScenarios(), successorScenarios(), sleepScenarios(), indexScenarios(), scheduleScenarios(),
		pageScenarios(), kafkaScenarios(), connectorScenarios())
}

func fileScenarios() (list []scenario) {
	formats := []string{"normal", "json", "raw", "csv"}
	extensions := []string{"", ".gz", ".zst", ".lz4"}
	for i, compression := range []string{"none", "gzip", "zstd", "lz4"} {
		for _, format := range formats {
			output := fmt.Sprintf("file: {path: $DIR/out, name_by: source_position, format: %s, compression: %s}", format, compression)
			list = append(list, promisedPart("part-"+format+"-"+compression, "", output))
		}

		format := formats[i]
		object := fmt.Sprintf(`object_store: {url: "$S3", name_by: source_position, format: %s, compression: %s}`, format, compression)
		appended := fmt.Sprintf("file: {path: $DIR/out.jsonl%s, format: %s}", extensions[i], format)
		list = append(list, promisedPart("object-"+format+"-"+compression, "", object), uncommittedEnd("append-"+format+"-"+compression, "", appended))
	}

	return list
}

func coordinatorScenarios() []scenario {
	const mapping = `{transform: {mapping: {id: id, note: note, city: to.city, version: 2, source: {default: shop}, label: "${payload:kind}-${payload:id}"}}}`
	onRaft := promisedPart("node-raft", mapping, partsOutput("out"))
	backup := promisedPart("node-backup", "", "file: {path: $DIR/out, name_by: source_position, format: csv}")
	onEtcd := promisedPart("node-etcd", "", "file: {path: $DIR/out, name_by: source_position}")
	onRaft.onNode, backup.onNode, onEtcd.onNode = true, true, true
	backup.viaBackup, onEtcd.coordinator = true, "$ETCD"

	// No record names an inode, so the node is the first to open this raft directory.
	unedited := scenario{
		name: "node-raft-table", onNode: true, input: "in.db", sqlBefore: sqliteOrders, hook: "tx.committed@2", stores: []string{aPosition},
		route: fromTable(`cursor_column: id, select_query: "SELECT id, payload ->> 'note' AS note FROM source"`, routeText("", sqliteOutput)),
	}

	return []scenario{onRaft, backup, onEtcd, unedited}
}

func fromTable(keys, route string) string {
	return strings.Replace(route, "file: {path: $DIR/in.jsonl}", `sqlx: {url: "sqlite://$DIR/in.db", table: source, `+keys+`}`, 1)
}

func storeScenarios() (list []scenario) {
	for _, store := range [][2]string{
		{"file", "file://$DIR/store"}, {"sqlite", "sqlite://$DIR/store.db"}, {"postgres", "$POSTGRES"}, {"mysql", "$MYSQL"}, {"mongodb", "$MONGODB"}, {"s3", "$S3"},
	} {
		list = append(list, promisedPart("store-"+store[0], "", partsOutput("out"), `checkpoint_store: "`+store[1]+`"`))
	}

	for _, output := range [][2]string{
		{"sqlite", sqliteOutput},
		{"postgres", `sqlx: {url: "$POSTGRES", ` + insertOrder + `}`},
		{"mysql", `sqlx: {url: "$MYSQL", ` + insertOrder + `}`},
		{"mongodb", `mongodb: {url: "$MONGODB", database: $DATABASE, collection: orders, format: json}`},
		{"kafka", `kafka: {url: "$KAFKA", topic: orders, transactions: true}`},
	} {
		name, endpoint := output[0], output[1]
		committed := scenario{name: "transaction-" + name, route: routeText("", endpoint), hook: "tx.committed", stores: []string{aPosition}}
		if name == "sqlite" {
			committed.sqlBefore = sqliteOrders
		}

		list = append(list, committed)
		if name == "kafka" || name == "mongodb" { // they have no inbox
			continue
		}

		// The queue delivers the messages of the last transaction again, without waiting for its locks.
		redelivered := committed
		redelivered.name, redelivered.input, redelivered.stores = "inbox-"+name, "in.db", []string{"__mqb_inbox"}
		redelivered.route = fromTable("delete_after_read: true", routeText("", endpoint))
		redelivered.sqlAfter = map[string]string{"in.db": "UPDATE source SET locked_until = NULL"}
		list = append(list, redelivered)
	}

	return list
}

func middlewareScenarios() (list []scenario) {
	deduplication := func(store string) string {
		return `{deduplication: {store: "` + store + `", key: "${payload:key}", ` + aCentury + `}}`
	}

	// A record that is read again may show a newer state, so only later records show theirs.
	aggregate := func(store string) string {
		return fmt.Sprintf(`{transform: {expression: "{id: id, note: note, totals: id > %d ? totals : null}"}}, `, firstRecords) +
			`{aggregate: {store: "` + store + `", key: "${payload:kind}", into: totals, fields: {n: count, sum: sum(price), top: max(price), spread: stddev(price)}}}`
	}

	for _, store := range [][2]string{
		{"sqlite", "sqlite://$DIR/state.db"}, {"sled", "sled://$DIR/state"}, {"postgres", "$POSTGRES"}, {"mysql", "$MYSQL"}, {"mongodb", "$MONGODB"},
	} {
		list = append(list, uncommittedEnd("aggregate-"+store[0], aggregate(store[1]), fileOutput),
			uncommittedEnd("deduplication-"+store[0], deduplication(store[1]), fileOutput))
	}

	const local = "sqlite://$DIR/state.db"
	counting := fileOutput + ", middlewares: [" + aggregate(local) + "]"
	return append(list,
		uncommittedEnd("aggregate-on-output", "", counting),
		scenario{
			name: "aggregate-on-leg", route: routeText("", "fanout: [{"+counting+"}, {"+sqliteOutput+"}]"), sqlBefore: sqliteOrders,
			hook: "tx.committed@2", stores: []string{aPosition, "mqb_aggregate_"}, copies: 2,
		},
		scenario{
			name: "aggregate-before-switch", sqlBefore: sqliteOrders, hook: "tx.committed@2", stores: []string{aPosition, "mqb_aggregate_"},
			route: routeText(aggregate(local), `switch: {when: [{if: 'id % 2 == 1', to: {`+sqliteOutput+`}}], default: {`+fileOutput+`}}`),
		},
		uncommittedEnd("deduplication-redis", deduplication("$REDIS"), fileOutput),
		scenario{
			name: "deduplication-output", route: routeText(deduplication("output"), sqliteOutput), sqlBefore: sqliteOrders,
			hook: "tx.committed", stores: []string{aPosition, "__mqb_inbox"},
		},
		scenario{
			name: "aggregate-transaction", sqlBefore: sqliteOrders, hook: "tx.before-fence@2", stores: []string{aPosition, "mqb_aggregate_"},
			route: routeText(fmt.Sprintf(`{transform: {expression: "{id: id, note: note + string(id > %d ? totals.sum : 0)}"}}, `, firstRecords)+
				`{aggregate: {store: "`+local+`", key: all, into: totals, expression: "{sum: (state.sum ?? 0) + id}"}}`, sqliteOutput),
		},
		scenario{
			name: "finished-run", stores: []string{aPosition},
			route: routeText(aggregate(local)+", "+deduplication(local), fileOutput),
		},
	)
}

// In these scenarios one leg is ahead, because the appended file commits only at the end.
func legScenarios() (list []scenario) {
	const rarely = "checkpoint_interval: 1h"
	for _, naming := range []string{"named", "unnamed"} {
		leg := func(name, endpoint string) string {
			if naming == "named" {
				endpoint = "name: " + name + ", " + endpoint
			}

			return "{" + endpoint + "}"
		}

		file, parts, table := leg("file", fileOutput), leg("parts", partsOutput("out")), leg("table", sqliteOutput)
		list = append(list,
			scenario{
				name: "fanout-" + naming, route: routeText("", "fanout: ["+file+", "+parts+", "+table+"]", rarely), sqlBefore: sqliteOrders,
				hook: secondPromise, stores: []string{aPosition, aPromise, `"legs":\[`}, copies: 3,
			},
			scenario{
				name: "switch-" + naming, route: routeText("", `switch: {when: [{if: 'kind == "odd"', to: `+table+`}], default: `+file+`}`, rarely),
				sqlBefore: sqliteOrders, hook: "tx.committed@2", stores: []string{aPosition, `"legs":\[`},
			},
			// SIDE changes between the runs, so only the stored choices keep records on their way.
			scenario{
				name: "choices-" + naming, sqlBefore: sqliteOrders, hook: "tx.committed@2", stores: []string{aPosition, `"choices":\{`},
				route: routeText(`{transform: {mapping: {id: id, note: note, side: "${env:SIDE}-${payload:kind}"}}}`,
					`switch: {when: [{if: 'side == "left-odd" || side == "right-even"', to: `+table+`}], default: `+file+`}`, rarely),
			},
		)
	}

	// A record has a hash of each condition, which includes whether the condition varies.
	for _, condition := range [][2]string{{"text", `note != "now()"`}, {"date", `year(day) == 2026`}} {
		list = append(list, scenario{
			name: "switch-on-" + condition[0], sqlBefore: sqliteOrders, hook: "tx.committed@2", stores: []string{aPosition, `"conditions":\[`},
			route: routeText("", `switch: {when: [{if: 'kind == "odd" && `+condition[1]+`', to: {`+sqliteOutput+`}}], default: {`+fileOutput+`}}`, rarely),
		})
	}

	return list
}

const createRefusingOrders = createOrders + `; CREATE TRIGGER refuse BEFORE INSERT ON orders
	WHEN new.id IN (12, 14) BEGIN SELECT raise(ABORT, 'refused'); END`

// The table refuses some rows only in the first run, so only the verdicts keep them in the dlq.
func letterScenarios() []scenario {
	const dlq = ", middlewares: [{dlq: {endpoint: {file: {path: $DIR/out-letters.jsonl, format: json}}}}]"
	verdicts := scenario{
		name: "verdicts", route: routeText("", sqliteOutput+dlq), hook: "dlq.verdicts-committed", stores: []string{`"verdicts":\{`},
		sqlBefore: map[string]string{"out.db": createRefusingOrders},
		sqlAfter:  map[string]string{"out.db": "DROP TRIGGER refuse"},
	}

	ofLeg := verdicts
	ofLeg.name, ofLeg.copies = "verdicts-of-a-leg", 2
	ofLeg.route = routeText("", "fanout: [{"+sqliteOutput+dlq+"}, {"+fileOutput+"}]")
	return []scenario{verdicts, ofLeg}
}

func copyScenarios() []scenario {
	const committed = "after.position-committed"
	position := []string{aPosition}
	return []scenario{
		{name: "copy-file", input: "in.csv", copy: []string{"in.csv", "out.jsonl.gz?format=normal"}, hook: committed, stores: position},
		{name: "copy-csv", copy: []string{"in.jsonl", "out.csv", "--filter", "id > 0"}, hook: committed, stores: position},
		{name: "copy-parts", input: "in.csv", copy: []string{"in.csv", "out/"}, hook: "part.intent-committed", stores: []string{aPromise}},
		{name: "copy-switch", copy: []string{"in.jsonl", "switch:?when=id > 9&to=out-a.jsonl&default=out-b.jsonl"}, hook: committed, stores: position},
		{name: "copy-postgres", input: "in.csv", copy: []string{"in.csv", "$POSTGRES?table=orders&columns=auto"}, hook: "tx.committed", stores: position},
	}
}

// The receipt of a table has copies of its parts, because the rows may change.
func folderScenarios() []scenario {
	const keys = "name_by: source_position, format: json, folders: [kind]"
	const receipt = "part.receipt-created@2"
	local, stores := routeText("", "file: {path: $DIR/out, "+keys+"}"), []string{aPosition, aPromise}
	return []scenario{
		{name: "folders-promised", route: local, hook: secondPromise, stores: stores},
		{name: "folders-receipt", route: local, hook: receipt, stores: stores},
		{name: "folders-receipt-s3", route: routeText("", `object_store: {url: "$S3", `+keys+"}"), hook: receipt, stores: stores},
		{
			name: "folders-receipt-with-copies", input: "in.db", hook: receipt, stores: stores,
			route: fromTable(`cursor_column: id, select_query: "SELECT id, payload ->> 'kind' AS kind, payload ->> 'note' AS note FROM source"`, local),
		},
	}
}

func outboxScenarios() (list []scenario) {
	for _, store := range [][2]string{{"local", ""}, {"postgres", `, url: "$POSTGRES"`}, {"mysql", `, url: "$MYSQL"`}} {
		for _, moment := range []string{"stored", "sent"} {
			list = append(list, scenario{
				name: "outbox-" + moment + "-" + store[0], sqlBefore: sqliteOrders, hook: "outbox." + moment + "@2", stores: []string{"__mqb_outbox"},
				route: routeText("", sqliteOutput, "delivery_mode: shared_outbox", "outbox: {retention: 876000h"+store[1]+"}"),
			})
		}
	}

	return append(list, scenario{
		name: "outbox-of-an-application", input: "in.db", sqlBefore: sqliteOrders, hook: "drain.before-delete@2", stores: []string{aPosition},
		route: fromTable("order_column: id, delete_after_read: true", routeText("{outbox: {key: id}}", sqliteOutput)),
	})
}

// The release leaves dead letters, or is killed while it replays them. Each must reach the table once.
func replayScenarios() (list []scenario) {
	output := strings.Replace(sqliteOutput, "${message:id}", "''", 1) // each replay makes new ids
	replay := []string{"dlq", "replay", "orders", "--file", "route.yaml"}
	for _, dlq := range [][2]string{
		{"file", "file: {path: $DIR/letters.jsonl, format: json}"},
		{"table", `sqlx: {url: "sqlite://$DIR/letters.db", table: letters}`},
	} {
		for _, moment := range []string{"waiting", "planned", "written"} {
			list = append(list, scenario{
				name: "letters-" + moment + "-" + dlq[0], stores: []string{`mqb\.dlq\.entry`},
				route:     routeText("", output+", middlewares: [{dlq: {endpoint: {"+dlq[1]+"}}}]"),
				sqlBefore: map[string]string{"out.db": createRefusingOrders, "letters.db": "CREATE TABLE letters (id text PRIMARY KEY, payload blob, metadata text)"},
				begin: func(s *site) {
					s.runCommand(0, nil)
					harness.SQLiteExec(s.t, s.path("out.db"), "DROP TRIGGER refuse")
					if moment != "waiting" {
						s.ctl(-1, killAt("replay."+moment), replay...)
					}
				},
				resume: func(s *site, _ fixture) {
					s.ctl(0, nil, replay...)
					s.runCommand(0, nil)
				},
			})
		}
	}

	return list
}
