//go:build servers

package sqlx_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func expectErrorWith(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("got %v, want an error with %q", err, words)
	}
}

func TestPartitionsIsRefusedWhereItCannotWork(t *testing.T) {
	const split = `sqlx: {url: "postgres://h/d", table: t, cursor_column: id, partitions: 2}`
	for text, words := range map[string]string{
		`input: {sqlx: {url: "postgres://h/d", table: t, partitions: 2}}`:                                           "set partitions on the route",
		`input: {sqlx: {url: "sqlite:///f.db", table: t, cursor_column: id, partitions: 2}}`:                        "needs PostgreSQL, MySQL or MariaDB",
		`input: {sqlx: {url: "postgres://h/d", table: t, order_column: n, delete_after_read: true, partitions: 2}}`: "needs a route that ends",

		"input: {static: x}\noutput: {" + split + "}":       "is a setting of inputs",
		"input: {sequence: {endpoints: [{" + split + "}]}}": "inside of another endpoint",

		"input: {" + split + "}\nexit_on_empty: true\noutput: {sqlx: {url: \"postgres://h/d\", table: u, load_mode: replace}}": "needs an input with one partition",
	} {
		spec, err := route.DecodeRoute("orders", text, builtin.Registry())
		if err == nil {
			_, err = builtin.Registry().Source(spec, connectors.Env{})
		}

		expectErrorWith(t, err, words)
	}
}

// splitInput is the input of a route that ends.
type splitInput struct {
	connectors.Source
	t    *testing.T
	spec *route.Spec
}

func newSplitInput(t *testing.T, url, keys string) *splitInput {
	t.Helper()
	return newSplitInputOf(t, fmt.Sprintf("input: {sqlx: {url: %q, %s}}\nexit_on_empty: true\n", url, keys))
}

func newSplitInputOf(t *testing.T, text string) *splitInput {
	t.Helper()
	spec, err := route.DecodeRoute("orders", text, builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	return &splitInput{Source: source, t: t, spec: spec}
}

func (in *splitInput) split() []connectors.Partition {
	in.t.Helper()
	partitions, err := in.Source.(connectors.Splitter).Split(in.t.Context())
	if err != nil {
		in.t.Fatal(err)
	}

	return partitions
}

func (in *splitInput) open(partition connectors.Partition, from message.Position) (connectors.Reader, error) {
	return in.Open(in.t.Context(), connectors.Claim{
		Partition: partition, Record: checkpoint.Record{Position: from}, Epoch: 1, Spec: in.spec,
		Budget: message.NewBudget(message.DefaultBudget), Log: slog.New(slog.DiscardHandler),
	})
}

// read returns the column n of at most so many batches. It settles them if it may read more than one.
func (in *splitInput) read(partition connectors.Partition, from message.Position, batches int) (numbers []int64, end message.Position) {
	in.t.Helper()
	reader, err := in.open(partition, from)
	if err != nil {
		in.t.Fatal(err)
	}
	defer reader.Close()

	for range batches {
		batch, err := reader.Read(in.t.Context())
		if errors.Is(err, connectors.ErrEndOfInput) {
			break
		} else if err != nil {
			in.t.Fatal(err)
		}

		for i := range batch.Len() {
			numbers = append(numbers, gjson.GetBytes(batch.Payload(i), "n").Int())
		}

		end = batch.End
		batch.Release()
		if batches > 1 {
			_ = reader.Settle(in.t.Context(), end)
		}
	}

	return numbers, end
}

const allBatches = 1 << 20

// expectOnce checks that the ranges have the rows 1 to want, each once. It returns their sizes.
func (in *splitInput) expectOnce(what string, partitions []connectors.Partition, batches, want int) (sizes []int) {
	in.t.Helper()
	var all []int64
	for _, partition := range partitions {
		numbers, _ := in.read(partition, message.Position{}, batches)
		all, sizes = append(all, numbers...), append(sizes, len(numbers))
	}

	slices.Sort(all)
	if read := len(all); read != want || len(slices.Compact(all)) != want {
		in.t.Errorf("%s: ranges have %v rows, want %d different ones", what, sizes, want)
	}

	return sizes
}

// onServers runs a test on each system that can split a table.
func onServers(t *testing.T, test func(t *testing.T, system string, db *inputDatabase)) {
	t.Parallel()
	for _, system := range []string{"PostgreSQL", "MySQL", "MariaDB"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			test(t, system, newInputDatabase(t, system))
		})
	}
}

