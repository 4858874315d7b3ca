//go:build servers

package advice

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// The second of these records is bad, since its n is not a number.
var threeRecords = []string{`{"n":"1"}`, `{"n":"x"}`, `{"n":"3"}`}

const threeRows = "CREATE TABLE t (shop integer, id integer, n varchar(9), PRIMARY KEY (id)); INSERT INTO t VALUES (5, 10, '1'), (5, 20, 'x'), (5, 30, '3')"

// namedInput sets up an input with a bad record, and returns its settings and the name of that record.
type namedInput func(t *testing.T, l *lab) (input, name string)

func checkNames(t *testing.T, inputs map[string]namedInput) {
	t.Helper()
	for title, setUp := range inputs {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			input, name := setUp(t, l)
			l.writeRoute("exit_on_empty: true", "input: {"+input+", steps: [cast: {n: integer}]}", `output: {"null": {}}`)

			if said := l.fails("mqbctl run routes.yaml"); !strings.Contains(said, name+": ") {
				t.Errorf("the error lacks %q:\n%s", name, said)
			}
		})
	}
}

func inFile(file, content, settings, name string) namedInput {
	return func(t *testing.T, l *lab) (string, string) {
		t.Helper()
		fleettest.Write(t, l.Dir, file, content)
		return "file: {path: " + file + ", " + settings + "}", name
	}
}

func TestErrorsNameRecordsOfFiles(t *testing.T) {
	t.Parallel()
	lines := strings.Join(threeRecords, "\n") + "\n"
	var packed bytes.Buffer
	packer := gzip.NewWriter(&packed)
	fmt.Fprint(packer, lines)
	fleettest.Must(t, packer.Close())

	checkNames(t, map[string]namedInput{
		"lines":        inFile("a.jsonl", "\n\n"+lines, "format: raw", "a.jsonl:4"),
		"csv":          inFile("a.csv", "n,note\r\n1,\"two\r\nlines\"\r\n\r\nx,\r\n\r\n3,\r\n", "format: csv", "a.csv:5"),
		"no line end":  inFile("a.csv", "n\n1\nx", "format: csv", "a.csv:3"),
		"many batches": inFile("a.csv", "n\n"+strings.Repeat("1\n", 700_000)+"x\n", "format: csv", "a.csv:700002"),
		"delimiter":    inFile("a.txt", strings.Join(threeRecords, ";"), `format: raw, delimiter: ";"`, "a.txt: record 2"),
		"gzip":         inFile("a.jsonl.gz", packed.String(), "format: raw", "a.jsonl.gz: record 2"),
		"drop folder":  inFile("a.csv", "n\n1\nx\n", "format: csv, delete: true", "a.csv:3"),
		"parquet": func(t *testing.T, l *lab) (string, string) {
			fleettest.Write(t, l.Dir, "a.jsonl", lines)
			l.must("mqbctl copy a.jsonl a.parquet")
			return "file: {path: a.parquet, format: parquet}", "a.parquet: record 2"
		},
		"objects": func(t *testing.T, l *lab) (string, string) {
			bucket := t.TempDir()
			fleettest.Write(t, bucket, "1.jsonl", threeRecords[0]+"\n")
			fleettest.Write(t, bucket, "2.jsonl", lines)
			return fmt.Sprintf("object_store: {url: %q, format: raw}", "file://"+bucket+"/"), "2.jsonl: record 2"
		},
		"sequence": func(t *testing.T, l *lab) (string, string) {
			fleettest.Write(t, l.Dir, "a.csv", "n\n1\n")
			fleettest.Write(t, l.Dir, "b.csv", "n\n1\nx\n")
			return "sequence: {endpoints: [file: {path: a.csv, format: csv}, file: {path: b.csv, format: csv}]}", "b.csv:3"
		},
		"static": func(*testing.T, *lab) (string, string) {
			return `static: {body: '{"n":"x"}', raw: true}`, "static message 1"
		},
	})
}

