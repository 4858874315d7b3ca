//go:build servers

package e2e

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// example runs a file of examples/ in an empty directory.
type example struct {
	t        *testing.T
	dir      string
	kafka    *harness.KafkaBroker
	database string
	address  string // where an http input listens
}

// write makes an input file, and its directory.
func (e example) write(name, text string) {
	e.t.Helper()
	path := filepath.Join(e.dir, name)
	fleettest.Must(e.t, os.MkdirAll(filepath.Dir(path), 0o755))
	fleettest.Must(e.t, os.WriteFile(path, []byte(text), 0o644))
}

// produce fills a topic of the broker that all examples share.
func (e example) produce(topic string, values ...string) {
	e.t.Helper()
	e.kafka.CreateTopic(e.t, topic, 1)
	e.send(topic, values...)
}

func (e example) send(topic string, values ...string) {
	e.t.Helper()
	for _, v := range values {
		e.kafka.Produce(e.t, &kgo.Record{Topic: topic, Value: []byte(v)})
	}
}

// files returns the text of all files that match, in order of their names.
func (e example) files(pattern string) string {
	e.t.Helper()
	paths, err := filepath.Glob(filepath.Join(e.dir, pattern))
	fleettest.Must(e.t, err)
	var all strings.Builder
	for _, path := range paths {
		text, err := os.ReadFile(path)
		fleettest.Must(e.t, err)
		all.Write(text)
	}

	return all.String()
}