// Each value of the key is a boundary, between two rows that have it. order_column doesn't wait for writers,
// and deletes nothing that isn't settled.
//
//tier:soak MySQL|MariaDB
func TestRangesHaveEachRowOnceWithAnyTypeOfKey(t *testing.T) {
	onServers(t, func(t *testing.T, system string, db *inputDatabase) {
		if system == "PostgreSQL" {
			db.exec(t, `CREATE TYPE mood AS ENUM ('sad', 'fine', 'great'); CREATE DOMAIN mood_domain AS mood; CREATE DOMAIN positive AS int NOT NULL CHECK (VALUE > 0);
				CREATE TYPE pair AS (a int, b text); CREATE SCHEMA hidden; CREATE EXTENSION citext SCHEMA hidden`)
		}

		for n, typ := range keyTypes[system] {
			values := strings.Split(typ.values, "|")
			var rows []string
			for i, value := range values {
				rows = append(rows, fmt.Sprintf("(%d, 1, 1, %s)", 2*i+1, value), fmt.Sprintf("(%d, 1, 2, %s)", 2*i+2, value))
			}

			table, column := fmt.Sprint("t", n), []string{"k", "same"}[n%2]
			db.exec(t, "CREATE TABLE "+table+" (n int, same int, part int, k "+typ.sql+", PRIMARY KEY (k, part))", "INSERT INTO "+table+" VALUES "+strings.Join(rows, ", "))
			in := newSplitInput(t, db.writerURL, fmt.Sprintf("table: %s, order_column: %s, delete_after_read: true, partitions: %d", table, column, len(values)+1))
			sizes := in.expectOnce(typ.sql, in.split(), 1, len(rows))
			if slices.Max(sizes) > 2 && !strings.Contains(typ.sql, "700") { // such keys are too long for a boundary
				t.Errorf("%s: ranges have %v rows", typ.sql, sizes)
			}
		}
	})
}

// numbersSQL selects n from 1 to 10,000.
const numbersSQL = `(SELECT 1 + a.d + 10*b.d + 100*c.d + 1000*e.d AS n FROM digits a, digits b, digits c, digits e) numbers`

func createDigits(t *testing.T, db *inputDatabase) {
	db.exec(t, "CREATE TABLE digits (d int)", "INSERT INTO digits VALUES (0), (1), (2), (3), (4), (5), (6), (7), (8), (9)")
}

//tier:soak MySQL|PostgreSQL
func TestRangesAreEvenDespiteGapsSkewAndWrongStatistics(t *testing.T) {
	onServers(t, func(t *testing.T, system string, db *inputDatabase) {
		createDigits(t, db)
		db.exec(t, "CREATE TABLE t (n int, id bigint PRIMARY KEY)", "INSERT INTO t SELECT n, CASE WHEN n < 9000 THEN n - 50 ELSE n * 100000000000000 END FROM "+numbersSQL)
		if system == "PostgreSQL" {
			db.exec(t, "ANALYZE t", "UPDATE pg_class SET reltuples = 1e9 WHERE relname = 't'")
		}

		for _, keys := range []string{"table: t", `table: t, select_query: "SELECT * FROM t"`} {
			in := newSplitInput(t, db.readerURL, keys+", cursor_column: id, partitions: 2")
			if sizes := in.expectOnce(keys, in.split(), allBatches, 10_000); slices.Min(sizes) < 3000 {
				t.Errorf("%s: ranges have %v rows", keys, sizes)
			}
		}
	})
}

func TestRangesOfASmallTableTakeLaterRowsOnBothSides(t *testing.T) {
	onServers(t, func(t *testing.T, _ string, db *inputDatabase) {
		db.exec(t, "CREATE TABLE t (n int PRIMARY KEY)")
		in := newSplitInput(t, db.writerURL, "table: t, order_column: n, delete_after_read: true, partitions: 4")
		ofNone := in.split()
		listed, err := in.Partitions(t.Context())
		if !slices.EqualFunc(listed, ofNone, func(a, b connectors.Partition) bool { return a.ID == b.ID }) {
			t.Fatalf("listed %v, %v, but split into %v", listed, err, ofNone)
		}

		db.exec(t, "INSERT INTO t VALUES (2), (4)")
		ofTwo := in.split()

		db.exec(t, "INSERT INTO t VALUES (1), (3), (5)")
		in.expectOnce("split when empty", ofNone, 1, 5)
		in.expectOnce("split with two rows", ofTwo, allBatches, 5)
		in.expectOnce("drained", ofTwo, 1, 0)
	})
}

func TestARangeResumesWithinItsBoundaries(t *testing.T) {
	onServers(t, func(t *testing.T, _ string, db *inputDatabase) {
		db.exec(t, "CREATE TABLE t (tenant int, n int, PRIMARY KEY (tenant, n))", "INSERT INTO t VALUES (1,1), (1,2), (1,3), (1,4), (1,5), (2,6), (2,7), (2,8), (2,9)")
		in := newSplitInput(t, db.readerURL, "table: t, cursor_column: tenant, partitions: 3")
		in.spec.BatchSize = 1
		middle := in.split()[1]

		first, position := in.read(middle, message.Position{}, 1)
		rest, _ := in.read(middle, position, allBatches)
		if got := fmt.Sprint(first, rest); got != "[4] [5 6]" {
			t.Errorf("read %s", got)
		}
	})
}

