package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

// smallBacklogRecords make 200 kB for each partition of an input other than Kafka.
const smallBacklogRecords = 400

// inputJobs read the other inputs with partitions into the output null. A table has at most 64 ranges.
func inputJobs() []partitionJob {
	return []partitionJob{
		{"partitions-files", manyPartitions, 0, (*work).filePattern},
		{"partitions-objects", 100, 0, (*work).objectFolder},
		{"partitions-nats", 100, 0, fedLoad(fedInput{keys: "consumer: bench", isQueue: true, seed: 1, start: startSystem("nats")})},
		{"partitions-amqp", 100, 0, fedLoad(fedInput{isQueue: true, seed: 1, start: startSystem("amqp")})},
		{"partitions-redis", 100, 0, fedLoad(fedInput{isQueue: true, seed: 1, start: startSystem("redis")})},
		{"partitions-mqtt", 100, 0, fedLoad(fedInput{isQueue: true, start: startSystem("mqtt")})},
		{"partitions-sql-queue", 100, 0, fedLoad(fedInput{isQueue: true, start: startQueueTable})},
		{"partitions-sql-ranges", 60, 0, fedLoad(fedInput{keys: "partitions: %d", seed: smallBacklogRecords, start: startCursorTable})},
		{"partitions-postgres-snapshot", 60, 0, fedLoad(fedInput{keys: "partitions: %d", seed: smallBacklogRecords, ends: true, start: startPublishedTable})},
		{"partitions-mongodb-snapshot", 60, 0, fedLoad(fedInput{keys: "partitions: %d", seed: smallBacklogRecords, ends: true, start: startSystem("mongodb")})},
		{"partitions-mongodb-queue", 100, 0, fedLoad(fedInput{isQueue: true, seed: 1, start: startMongoQueue})},
	}
}

// fedInput is an input that another mqb writes to.
type fedInput struct {
	start func(*program) endpoints
	// keys are added to the input. %d is the number of partitions, unless isQueue sets that on the route.
	keys    string
	isQueue bool
	// seed is the number of records for each partition before the start. The first one creates a queue.
	seed int
	// ends is set for a snapshot, which has neither a trickle nor a backlog.
	ends bool
}

func startSystem(name string) func(*program) endpoints {
	return systems[slices.IndexFunc(systems, func(s system) bool { return s.name == name })].start
}

func startMongoQueue(p *program) endpoints {
	server := startSystem("mongodb")(p)
	server.in = strings.Replace(server.in, "consume: snapshot", "consume: consumer", 1)
	return server
}

// startTable returns the URL of a new server, and an endpoint for its table without the last brace.
func startTable(p *program, columns string) (url, table string) {
	// A snapshot opens two connections for each range.
	url = harness.StartPostgres(p, "max_connections=200").URL("postgres")
	harness.PostgresExec(p, url, "CREATE TABLE notes "+columns)
	return url, fmt.Sprintf("sqlx: {url: %q, table: notes", url)
}

func startQueueTable(p *program) endpoints {
	_, table := startTable(p, "(id bigserial PRIMARY KEY, payload bytea, locked_until timestamptz)")
	return endpoints{in: table + ", delete_after_read: true}", out: table + "}"}
}

func startCursorTable(p *program) endpoints {
	url, table := startTable(p, "(id bigint PRIMARY KEY, note text)")
	return endpoints{in: table + ", cursor_column: id}", out: table + ", columns: auto}", url: url}
}

func startPublishedTable(p *program) endpoints {
	server := startCursorTable(p)
	harness.PostgresExec(p, server.url, "CREATE PUBLICATION notes FOR TABLE notes")
	server.in = fmt.Sprintf("postgres_cdc: {url: %q, publication: notes, consume: snapshot}", server.url)
	return server
}

func fedLoad(input fedInput) func(*work, context.Context, int) (partitionLoad, error) {
	return func(w *work, ctx context.Context, size int) (partitionLoad, error) {
		w.stopServers() // those of the other size
		server := w.endpointsOf(ctx, system{start: input.start})
		feed := &pipeFeed{work: w, output: server.out}

		if input.keys != "" {
			server.in = strings.TrimSuffix(server.in, "}") + ", " + strings.Replace(input.keys, "%d", fmt.Sprint(size), 1) + "}"
		}

		route := fmt.Sprintf("input: {%s}, output: null", server.in)
		if input.isQueue {
			route += fmt.Sprintf(", partitions: %d", size)
		}

		load := partitionLoad{routes: "notes: {" + route + "}\n", ports: [2]string{portIn(server.in)}, seeded: input.seed * size}
		if !input.ends {
			load.trickle = func(count int) error { return feed.write(ctx, count, writeSlowly) }
			load.holdBacklog = whileFrozen(ctx, size, func(count int) error { return feed.write(ctx, count, writeAtOnce) })
		}

		return load, feed.write(ctx, load.seeded, writeAtOnce)
	}
}

