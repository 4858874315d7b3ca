//go:build servers

package registry_test

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/harness"
)

var (
	buildPrograms sync.Once
	programs      string
)

// workplace is a directory in which a test runs mqbctl, with Kafka and a registry.
type workplace struct {
	t           *testing.T
	dir, mqbctl string
	kafka       *harness.KafkaBroker
	registry    *harness.RegistryServer
	// step is schema_registry in a URI.
	step string
}

func newWorkplace(t *testing.T) *workplace {
	buildPrograms.Do(func() {
		programs = must(os.MkdirTemp("", "mqb-programs"))
		harness.AtEnd(func() { _ = os.RemoveAll(programs) })
		harness.BuildPrograms(t, "", programs)
	})

	server := harness.SchemaRegistry(t)
	return &workplace{t, t.TempDir(), filepath.Join(programs, "mqbctl"), harness.Kafka(t), server, "|schema_registry?url=" + server.URL}
}

func (w *workplace) command(program string, args ...string) *exec.Cmd {
	command := exec.CommandContext(w.t.Context(), program, args...)
	command.Dir, command.Env = w.dir, append(os.Environ(), "HOME="+w.dir, "XDG_STATE_HOME="+w.dir)

	return command
}

func (w *workplace) run(args ...string) string {
	w.t.Helper()
	out, err := w.command(w.mqbctl, args...).CombinedOutput()
	if err != nil {
		w.t.Fatalf("mqbctl %q: %v\n%s", args, err, out)
	}

	return string(out)
}

func (w *workplace) topicWith(values ...string) string {
	topic := w.kafka.Topic(w.t, 1)
	for _, value := range values {
		w.kafka.Produce(w.t, &kgo.Record{Topic: topic, Value: []byte(value)})
	}

	return topic
}

func (w *workplace) uri(topic string) string { return "kafka://" + w.kafka.Addr + "/" + topic }

func (w *workplace) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(w.dir, name))
	return string(text)
}

// MQB_REGISTRY_SCHEMAS and MQB_REGISTRY_SEED choose more and other schemas.
//
//tier:soak
func TestConfluentKafkaAgreesInBothDirections(t *testing.T) {
	t.Parallel()
	schemas, seed := cmp.Or(os.Getenv("MQB_REGISTRY_SCHEMAS"), "8"), cmp.Or(os.Getenv("MQB_REGISTRY_SEED"), "1")
	for _, kind := range []string{"avro", "protobuf", "json_schema"} {
		for _, idIn := range []string{"prefix", "header"} {
			t.Run(kind+"/"+idIn, func(t *testing.T) {
				t.Parallel()
				w := newWorkplace(t)
				peer := w.command(harness.FormatPeers(t), "-B", must(filepath.Abs("testdata/peer.py")), w.mqbctl, w.kafka.Addr, w.registry.URL,
					kind, idIn, seed, schemas, w.topicWith(), w.topicWith(), w.topicWith(), w.topicWith())

				var log bytes.Buffer
				peer.Stderr = &log
				const perSchema = 20 * 2 * 2 // records, key and value, directions
				if equal, err := peer.Output(); err != nil || string(equal) != fmt.Sprintln(perSchema*must(strconv.Atoi(schemas))) {
					t.Errorf("seed %s: %q are equal: %v\n%s", seed, equal, err, &log)
				}
			})
		}
	}
}

//tier:soak
func TestRowsKeepTheirTypesFromPostgresThroughAvroToPostgres(t *testing.T) {
	t.Parallel()
	w, database := newWorkplace(t), harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, database, `
		CREATE TABLE orders (id bigint PRIMARY KEY, n integer, total numeric(24,4), ratio float8, paid boolean, note text, photo bytea, day date, at timestamptz, wall timestamp, token uuid, tags text[]);
		INSERT INTO orders (id) VALUES (1), (2);
		INSERT INTO orders VALUES (9007199254740993, -1, 12345678901234567890.1230, 'NaN', true, E'é\n"', '\x00ff', '1899-12-31', '2026-03-29 02:30:00.000001+02', '1969-12-31 23:59:59.5', gen_random_uuid(), '{a,NULL}')`)

	topic := w.topicWith()
	w.run("copy", database+"?table=orders&cursor_column=id", w.uri(topic)+w.step+"&keys=encoded", "--drain")
	key, _ := w.registry.Store.GetSchema(topic+"-key", 1)
	w.kafka.Produce(t, &kgo.Record{Topic: topic, Key: []byte(framed(key.ID, "\x02\x04"))})
	harness.PostgresExec(t, database, "DELETE FROM orders WHERE id = 2")
	w.run("copy", w.uri(topic)+w.step+"&tombstones=delete", database+"?table=copied&columns=auto&key=id&auto_create_table=true", "--drain")

	for _, query := range []string{
		"SELECT string_agg(r::text, ' ' ORDER BY id) FROM %s r",
		"SELECT replace(string_agg(attname || ' ' || format_type(atttypid, atttypmod), ', ' ORDER BY attnum), '(6)', '') FROM pg_attribute WHERE attrelid = '%s'::regclass AND attnum > 0",
	} {
		if got, want := harness.PostgresValue[string](t, database, fmt.Sprintf(query, "copied")), harness.PostgresValue[string](t, database, fmt.Sprintf(query, "orders")); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

//tier:soak
func TestARouteWaitsForTheRegistryAndLosesNothing(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{"dlq": {"out.jsonl|retry?max_attempts=1", "--dlq", "bad.jsonl"}, "drop": {"out.jsonl", "--on-error", "drop"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorkplace(t)
			v1, v2 := w.registry.Register(t, "s", orderV1), w.registry.Register(t, "s", orderV2)
			topic := w.topicWith(framed(v1, "\x02"), framed(v2, "\x04\x00"), framed(v1, "\x06"))

			var asked atomic.Int64
			w.registry.Answer(func(answer http.ResponseWriter, r *http.Request) {
				var attempt int64
				if r.URL.Path == fmt.Sprint("/schemas/ids/", v2) {
					attempt = asked.Add(1)
				}

				switch attempt {
				case 1, 2: // net/http repeats a request once by itself
					panic(http.ErrAbortHandler)
				case 3:
					http.NotFound(answer, r)
				case 4:
					answer.WriteHeader(http.StatusServiceUnavailable)
				default:
					w.registry.Store.Handler().ServeHTTP(answer, r)
				}
			})

			log := w.run(append([]string{"copy", "--drain", w.uri(topic) + w.step}, args...)...)
			if got := w.read("out.jsonl"); got != "{\"id\":1}\n{\"id\":2,\"note\":\"\"}\n{\"id\":3}\n" || w.read("bad.jsonl") != "" || asked.Load() != 5 {
				t.Errorf("output %q, letters %q, %d requests\n%s", got, w.read("bad.jsonl"), w.registry.Requests(), log)
			}
		})
	}
}