// Cancelling a query closes its connection, and the next Read opens another one.
func TestARangeKeepsItsBoundariesAfterACancelledRead(t *testing.T) {
	t.Parallel()
	db := newInputDatabase(t, "PostgreSQL")
	db.exec(t, "CREATE TABLE t (n int PRIMARY KEY)", "INSERT INTO t VALUES (1), (2)")
	in := newSplitInput(t, db.readerURL, "table: t, cursor_column: n, partitions: 2")
	reader, err := in.open(in.split()[0], message.Position{})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	db.exec(t, "BEGIN", "LOCK TABLE t")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := reader.Read(ctx)
		ended <- err
	}()
	harness.Eventually(t, 20*time.Second, func() error {
		return db.admin.QueryRowContext(t.Context(), "SELECT 1 FROM pg_locks WHERE relation = 't'::regclass AND NOT granted").Scan(new(int))
	})
	cancel()
	<-ended
	db.exec(t, "COMMIT")

	batch, err := reader.Read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer batch.Release()

	if batch.Len() != 1 {
		t.Errorf("%d rows, want 1", batch.Len())
	}
}

// A row without a key is told apart by its place on disk, which an update changes.
func TestAnUpdateDoesNotMoveARowWithoutAKeyToAnotherRange(t *testing.T) {
	t.Parallel()
	db := newInputDatabase(t, "PostgreSQL")
	db.exec(t, "CREATE TABLE t (n int, day int)", "INSERT INTO t VALUES (1, 1), (2, 1), (3, 1), (4, 2)")
	in := newSplitInput(t, db.readerURL, "table: t, cursor_column: day, partitions: 2")
	partitions := in.split()

	first, _ := in.read(partitions[0], message.Position{}, allBatches)
	db.exec(t, "UPDATE t SET n = n")
	second, _ := in.read(partitions[1], message.Position{}, allBatches)
	if got := fmt.Sprint(first, second); got != "[1 2 3] [4]" {
		t.Errorf("read %s", got)
	}
}

func TestRangesThatNoLongerFitAreRefused(t *testing.T) {
	t.Parallel()
	db := newInputDatabase(t, "PostgreSQL")
	db.exec(t, "CREATE TABLE t (n int, k int, PRIMARY KEY (k, n))", "INSERT INTO t VALUES (1, 9), (2, 10), (3, 11)")
	whole, in := newSplitInput(t, db.readerURL, "table: t, cursor_column: k"), newSplitInput(t, db.readerURL, "table: t, cursor_column: k, partitions: 3")
	partitions := in.split()

	// The route has changed, and discovery hasn't replaced its partitions yet.
	_, err := in.open(connectors.Partition{ID: "t"}, message.Position{})
	expectErrorWith(t, err, "earlier version of the route")
	_, err = whole.open(partitions[0], message.Position{})
	expectErrorWith(t, err, "earlier version of the route")

	// Another cluster has chosen other ranges.
	recorded, _ := in.Identify(t.Context(), partitions[1], "")
	if _, err := in.Identify(t.Context(), partitions[1], recorded); err != nil {
		t.Error(err)
	}

	db.exec(t, "INSERT INTO t VALUES (4, 1), (5, 2), (6, 3)")
	_, err = in.Identify(t.Context(), in.split()[1], recorded)
	expectErrorWith(t, err, "another range")

	db.exec(t, "ALTER TABLE t ALTER k TYPE text")
	_, err = in.open(partitions[1], message.Position{})
	expectErrorWith(t, err, "its ranges overlap")

	db.exec(t, "ALTER TABLE t DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (n)")
	_, err = in.open(partitions[0], message.Position{})
	expectErrorWith(t, err, "now sorted by")
}

func TestRangesOfAColumnThatMayChangeWarnIfTheOutputUpdates(t *testing.T) {
	t.Parallel()
	db := newInputDatabase(t, "PostgreSQL")
	db.exec(t, "CREATE TABLE t (n int PRIMARY KEY, updated_at timestamptz)")
	for column, want := range map[string]int{"n": 0, "updated_at": 1} {
		in := newSplitInputOf(t, fmt.Sprintf("input: {sqlx: {url: %q, table: t, cursor_column: %s, partitions: 2}}\noutput: {sqlx: {url: %[1]q, table: u, columns: auto, key: n}}", db.readerURL, column))
		if warnings, err := in.Source.(connectors.Warner).Warnings(t.Context()); err != nil || len(warnings) != want {
			t.Errorf("%s: %q, %v", column, warnings, err)
		}
	}
}
