// Package pgsource is PostgreSQL as the source of a sync: its publications, snapshots and stream, and its part in a finish
// and a switch. Rows have the server's text for each value.
package pgsource

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/schema/pgrestore"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

var _ db.Surveyor = (*source)(nil)

// source implements db.Source.
type source struct {
	postgres.Side
	queries postgres.SharedConn
	// watcher looks for sessions that wait for the others.
	watcher postgres.SharedConn
	// slot is the one that Capture was last given.
	slot atomic.Pointer[string]
	// proven is nil before the first Prove.
	proven atomic.Pointer[provenServer]
	// hasWarned means that Slot.Warnings were returned or logged.
	hasWarned atomic.Bool
	// parsed is pgschema.Source.Parsed.
	parsed sync.Map
	// restored is pgrestore.Restorer.Cache.
	restored pgrestore.Cache
	listings pgschema.Listings
	spare    spareConn
}

// NewSource returns a source that reads a logical replication slot.
func NewSource(options db.Options) (db.Source, error) {
	server, err := postgres.NewSide(options, "source")
	if err != nil {
		return nil, err
	}

	return &source{Side: server}, nil
}

func (s *source) query(ctx context.Context, operation string, run func(*pgx.Conn) error) error {
	return s.queries.Use(ctx, &s.Side, operation, run)
}

func (s *source) Close() error {
	s.queries.Close()
	s.watcher.Close()
	s.spare.keep(nil)
	return nil
}

// minVersion is the first version that publishes partitioned tables, and says whether a slot has lost changes.
const minVersion = 13

func (s *source) Identify(ctx context.Context) (identity, defaultSchema string, err error) {
	err = s.query(ctx, "identify the server", func(conn *pgx.Conn) error {
		if version := postgres.MajorVersion(conn); version < minVersion {
			return fault.Permanent(fmt.Errorf("source: the server has version %d, and a sync needs PostgreSQL %d or later", version, minVersion), "upgrade the server")
		}

		return conn.QueryRow(ctx, "SELECT 'postgres:' || system_identifier || '/' || current_database() FROM pg_control_system()").Scan(&identity)
	})
	return identity, "public", err
}

// beginCatalog lets the server end the snapshot of a frozen process.
const beginCatalog = beginSnapshot + "SET LOCAL idle_in_transaction_session_timeout = '30s'"

// selectedRelations also returns unlogged tables, which can't be synced. All are of one moment.
func (s *source) selectedRelations(ctx context.Context, conn *pgx.Conn) (relations []*postgres.Relation, err error) {
	err = pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{BeginQuery: beginCatalog}, func(pgx.Tx) error {
		oids, err := s.selectedOIDs(ctx, conn)
		if err != nil {
			return err
		}

		if relations, err = postgres.ReadRelations(ctx, conn, s.catalogQuery(oids...)); err != nil {
			return err
		}

		holders, err := postgres.FindHolders(ctx, conn, oids)
		for _, relation := range relations {
			relation.Holders = holders[relation.OID]
		}

		return err
	})
	return relations, err
}

func (s *source) selectedOIDs(ctx context.Context, conn *pgx.Conn) (oids []uint32, err error) {
	var listed []*postgres.Relation
	err = postgres.QueryJSON(ctx, conn, &listed, postgres.UserTablesSQL)
	for _, table := range listed {
		if s.Selection.HasTable(table.FullName()) {
			oids = append(oids, table.OID)
		}
	}

	return oids, err
}

func (s *source) catalogQuery(oids ...uint32) postgres.CatalogQuery {
	return postgres.CatalogQuery{OIDs: oids, Publications: s.publications(), HasLeaves: true, MayPublishLeaves: s.Choices.IsFull(), HasProtection: true}
}

func (s *source) publications() []string {
	if slot := s.slot.Load(); slot != nil {
		return publicationNames(*slot)
	}

	return nil
}

func (s *source) Tables(ctx context.Context) (tables []*db.Table, err error) {
	err = s.queryYielding(ctx, "list the tables", func(ctx context.Context, conn *pgx.Conn) error {
		tables = nil
		relations, err := s.selectedRelations(ctx, conn)
		for _, relation := range relations {
			if !relation.IsUnlogged {
				tables = append(tables, s.describe(relation))
			}
		}

		return err
	})
	return tables, err
}

func (s *source) Now(ctx context.Context) (position db.Position, err error) {
	err = s.query(ctx, "read the end of the log", func(conn *pgx.Conn) error {
		var isFlushed bool
		err := conn.QueryRow(ctx, "SELECT lsn::text, lsn <= pg_current_wal_flush_lsn() FROM pg_current_wal_insert_lsn() lsn").Scan(&position, &isFlushed)
		if err != nil || isFlushed {
			return err
		}

		// A stream reads only what is on disk, and an idle server may leave the rest in memory for long. A
		// transaction with a message, which no table sees, takes it along.
		_, err = conn.Exec(ctx, "BEGIN; SET LOCAL synchronous_commit = local; SELECT pg_logical_emit_message(true, 'mqb', ''); COMMIT")
		return err
	})
	return position, err
}

func (*source) HasReached(position, goal db.Position) bool {
	return capture.LSNOf(string(position)) >= capture.LSNOf(string(goal))
}

// Distance implements db.Measurer.
func (*source) Distance(from, to db.Position) int64 {
	return max(0, int64(capture.LSNOf(string(to)))-int64(capture.LSNOf(string(from))))
}

func (s *source) Lookup(ctx context.Context, table *db.Table, keys []db.Row, each func(db.Row) error) error {
	var arrays postgres.ColumnArrays
	for _, column := range table.Key {
		arrays.Begin(len(keys))
		for _, row := range keys {
			arrays.Add(row[column])
		}
	}

	return s.query(ctx, "read rows of "+table.Name.String(), func(conn *pgx.Conn) error {
		sql := postgres.SelectRows(table, postgres.FromClause(table)) + postgres.WhereKeyIn(table, table.Key, &arrays)
		return s.untilUnlocked(ctx, func() error {
			var batch pgconn.Batch
			batch.ExecParams("SELECT WHERE set_config('lock_timeout', "+briefLockWait+", true) IS NULL", nil, nil, nil, nil)
			batch.ExecParams(sql, arrays.Params(), nil, postgres.BinaryFormat, nil)
			return eachRowOfAll(conn.PgConn().ExecBatch(ctx, &batch), each)
		})
	})
}