// inAPI serves pages of four records with the ids 100, 101 and so on. The eleventh one is bad.
func inAPI(read string, firstOf func(cursor int) int, name string) namedInput {
	return func(t *testing.T, _ *lab) (string, string) {
		t.Helper()
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			cursor, _ := strconv.Atoi(r.URL.Query().Get("at"))
			first := firstOf(cursor)

			var items []string
			for i := first; i < first+4; i++ {
				items = append(items, strings.Replace(fmt.Sprintf(`{"id":%d,"n":"1"}`, 100+i), `110,"n":"1"`, `110,"n":"x"`, 1))
			}

			fmt.Fprintf(w, `{"next":"%d","data":[%s]}`, first+4, strings.Join(items, ","))
		}))
		t.Cleanup(api.Close)

		return fmt.Sprintf(`http_bulk: {url: %q, read: {path: "/items?at={cursor}", items: /data%s}}`, api.URL, read), name
	}
}

func TestErrorsNameRecordsOfAPIs(t *testing.T) {
	t.Parallel()
	same := func(cursor int) int { return cursor }
	checkNames(t, map[string]namedInput{
		"page":       inAPI(", cursor: {page: true}", func(page int) int { return 4 * (page - 1) }, "/items record 3 of page 3"),
		"offset":     inAPI("", same, "/items record at offset 10"),
		"item":       inAPI(", cursor: {item: /id}", func(id int) int { return max(id-99, 0) }, "/items, id = 110"),
		"cursor":     inAPI(", cursor: {response: /next}", same, "/items record 3 of a page, at 8"),
		"first page": inAPI(", cursor: {response: /next}", func(int) int { return 9 }, "/items record 2 of the first page"),
	})
}

func inSQLite(settings, name string) namedInput {
	return func(t *testing.T, l *lab) (string, string) {
		t.Helper()
		path := filepath.Join(l.Dir, "in.db")
		harness.SQLiteExec(t, path, threeRows+"; CREATE TABLE q (id integer PRIMARY KEY, payload text, locked_until text); INSERT INTO q SELECT id, json_object('n', n), NULL FROM t")
		return fmt.Sprintf("sqlx: {url: %q, %s}", "sqlite://"+path, settings), name
	}
}

func inPostgres(input, name string) namedInput {
	return func(t *testing.T, _ *lab) (string, string) {
		t.Helper()
		database := harness.Postgres(t).NewDatabase(t)
		harness.PostgresExec(t, database, threeRows)
		return fmt.Sprintf(input, database), name
	}
}

func TestErrorsNameRows(t *testing.T) {
	t.Parallel()
	checkNames(t, map[string]namedInput{
		"table":    inSQLite("table: t, cursor_column: id", "t, id = 20"),
		"queue":    inSQLite("table: q", "q, id = 20"),
		"query":    inSQLite(`query: "SELECT * FROM t ORDER BY id"`, "row 2 of the query"),
		"drain":    inPostgres("sqlx: {url: %q, table: t, order_column: id, delete_after_read: true}", "t, id = 20"),
		"postgres": inPostgres("sqlx: {url: %q, table: t, cursor_column: shop}", "t, shop = 5, id = 20"),
		"snapshot": inPostgres("postgres_cdc: {url: %q, publication: p, create_publication: true, publication_tables: t, consume: snapshot}", "public.t, id = 20"),
	})
}

