package pgsource

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// stampSQL sums up the transactions that have written the users' part of the catalog. Before the slash, it sums up
// the replica identities of published tables. Its second column is a db.View. A table that Citus distributes gets a dependency on it.
const stampSQL = `WITH tables AS (SELECT oid, xmin, relkind, relreplident FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'p', 'i', 'I') AND relpersistence <> 't')
	SELECT concat((SELECT sum(indexrelid::int8) FROM pg_index WHERE (indisprimary OR indisreplident) AND indrelid IN (SELECT prrelid FROM pg_publication_rel)), ' ',
		(SELECT sum(oid::int8 * ascii(relreplident)) FROM tables WHERE relkind = 'r' AND relreplident <> 'd'),
		'/', count(*), ' ', sum(hashtext(xmin::text))), pg_current_wal_insert_lsn() || ' ' || pg_current_snapshot() FROM (
		SELECT xmin FROM tables
		UNION ALL SELECT xmin FROM pg_attribute WHERE attrelid = ANY (ARRAY(SELECT prrelid FROM pg_publication_rel)) AND attnum > 0
		UNION ALL SELECT xmin FROM pg_index WHERE indrelid >= 16384 AND indrelid IN (SELECT oid FROM tables)
		UNION ALL SELECT xmin FROM pg_type WHERE oid >= 16384 AND typtype IN ('e', 'd')
		UNION ALL SELECT xmin FROM pg_enum
		UNION ALL SELECT xmin FROM pg_inherits
		UNION ALL SELECT xmin FROM pg_depend WHERE refclassid = 'pg_extension'::regclass AND refobjid = (SELECT oid FROM pg_extension WHERE extname = 'citus') AND deptype = 'n'
		UNION ALL SELECT xmin FROM pg_namespace
		UNION ALL SELECT xmin FROM pg_publication_rel) written`

// alterersSQL finds out whether one of the transactions $1 has a lock that only a migration takes.
const alterersSQL = `WITH locks AS (SELECT * FROM pg_locks WHERE granted) SELECT EXISTS (SELECT FROM locks own JOIN locks other USING (virtualtransaction)
	WHERE own.transactionid::text::int8 = ANY ($1::int8[]) AND other.locktype IN ('relation', 'object') AND other.mode NOT IN ('AccessShareLock', 'RowShareLock', 'RowExclusiveLock'))`

// renewalPace is how often a stamp is read during a backlog, so that it holds until shortly before a migration.
const renewalPace = time.Second

// stamper implements db.Stamper. A stamp serves while the stream is within the snapshot that it is from.
type stamper struct {
	stamp  string
	readAt time.Time

	mu   sync.Mutex
	seen view
	// unseen has the transactions that seen lacks, and reached is the end of what the stream has returned.
	unseen  []uint32
	reached uint64
}

func (s *stamper) noteBegin(commit uint64, transaction uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.seen.has(commit, transaction) {
		s.unseen = append(s.unseen, transaction)
	}
}

func (s *stamper) noteEnd(end uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reached = end
}

func (s *stamper) read(ctx context.Context, conn *pgx.Conn) error {
	s.mu.Lock()
	unseen, holds := slices.Clone(s.unseen), len(s.unseen) == 0 && s.reached < s.seen.end
	s.unseen = s.unseen[:0]
	s.mu.Unlock()

	if holds && time.Since(s.readAt) < renewalPace {
		return nil
	}

	// The source refuses the updates of a published table without an identity, so that news can't wait for a backlog.
	stamp, seen, err := readStampAfter(ctx, conn, unseen)
	identities, _, _ := strings.Cut(stamp, "/")
	if s.readAt = time.Now(); err != nil || holds && stamp != s.stamp && strings.HasPrefix(s.stamp, identities+"/") {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.stamp, s.seen = stamp, *seen
	return nil
}

// readStampAfter waits for the given transactions, if they have altered tables. The server streams a commit before
// it shows it, and keeps the locks until it does.
func readStampAfter(ctx context.Context, conn *pgx.Conn, transactions []uint32) (stamp string, seen *view, err error) {
	var text db.View
	if err := conn.QueryRow(ctx, stampSQL).Scan(&stamp, &text); err != nil {
		return "", nil, err
	}

	seen = parseView(text)
	hidden := slices.DeleteFunc(transactions, func(transaction uint32) bool { return seen.has(0, transaction) })
	if len(hidden) == 0 {
		return stamp, seen, nil
	}

	for range wait.Poll(ctx, 10*time.Millisecond) {
		var isAltering bool
		if err := conn.QueryRow(ctx, alterersSQL, hidden).Scan(&isAltering); err != nil {
			return "", nil, err
		}

		if !isAltering {
			return readStampAfter(ctx, conn, nil)
		}
	}

	return "", nil, ctx.Err()
}