func (e example) expect(got, want string) {
	e.t.Helper()
	if got != want {
		e.t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func (e example) exec(sql string) { harness.PostgresExec(e.t, e.database, sql) }

func (e example) query(sql string) string {
	return harness.PostgresValue[string](e.t, e.database, "SELECT string_agg(r::text, ' ' ORDER BY r::text) FROM ("+sql+") r")
}

const someOrders = "id,amount,country\n1,99.50,DE\n2,250.00,DE\n3,300.00,FR\n"

// examples say what each file needs and what it must do.
// check runs while the route runs if the example begins with http-, since its input has no end.
var examples = map[string]struct{ prepare, check func(e example) }{
	"branch-on-duplicates.yaml": {
		func(e example) {
			e.write("orders.jsonl", `{"order_id":"A-1"}`+"\n"+`{"order_id":"A-2"}`+"\n"+`{"order_id":"A-1","again":true}`+"\n")
		},
		func(e example) {
			e.expect(e.files("new.jsonl"), `{"order_id":"A-1"}`+"\n"+`{"order_id":"A-2"}`+"\n")
			e.expect(e.files("duplicates.jsonl"), `{"order_id":"A-1","again":true}`+"\n")
		},
	},
	"cluster.yaml": {
		func(e example) { e.write("in/a.csv", someOrders); e.write("in/b.csv", someOrders) },
		func(e example) {
			if n := strings.Count(e.files("out/part-*"), "\n"); n != 6 {
				e.t.Errorf("%d lines, want 6", n)
			}
		},
	},
	"copy-topic.yaml": {
		func(e example) { e.produce("events", "a", "b") },
		func(e example) { e.expect(e.consume("events", 4), "a b a b") }, // the same cluster on both sides
	},
	"csv-to-json.yaml": {
		func(e example) { e.write("in/a.csv", "id,name\n1,ann\n") },
		func(e example) {
			if len(e.files("out/*/*/*.jsonl.zst"))+len(e.files("out/*/*.jsonl.zst"))+len(e.files("out/*.jsonl.zst")) == 0 {
				e.t.Error("no compressed file")
			}
		},
	},
	"csv-to-postgres.yaml": {
		func(e example) {
			e.exec("CREATE TABLE customers (id bigint PRIMARY KEY, name text, city text)")
			e.exec("INSERT INTO customers VALUES (1, 'ann', 'Rome')")
			e.write("customers.csv", "id,name,city\n1,ann,Oslo\n2,bob,Bonn\n")
		},
		func(e example) { e.expect(e.query("SELECT * FROM customers"), "(1,ann,Oslo) (2,bob,Bonn)") },
	},
	"dead-letters.yaml": {
		func(e example) {
			e.exec("CREATE TABLE readings (sensor text, celsius numeric)")
			e.write("readings.csv", "sensor,celsius\na,20.5\nb,warm\nc,19\n")
		},
		func(e example) {
			e.expect(e.query("SELECT * FROM readings"), "(a,20.5) (c,19)")
			if letters := e.files("rejected.jsonl"); strings.Count(letters, "\n") != 1 || !strings.Contains(letters, "warm") {
				e.t.Errorf("dead letters: %s", letters)
			}
		},
	},
	"errors-from-logs.yaml": {
		func(e example) {
			e.exec("CREATE TABLE errors (time timestamptz, service text, message text)")
			e.write("logs/shop.log", `{"time":"2026-01-02T03:04:05Z","service":"shop","level":"info","message":"hello"}
{"time":"2026-01-02T03:04:06Z","service":"shop","level":"error","message":"no stock"}
`)
		},
		func(e example) { e.expect(e.query("SELECT service, message FROM errors"), `(shop,"no stock")`) },
	},
	"file-to-kafka.yaml": {
		func(e example) { e.write("orders.jsonl", `{"id":1,"customer":"ann"}`+"\n") },
		func(e example) { e.expect(e.consume("orders", 1), `{"id":1,"customer":"ann"}`) },
	},
	"filter-and-reshape.yaml": {
		func(e example) { e.write("orders.csv", someOrders) },
		func(e example) {
			e.expect(e.files("german-orders.jsonl"), `{"orderId":2,"total":250.0,"country":"DE"}`+"\n")
		},
	},
	"http-proxy.yaml": {
		func(example) {},
		func(e example) {
			awaitAnswer(e.t, "http://"+e.address+"/orders", "order 1", "200 POST /orders order 1")
		},
	},
	"kafka-to-files.yaml": {
		func(e example) { e.produce("clicks", "a", "b") },
		func(e example) {
			if e.files("archive/clicks/part-clicks-*.zst") == "" {
				e.t.Error("no part")
			}
		},
	},
	"kafka-to-postgres.yaml": {
		func(e example) {
			e.exec("CREATE TABLE payments (id bigint, amount numeric, received timestamptz DEFAULT now())")
			e.produce("payments", `{"id":1,"amount":"9.50"}`, `{"id":2,"amount":"7"}`)
		},
		func(e example) { e.expect(e.query("SELECT id, amount FROM payments"), "(1,9.50) (2,7)") },
	},
	"outbox-to-kafka.yaml": {
		func(e example) {
			e.exec(`CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), seq bigserial UNIQUE, aggregate_type text NOT NULL, aggregate_id text NOT NULL, payload jsonb);
				INSERT INTO outbox (aggregate_type, aggregate_id, payload) VALUES ('order', 'A-1', '{"n": 1}'), ('order', 'A-1', '{"n": 2}')`)
		},
		func(e example) {
			e.expect(e.consume("shop.order", 2)+e.query("SELECT count(*) FROM outbox"), `{"n": 1} {"n": 2}(0)`)
		},
	},
}

// consume reads n records of a topic from its beginning.
func (e example) consume(topic string, n int) string {
	client := e.kafka.Client(e.t, kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	var values []string
	for len(values) < n {
		fetches := client.PollFetches(e.t.Context())
		if err := fetches.Err(); err != nil {
			e.t.Fatal(err)
		}

		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}

	return strings.Join(values, " ")
}

// Each file of examples/ runs as its first lines say.
func TestEveryExampleDoesWhatItSays(t *testing.T) {
	t.Parallel()
	found, err := filepath.Glob("../../../examples/*.*")
	fleettest.Must(t, err)
	for i := range found {
		found[i] = filepath.Base(found[i])
	}

	found = slices.DeleteFunc(found, func(name string) bool { return recipes[name] != nil })
	if want := slices.Sorted(maps.Keys(examples)); !slices.Equal(found, want) {
		t.Fatalf("files %v, tests %v", found, want)
	}

	ctl := filepath.Join(fleettest.Build(t, ""), "mqbctl")
	for name, c := range examples {
		t.Run(name, func(t *testing.T) {
			e := example{t: t, dir: t.TempDir(), kafka: harness.Kafka(t), database: harness.Postgres(t).NewDatabase(t), address: freeAddress(t)}
			c.prepare(e)
			file, err := filepath.Abs("../../../examples/" + name)
			fleettest.Must(t, err)
			cmd := exec.CommandContext(t.Context(), ctl, "run", file)
			cmd.Dir = e.dir
			cmd.Env = append(os.Environ(), "KAFKA="+e.kafka.Addr, "FROM="+e.kafka.Addr, "TO="+e.kafka.Addr, "DATABASE_URL="+e.database, "SHARED="+e.dir,
				"MONGODB=mongodb://"+harness.Mongo(t).Addr)
			if strings.HasPrefix(name, "http-") {
				cmd.Env = append(cmd.Env, "MQB__PROXY__INPUT__HTTP__URL="+e.address, "SERVICE="+newEcho(t))
				harness.Start(t, harness.Spec{Path: ctl, Args: cmd.Args[1:], Dir: cmd.Dir, Env: cmd.Env})
				c.check(e)
				return
			}

			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}

			c.check(e)
		})
	}
}