//tier:soak
func TestErrorsNameChangesAndDocuments(t *testing.T) {
	t.Parallel()
	changed := func(table, name string) namedInput {
		return func(t *testing.T, l *lab) (string, string) {
			server := harness.MariaDB(t)
			database := server.NewDatabase(t)
			conn, input := server.Connect(t, database), fmt.Sprintf("mysql_cdc: {url: %q, tables: t, consume: capture_new}", server.URL(database))
			harness.MariaDBExec(t, conn, table)
			l.writeRoute("exit_on_empty: true", "input: {"+input+"}", `output: {"null": {}}`)
			l.must("mqbctl run routes.yaml")

			harness.MariaDBExec(t, conn, "INSERT INTO t VALUES (10, '1'), (20, 'x')")
			return input, name
		}
	}

	checkNames(t, map[string]namedInput{
		"change":             changed("CREATE TABLE t (id int PRIMARY KEY, n text)", ".t, id = 20"),
		"change without key": changed("CREATE TABLE t (id int, n text)", ", change 2"),
		"clickhouse": func(t *testing.T, _ *lab) (string, string) {
			server := harness.ClickHouse(t)
			table := server.NewTable(t, "(id Int32, n String) ENGINE = MergeTree ORDER BY id")
			server.Query(t, "INSERT INTO "+table+" VALUES (10, '1'), (20, 'x')")
			return fmt.Sprintf("clickhouse: {url: %q, table: %s, cursor_column: id}", server.URL(), table), table + ", id = 20"
		},
		"mongodb": func(t *testing.T, _ *lab) (string, string) {
			server := harness.Mongo(t)
			database := server.NewDatabase(t)
			_, err := database.Collection("c").InsertMany(t.Context(), []bson.M{{"_id": 10, "n": "1"}, {"_id": 20, "n": "x"}})
			fleettest.Must(t, err)
			return fmt.Sprintf("mongodb: {url: %q, database: %s, collection: c, consume: capture_all}", server.URL(""), database.Name()), "c, _id = 20"
		},
	})
}

//tier:soak
func TestErrorsNameMessagesOfBrokers(t *testing.T) {
	t.Parallel()
	inRedis := func(stream, settings string) namedInput {
		return func(t *testing.T, _ *lab) (string, string) {
			server := harness.Redis(t)
			for i, record := range threeRecords {
				server.Must(t, "XADD", stream, fmt.Sprint("17-", i), "payload", record)
			}

			return fmt.Sprintf("redis_streams: {url: %q, stream: %s, read_from_start: true%s}", server.URL(), stream, settings), stream + "@17-1"
		}
	}
	inNATS := func(stream, settings string) namedInput {
		return func(t *testing.T, _ *lab) (string, string) {
			server := harness.NATS(t)
			streams, err := jetstream.New(server.Client(t))
			fleettest.Must(t, err)
			_, err = streams.CreateStream(t.Context(), jetstream.StreamConfig{Name: stream, Subjects: []string{stream + ".>"}})
			fleettest.Must(t, err)
			for _, record := range threeRecords {
				_, err = streams.Publish(t.Context(), stream+".a", []byte(record))
				fleettest.Must(t, err)
			}

			return fmt.Sprintf("nats: {url: %q, stream: %s, subject: %[2]s.a%s}", server.URL(), stream, settings), stream + "@2"
		}
	}
	inRabbit := func(queue, id, settings string, arguments amqp091.Table, name string) namedInput {
		return func(t *testing.T, _ *lab) (string, string) {
			server := harness.RabbitMQ(t)
			channel := server.Channel(t)
			_, err := channel.QueueDeclare(queue, true, false, false, false, arguments)
			fleettest.Must(t, err)
			fleettest.Must(t, channel.Confirm(false))
			for _, record := range threeRecords {
				sent, err := channel.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{Body: []byte(record), MessageId: id})
				fleettest.Must(t, err)
				sent.Wait()
			}

			return fmt.Sprintf("amqp: {url: %q, queue: %s%s}", server.URL(), queue, settings), name
		}
	}

	checkNames(t, map[string]namedInput{
		"redis group":     inRedis("grouped", ""),
		"redis log":       inRedis("logged", ", no_group: true"),
		"nats":            inNATS("named", ""),
		"nats consumer":   inNATS("consumed", ", consumer: c"),
		"amqp":            inRabbit("named", "m7", "", nil, `named, message id "m7"`),
		"amqp without id": inRabbit("unnamed", "", "", nil, "message 2 of this run"),
		"amqp stream":     inRabbit("streamed", "", ", stream: true", amqp091.Table{"x-queue-type": "stream"}, "streamed@1"),
		"kafka": func(t *testing.T, _ *lab) (string, string) {
			in := newTopic(t)
			for _, record := range threeRecords {
				in.broker.Produce(t, &kgo.Record{Topic: in.name, Partition: 1, Value: []byte(record)})
			}

			return fmt.Sprintf("kafka: {url: %q, topic: %q, group_id: %[2]q}", in.broker.Addr, in.name), in.name + "[1]@1"
		},
	})
}

