//go:build servers

package storm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// readPace is the shortest pause between two reads. A pause also lasts twice as long as the read before it, which
// leaves most of a small machine to the load and the sync.
const readPace = 20 * time.Millisecond

// reader reads the target all the time, and checks each state that it sees.
type reader struct {
	tables   [5]table
	accounts int64
	stop     func()

	mu       sync.Mutex
	findings findings
}

// findings is what a reader has seen so far.
type findings struct {
	// reads counts those after the first copy, and advances those that saw new transactions.
	reads, advances int
	transactions    int64
	hasNewTable     bool
	// err describes the first wrong state. The reader ends there.
	err error
}

func startReader(t *testing.T, url string, tables [5]table, accounts int64) *reader {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	r := &reader{tables: tables, accounts: accounts, stop: func() { cancel(); running.Wait() }}
	t.Cleanup(r.stop)

	running.Go(func() {
		for range wait.Poll(ctx, readPace) {
			if err := r.readUntilCrash(ctx, url); err != nil {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.findings.err = fmt.Errorf("after %d reads of the target: %w", r.findings.reads, err)
				return
			}
		}
	})
	return r
}

func (r *reader) seen() findings {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.findings
}

func (r *reader) hasSeenNewTable() error {
	if !r.seen().hasNewTable {
		return errors.New("the target doesn't have it")
	}

	return nil
}

// readUntilCrash returns nil if the server is away.
func (r *reader) readUntilCrash(ctx context.Context, url string) error {
	conn, err := pgx.Connect(ctx, url+"?max_parallel_workers_per_gather=0&jit=off")
	if err != nil {
		return nil
	}
	defer conn.Close(context.Background())

	for err == nil {
		began := time.Now()
		if err = r.read(ctx, conn); err == nil {
			err = wait.Sleep(ctx, max(readPace, 2*time.Since(began)))
		}
	}

	if conn.IsClosed() || ctx.Err() != nil {
		return nil
	}

	return err
}

func (r *reader) read(ctx context.Context, conn *pgx.Conn) error {
	var hasNewTable bool
	if err := conn.QueryRow(ctx, "SELECT to_regclass($1) IS NOT NULL", r.tables[4].name).Scan(&hasNewTable); err != nil {
		return err
	}

	tables := r.tables[:4]
	if hasNewTable || r.seen().hasNewTable {
		tables = r.tables[:]
	}

	// One statement has one snapshot.
	parts := make([]string, len(tables))
	for i, table := range tables {
		parts[i] = fmt.Sprintf("SELECT %d AS n, count(*) AS rows, coalesce(sum(%s), 0)::float8 AS total FROM %s", i, table.amount, table.name)
	}

	var counts []int64
	var sums []float64
	err := conn.QueryRow(ctx, "SELECT array_agg(rows ORDER BY n), array_agg(total ORDER BY n) FROM ("+strings.Join(parts, " UNION ALL ")+") sums").Scan(&counts, &sums)

	// Until the end of the first copy, the tables are missing, or all of them are empty.
	failure, _ := errors.AsType[*pgconn.PgError](err)
	isMissing, isEmpty := failure != nil && failure.Code == "42P01", err == nil && slices.Max(counts) == 0
	if (isMissing || isEmpty) && r.seen().reads == 0 {
		return nil
	}

	if err != nil {
		return err
	}

	return r.check(counts, sums)
}

// check takes the number of rows and the sum of each table.
func (r *reader) check(counts []int64, sums []float64) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	seen := &r.findings
	switch accounts, transactions := counts[0], counts[3]; {
	case slices.Min(sums) != slices.Max(sums):
		return fmt.Errorf("the sums differ: %.2f, with %d rows", sums, counts)
	case accounts != r.accounts:
		return fmt.Errorf("it has %d accounts, want %d", accounts, r.accounts)
	case transactions < seen.transactions:
		return fmt.Errorf("it went back from %d transactions to %d", seen.transactions, transactions)
	case transactions > seen.transactions:
		seen.advances++
		seen.transactions = transactions
	}

	seen.reads++
	seen.hasNewTable = len(sums) == len(r.tables)
	return nil
}
