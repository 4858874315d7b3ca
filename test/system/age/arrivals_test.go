//go:build servers && soak

package age

import (
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// lake is a bucket whose requests, and the bytes of their answers, are counted.
type lake struct {
	url, dir        string
	requests, bytes atomic.Int64
}

func startLake(t *testing.T) *lake {
	server := harness.S3(t)
	bucket := server.NewBucket(t)
	l := &lake{dir: filepath.Join(server.DataDir, bucket)}
	l.url = harness.S3URL(server.Front(t, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		store.ServeHTTP(w, r)
		l.requests.Add(1)
		if size, err := strconv.ParseInt(w.Header().Get("Content-Length"), 10, 64); err == nil && r.Method == http.MethodGet {
			l.bytes.Add(size)
		}
	}), bucket)

	return l
}

// awaitArrivals waits for all routes except feed, whose files are deleted once their rows are durable.
func (y *year) awaitArrivals() {
	for _, route := range []string{"drops", "objects", "hooks", "kept", "logs"} {
		y.await("all records of "+route+" have arrived", func() error {
			if got := len(y.arrivedIDs(route)); got < y.sent[route] {
				return fmt.Errorf("%d of %d", got, y.sent[route])
			}

			return nil
		})
	}

	y.await("all dropped files are deleted", func() error {
		drops, _ := filepath.Glob(filepath.Join(y.dir, "drops", "*.csv"))
		feeds, _ := filepath.Glob(filepath.Join(y.dir, "feed", "*.csv"))
		if left := slices.Concat(drops, feeds); len(left) > 0 {
			return fmt.Errorf("%d are left, such as %s", len(left), left[0])
		}

		return nil
	})
}

// checkArrivals checks that each output has each id once.
func (y *year) checkArrivals() {
	for route, sent := range y.sent {
		copies := map[int]int{}
		for _, id := range y.arrivedIDs(route) {
			copies[id]++
		}

		for id := 1; id <= sent; id++ {
			if copies[id] != 1 {
				y.t.Errorf("route %s: record %d of %d arrived %d times", route, id, sent, copies[id])
				break
			}
		}
	}
}

func (y *year) arrivedIDs(route string) (ids []int) {
	switch route {
	case "kept":
		return y.idsInParts(filepath.Join(y.dir, "parts"))
	case "logs":
		return y.idsInParts(y.lake.dir)
	case "feed":
		y.readTopic("feed", func(record *kgo.Record) { ids = append(ids, findIDs(record.Value)...) })
		return ids
	}

	ids, err := query(y, "SELECT id FROM "+route, pgx.RowTo[int])
	fleettest.Must(y.t, err)
	return ids
}

var idField = regexp.MustCompile(`"id":"?(\d+)`)

func findIDs(text []byte) (ids []int) {
	for _, match := range idField.FindAllSubmatch(text, -1) {
		id, _ := strconv.Atoi(string(match[1]))
		ids = append(ids, id)
	}

	return ids
}

func (y *year) idsInParts(dir string) (ids []int) {
	eachFile(dir, func(path string, _ int64) {
		if isPart(path) {
			text, err := os.ReadFile(filepath.Join(dir, path))
			fleettest.Must(y.t, err)
			ids = append(ids, findIDs(text)...)
		}
	})

	return ids
}

func isPart(path string) bool {
	return strings.HasPrefix(filepath.Base(path), "part-") && !strings.Contains(path, receipts) && !strings.HasPrefix(path, ".")
}

// eachFile visits the files below dir with their relative paths. It skips those that vanish meanwhile.
func eachFile(dir string, visit func(path string, size int64)) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			if info, err := entry.Info(); err == nil {
				visit(path, info.Size())
			}
		}

		return nil
	})
}

func query[T any](y *year, sql string, scan pgx.RowToFunc[T]) ([]T, error) {
	conn, err := pgx.Connect(y.t.Context(), y.database)
	if err != nil {
		return nil, err
	}
	defer conn.Close(y.t.Context())

	rows, _ := conn.Query(y.t.Context(), sql)
	return pgx.CollectRows(rows, scan)
}

func (y *year) checkCount(table string, want int) error {
	got, err := query(y, "SELECT count(*) FROM "+table, pgx.RowTo[int])
	if err == nil && got[0] != want {
		err = fmt.Errorf("%s has %d rows, want %d", table, got[0], want)
	}

	return err
}

// readTopic visits the committed records of a topic.
func (y *year) readTopic(topic string, visit func(*kgo.Record)) {
	ctx, cancel := context.WithTimeout(y.t.Context(), time.Minute)
	defer cancel()

	ends, err := y.kafka.Admin(y.t).ListEndOffsets(ctx, topic)
	fleettest.Must(y.t, err)
	client := y.kafka.Client(y.t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	defer client.Close()

	next := map[int32]int64{}
	for partition, end := range ends[topic] {
		for next[partition] < end.Offset {
			fetches := client.PollFetches(ctx)
			fleettest.Must(y.t, fetches.Err())
			fetches.EachRecord(func(record *kgo.Record) {
				next[record.Partition] = record.Offset + 1
				if !record.Attrs.IsControl() {
					visit(record)
				}
			})
		}
	}
}