//tier:soak
func TestADeadLetterIsReplayedOnceItsSchemaExists(t *testing.T) {
	t.Parallel()
	w := newWorkplace(t)
	topic := w.topicWith(framed(w.registry.Register(t, "s", orderV1), "\x02"), framed(2, "\xfe\x01\x02\n"))
	w.kafka.Produce(t, &kgo.Record{Topic: topic, Value: []byte("\x06\x00"), Headers: []kgo.RecordHeader{{Key: "__value_schema_id", Value: harness.SchemaPrefix(2)}}})
	w.run("copy", w.uri(topic)+w.step, "out.jsonl", "--dlq", "bad.jsonl", "--drain")

	w.registry.Register(t, "s", orderV2)
	log := w.run("dlq", "replay", "--dlq", "bad.jsonl", "--from", w.uri(topic)+w.step, "--to", "-")
	if got := w.read("out.jsonl") + "|" + log; !strings.HasPrefix(got, "{\"id\":1}\n|{\"id\":127,\"note\":\"\\n\"}\n{\"id\":3,\"note\":\"\"}\n") {
		t.Error(got)
	}
}

//tier:soak
func TestEncodedRecordsGetOneHint(t *testing.T) {
	t.Parallel()
	w := newWorkplace(t)
	topic, table := w.topicWith(framed(1, "\x02"), framed(1, "\x04")), "sqlite://"+w.dir+"/a.db?mode=rwc&table=t&columns=auto&auto_create_table=true"
	w.run("copy", writeFile(t, w.dir, "first.jsonl", "{\"id\":1}\n"), table)
	routes := writeFile(t, w.dir, "routes.yaml", fmt.Sprintf("routes: {r: {input: {kafka: {url: %q, topic: %s}}}}", w.kafka.Addr, topic))

	copyTo := func(args ...string) []string { return append([]string{"copy", "--drain", w.uri(topic)}, args...) }
	for _, c := range []struct {
		args  []string
		hints int
	}{
		{copyTo("out.jsonl"), 1}, {copyTo("-"), 1}, {copyTo(table), 1}, {copyTo("null:", "--filter", "id > 1"), 1}, {[]string{"preview", routes}, 1},
		{copyTo(w.uri(w.topicWith())), 0}, {[]string{"copy", "--drain", w.uri(topic) + w.step, "-"}, 0},
	} {
		if out, _ := w.command(w.mqbctl, c.args...).CombinedOutput(); strings.Count(string(out), "schema_registry: {url") != c.hints {
			t.Errorf("%q: want %d hints:\n%s", c.args, c.hints, out)
		}
	}

	if w.run(copyTo(table, "--no-resume", "--dlq", "bad.jsonl")...); !strings.Contains(w.read("bad.jsonl"), "schema_registry: {url") {
		t.Errorf("letters: %s", w.read("bad.jsonl"))
	}
}

//tier:soak
func TestAPreviewDecodesAndRegistersNothing(t *testing.T) {
	t.Parallel()
	w := newWorkplace(t)
	topic := w.topicWith(framed(w.registry.Register(t, "s", orderV2), "\x54\x00"))
	out := w.run("preview", writeFile(t, w.dir, "routes.yaml", fmt.Sprintf(`routes:
  r:
    input: {kafka: {url: %[1]q, topic: %s}, steps: [%s, {filter: id > 1}]}
    output: {kafka: {url: %[1]q, topic: previewed}, steps: [%[3]s]}`, w.kafka.Addr, topic, registryStep(w.registry, ""))))
	if !strings.Contains(out, `{"id":42,`) || w.registry.Store.SubjectExists("previewed-value") {
		t.Error(out)
	}
}