// A transaction holds several batches, and has released them when its server refuses a row.
func TestNamesSurviveStepsAndOutputs(t *testing.T) {
	t.Parallel()
	const dlq = ", steps: [dlq: {endpoint: {file: {path: dead.jsonl, format: json}}}]"
	for title, c := range map[string]struct{ steps, output string }{
		"transaction":     {"", "TABLE"},
		"dead letter":     {"", "TABLE" + dlq},
		"buffer":          {", buffer: {max_messages: 100, max_delay_ms: 50}", "TABLE"},
		"several outputs": {"", `fanout: [{name: a, "null": {}}, {name: b, TABLE}]`},
	} {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			in, out := filepath.Join(l.Dir, "in.db"), filepath.Join(l.Dir, "out.db")
			harness.SQLiteExec(t, in, `CREATE TABLE t (id integer PRIMARY KEY, lines text);
				INSERT INTO t VALUES (10, '[1,2]'), (20, '[3,-4]'), (30, '[5]')`)
			harness.SQLiteExec(t, out, "CREATE TABLE t (lines integer CHECK (lines > 0))")

			table := fmt.Sprintf("sqlx: {url: %q, table: t, columns: auto}", "sqlite://"+out)
			l.writeRoute("exit_on_empty: true", "batch_size: 1",
				fmt.Sprintf("input: {sqlx: {url: %q, table: t, cursor_column: id}, steps: [cast: {lines: json}, split: lines%s]}", "sqlite://"+in, c.steps),
				"output: {"+strings.Replace(c.output, "TABLE", table, 1)+"}")

			said, _ := l.try("mqbctl run routes.yaml", "")
			letters, _ := os.ReadFile(filepath.Join(l.Dir, "dead.jsonl"))
			if !strings.Contains(said, "t, id = 20: ") && !bytes.Contains(letters, []byte(`"mqb.dlq.place":"t record 20 (the first is 0)"`)) || bytes.Count(letters, []byte("\n")) > 1 {
				t.Errorf("the row is not named by its key:\n%s%s", said, letters)
			}
		})
	}
}

func TestStoredNamesHaveNoKeyThatAStepHides(t *testing.T) {
	t.Parallel()
	const mask, dlq = "mask: {fields: [email]}", "dlq: {endpoint: {file: {path: dead.jsonl}}}"
	for title, c := range map[string]struct {
		inputSteps, outputSteps, more string
		isNamed                       bool
	}{
		"no step":       {"", dlq, "", false},
		"input":         {mask, dlq, "", false},
		"dlq":           {"", "dlq: {endpoint: {file: {path: dead.jsonl}, steps: [" + mask + "]}}", "", false},
		"drop":          {"", "", "on_error: drop", true},
		"drop and mask": {mask, "", "on_error: drop", false},
	} {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			harness.SQLiteExec(t, filepath.Join(l.Dir, "in.db"), "CREATE TABLE u (email text PRIMARY KEY, n integer); INSERT INTO u VALUES ('ann@example.org', -1)")
			harness.SQLiteExec(t, filepath.Join(l.Dir, "out.db"), "CREATE TABLE u (email text, n integer CHECK (n > 0))")
			l.writeRoute("exit_on_empty: true", c.more,
				"input: {sqlx: {url: 'sqlite://in.db', table: u, cursor_column: email}, steps: ["+c.inputSteps+"]}",
				"output: {sqlx: {url: 'sqlite://out.db', table: u, columns: auto}, steps: ["+c.outputSteps+"]}")

			stored := l.must("mqbctl run routes.yaml --log-level warn; cat dead.jsonl || true")
			place := regexp.MustCompile(`place\W+u\b.{0,30}`).FindString(stored)
			if place == "" || strings.Contains(place, "ann@") != c.isNamed {
				t.Errorf("the place is %q in:\n%s", place, stored)
			}
		})
	}
}
