package neighbors

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/test/harness"
)

// Neighbor is one or more routes that would take the whole node.
type Neighbor struct {
	Name    string
	prepare func(*street) []badRoute
}

type badRoute struct {
	spec       string
	partitions int
	// isFelt reports whether the route has taken what it can.
	isFelt func(api.Route) bool
}

// All has each kind of bad neighbor.
var All = []Neighbor{
	{"down", func(s *street) []badRoute { return stuck(s.backlog(200, ""), 200, s.brokenService()) }},
	{"busy", func(s *street) []badRoute { return stuck(s.backlog(200, ""), 200, s.busyService()) }},
	{"slow", func(s *street) []badRoute { return stuck(s.backlog(200, slowStep), 200, "null") }},
	{"locked", (*street).lockedTable},
	{"three-outputs", func(s *street) []badRoute {
		return stuck(s.backlog(200, ""), 200, fmt.Sprintf("{fanout: [%s, %s, %s]}", s.busyService(), s.busyService(), s.busyService()))
	}},
	{"huge-lines", func(s *street) []badRoute {
		return stuck(s.files(20, "jsonl", "raw", "", strings.Repeat(note(12_000_000), 2)), 20, s.busyService())
	}},
	{"huge-rows-gzip", func(s *street) []badRoute {
		s.extraMiB = 20 * 12_000_000 / 2.0 / (1 << 20)
		return stuck(s.files(20, "csv.gz", "csv", "", "id,note\n"+strings.Repeat("1,"+strings.Repeat("x", 12_000_000)+"\n", 3)), 20, s.busyService())
	}},
	{"growing-step", func(s *street) []badRoute {
		return stuck(s.backlog(200, `{replace: {fields: [note], pattern: x, with: xxxxxxxxxxxxxxxx}}`), 200, s.busyService())
	}},
	{"growing-routes", func(s *street) (routes []badRoute) {
		input := s.files(1, "jsonl", "raw", "{split: items}", strings.Repeat(`{"note":"`+strings.Repeat("x", 8000)+`","items":[`+strings.Repeat("1,", 49)+"1]}\n", 500))
		url := s.lockedDatabase()
		s.extraMiB = 20 * 5

		for range 20 {
			routes = append(routes, stuck(input, 1, fmt.Sprintf("{sqlx: {url: %q, table: notes, columns: auto, max_connections: 30}}", url))...)
		}

		return routes
	}},
	{"costly-step", func(s *street) []badRoute {
		input := s.backlog(200, `{replace: {fields: [note], pattern: '(\w{1,8}\W{0,4}){1,8}#', with: ''}}`)
		return []badRoute{{"input: " + input + ", output: null", 200, func(r api.Route) bool { return r.Written > 0 }}}
	}},
	{"1000-files", func(s *street) []badRoute {
		return stuck(s.files(1000, "csv", "csv", ordinarySteps, "id,note\n"+strings.Repeat("1,"+strings.Repeat("x", 500)+"\n", 800)), 1000, s.busyService())
	}},
	{"1000-kafka-partitions", func(s *street) []badRoute { return stuck(s.topic(1000, 300, slowStep), 1000, "null") }},
	{"several", func(s *street) (routes []badRoute) {
		for range 4 {
			routes = append(routes, stuck(s.topic(40, 2000, ""), 40, s.busyService())...)
		}

		return routes
	}},
}

const (
	slowStep      = "{limiter: {messages_per_second: 2}}"
	ordinarySteps = "{cast: {id: int}}, {set: {shop: north}}, {rename: {note: text}}"
)

// stuck returns a route that writes next to nothing. Its status shows that after some seconds.
func stuck(input string, partitions int, output string) []badRoute {
	isFelt := func(r api.Route) bool { return r.Trouble != nil || r.Note != "" || r.Bottleneck != nil }
	return []badRoute{{fmt.Sprintf("input: %s, output: %s", input, output), partitions, isFelt}}
}

// note returns a line of about size bytes.
func note(size int) string { return `{"note":"` + strings.Repeat("x", size) + "\"}\n" }

// backlog returns an input of files with 1 MB each.
func (s *street) backlog(files int, step string) string {
	return s.files(files, "jsonl", "raw", step, strings.Repeat(note(1000), 1000))
}

func (s *street) files(count int, extension, format, step, text string) string {
	if strings.HasSuffix(extension, ".gz") {
		var packed strings.Builder
		packer := gzip.NewWriter(&packed)
		_, _ = io.WriteString(packer, text) // a Builder doesn't fail
		s.must(packer.Close())
		text = packed.String()
	}

	s.must(os.Mkdir(s.path("in"), 0o700))
	for i := range count {
		s.append(fmt.Sprintf("in/part%c%c%c.%s", 'a'+i/676, 'a'+i/26%26, 'a'+i%26, extension), text)
	}

	return fmt.Sprintf("{file: {path: %q, format: %s}, steps: [%s]}", s.path("in/*."+extension), format, step)
}

// topic returns an input with so many records of 1 kB in each partition.
func (s *street) topic(partitions, records int, step string) string {
	broker := harness.Kafka(s)
	name, value := broker.Topic(s, partitions), []byte(strings.TrimSpace(note(1000)))
	client := broker.Client(s, kgo.ProducerBatchCompression(kgo.Lz4Compression()), kgo.ProducerBatchMaxBytes(64<<10), kgo.ManualFlushing(), kgo.MaxBufferedRecords(1<<20))

	sent := kgo.AbortingFirstErrPromise(client)
	for i := range partitions * records {
		client.Produce(s.Context(), &kgo.Record{Topic: name, Partition: int32(i / records), Value: value}, sent.Promise())
	}

	s.must(client.Flush(s.Context()))
	s.must(sent.Err())

	return fmt.Sprintf("{kafka: {url: %q, topic: %s, group_id: %[2]s}, steps: [%s]}", broker.Addr, name, step)
}

// busyService returns an output that is asked to come back later.
func (s *street) busyService() string {
	return s.service(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("Retry-After", "30")
		w.WriteHeader(http.StatusServiceUnavailable)
	})
}

// brokenService returns an output that loses each connection. With a closed port, the route would read nothing.
func (s *street) brokenService() string {
	return s.service(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
}

func (s *street) service(answer http.HandlerFunc) string {
	service := httptest.NewServer(answer)
	s.Cleanup(service.Close)

	return fmt.Sprintf("{http: {url: %q}}", service.URL)
}

// lockedDatabase returns a database whose table notes takes no rows. Readers of the table aren't blocked.
func (s *street) lockedDatabase() (url string) {
	url = harness.Postgres(s).NewDatabase(s)
	harness.PostgresExec(s, url, "CREATE TABLE notes (note text, items int); CREATE TABLE small (id bigint)")

	_, err := harness.PostgresConnect(s, url).Exec(s.Context(), "BEGIN; LOCK TABLE notes IN EXCLUSIVE MODE")
	s.must(err)

	return url
}

// lockedTable also makes the small route share the neighbor's connections.
func (s *street) lockedTable() []badRoute {
	url := s.lockedDatabase()
	output := func(table string) string {
		return fmt.Sprintf("{sqlx: {url: %q, table: %s, columns: auto}}", url, table)
	}

	s.smallOutput = output("small")
	s.countSmall = func() int { return harness.PostgresValue[int](s, url, "SELECT count(*) FROM small") }

	return stuck(s.backlog(200, ""), 200, output("notes"))
}