// whileFrozen makes a backlog while the node is stopped with SIGSTOP.
func whileFrozen(ctx context.Context, size int, write func(count int) error) func(*watchedNode) (int, func() error, error) {
	return func(node *watchedNode) (count int, release func() error, err error) {
		if node.frozenRevision, err = node.revision(ctx); err != nil {
			return 0, nil, err
		}

		node.Freeze("n1")
		count, release = size*smallBacklogRecords, func() error {
			node.Thaw("n1")
			node.frozenRevision = 0
			return nil
		}

		return count, release, write(count)
	}
}

func writeAtOnce(_ context.Context, count int, write func(i int) error) (err error) {
	for i := 0; i < count && err == nil; i++ {
		err = write(i)
	}

	return err
}

// pipeFeed writes records to an output, through the standard input of mqbctl run.
type pipeFeed struct {
	*work
	output string
	lastID int
}

func (f *pipeFeed) write(ctx context.Context, count int, pace func(context.Context, int, func(int) error) error) error {
	if count == 0 {
		return nil
	}

	name := fmt.Sprintf("feed-%d", time.Now().UnixMilli())
	spec, err := f.writeSpec(name, fmt.Sprintf(`%s: {input: {file: {path: "-", format: raw}}, output: {%s}}`, name, f.output))
	if err != nil {
		return err
	}

	var log bytes.Buffer
	feeder := exec.CommandContext(ctx, filepath.Join(f.fenced, "mqbctl"), "run", spec, "--data-dir", f.filePath(name))
	feeder.Stdout, feeder.Stderr = &log, &log
	pipe, err := feeder.StdinPipe()
	if err := errors.Join(err, feeder.Start()); err != nil {
		return err
	}

	err = pace(ctx, count, func(int) error {
		f.lastID++
		return writeNote(pipe, f.lastID)
	})
	if err := errors.Join(err, pipe.Close(), feeder.Wait()); err != nil {
		return fmt.Errorf("write to the input: %w\n%s", err, &log)
	}

	return nil
}

func writeNote(to io.Writer, id int) error {
	_, err := to.Write(append(newNote(id), '\n'))
	return err
}

// filePattern returns a route that reads files while they grow.
func (w *work) filePattern(ctx context.Context, size int) (partitionLoad, error) {
	dir, err := os.MkdirTemp(w.dir, "files-")
	if err != nil {
		return partitionLoad{}, err
	}

	appendNote := func(i int) error {
		file, err := os.OpenFile(filepath.Join(dir, fmt.Sprintf("%d.jsonl", i%size)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}

		return errors.Join(writeNote(file, i), file.Close())
	}

	return partitionLoad{
		routes:      fmt.Sprintf("notes: {input: {file: {path: %q, format: raw}}, output: null}\n", filepath.Join(dir, "*.jsonl")),
		seeded:      size,
		trickle:     func(count int) error { return writeSlowly(ctx, count, appendNote) },
		holdBacklog: whileFrozen(ctx, size, func(count int) error { return writeAtOnce(ctx, count, appendNote) }),
	}, writeAtOnce(ctx, size, appendNote)
}

// objectFolder returns a route that reads an object for each record. Parts of mqb would all be in one partition.
func (w *work) objectFolder(ctx context.Context, size int) (partitionLoad, error) {
	dir, err := os.MkdirTemp(w.dir, "objects-")
	last := 0
	addNote := func(int) error {
		last++
		return os.WriteFile(filepath.Join(dir, fmt.Sprintf("%d.jsonl", last)), append(newNote(last), '\n'), 0o600)
	}

	return partitionLoad{
		routes:      fmt.Sprintf("notes: {input: {object_store: {url: %q, format: raw, partitions: %d}}, output: null}\n", "file://"+dir, size),
		trickle:     func(count int) error { return writeSlowly(ctx, count, addNote) },
		holdBacklog: whileFrozen(ctx, size, func(count int) error { return writeAtOnce(ctx, count, addNote) }),
	}, err
}
