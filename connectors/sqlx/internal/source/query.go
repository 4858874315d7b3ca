package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/repeated"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/message"
)

// queryName is the name of the partition of a query, and of the table of its rows.
const queryName = "query"

// querySource reads the result of one SELECT, in a read-only transaction.
type querySource struct {
	database *source
	table    atomic.Pointer[message.Table] // of the last result
}

// Partitions implements connectors.Source.
func (s *querySource) Partitions(context.Context) ([]connectors.Partition, error) {
	partition := connectors.Partition{ID: queryName, PartSource: queryName}
	if s.database.cfg.Dialect() == dialect.SQLite {
		partition.Node = s.database.node
	}

	return []connectors.Partition{partition}, nil
}

// Identify implements connectors.Source. Positions identify the result.
func (s *querySource) Identify(ctx context.Context, _ connectors.Partition, _ string) (string, error) {
	return "", s.Check(ctx)
}

// Connect implements connectors.Connector.
func (s *querySource) Connect(ctx context.Context) error { return s.Check(ctx) }

// Check implements connectors.Source. The server checks the query, but doesn't run it.
func (s *querySource) Check(ctx context.Context) error {
	result := s.newResult()
	defer result.close()

	return s.wrapError(result.prepare(ctx))
}

// Open implements connectors.Source.
func (s *querySource) Open(_ context.Context, claim connectors.Claim) (connectors.Reader, error) {
	// The position is that of the slowest output, so the rows that only the others have can't be compared.
	if claim.Resumed && !claim.Rewound && len(s.database.spec.Outputs()) > 1 {
		return nil, s.resumeError("it has several outputs, which may have different rows by now")
	}

	return newQueryReader(s, claim)
}

// ResultTable returns the columns once the query has run, even if it had no rows.
func (s *querySource) ResultTable() *message.Table { return s.table.Load() }

// Close implements connectors.Source.
func (s *querySource) Close() error { return s.database.Close() }

func (s *querySource) newResult() queryResult {
	query, _ := syntax.ParseSelect(s.database.cfg.Query, s.database.cfg.Dialect()) // New has checked it
	if client, ok := s.database.client.(*postgres.Client); ok {
		return newPostgresResult(s.database, client, query)
	}

	return newSQLResult(s.database, query)
}

func (s *querySource) resumeError(why string) error {
	return connectors.Permanent(fmt.Errorf("route %s: %s: cannot resume the query: %s", s.database.spec.Name, s.database.cfg.Dialect(), why),
		remedy.QueryInterrupted(s.database.spec))
}

// wrapError lets a run retry only after a lost connection, since a query that failed may be expensive.
func (s *querySource) wrapError(err error) error {
	const (
		postgresReadOnly, mysqlReadOnly           = "25006", 1792
		tooManyConnections, shutdown, killedByDBA = 1040, 1053, 1927
	)

	if _, ok := errors.AsType[*connectors.Error](err); err == nil || ok || errors.Is(err, context.Canceled) {
		return err
	}

	class, isAnswer := postgres.Classify(err), postgres.Code(err) != "" || mysql.Code(err) != 0
	wrapped := fmt.Errorf("route %s: %s: run the query: %w", s.database.spec.Name, s.database.cfg.Dialect(), postgres.ShortenConnectError(err))
	switch {
	case postgres.Code(err) == postgresReadOnly, mysql.Code(err) == mysqlReadOnly:
		return connectors.Permanent(wrapped, "a query may only read")
	case errors.Is(err, repeated.ErrName), s.database.cfg.Dialect() == dialect.SQLite, postgres.Code(err) == postgres.CodeProtocol:
	case !isAnswer, class == postgres.ClassConnection, class == postgres.ClassSuspect,
		slices.Contains([]int{tooManyConnections, shutdown, killedByDBA}, int(mysql.Code(err))):
		return connectors.Connection(wrapped)
	}

	return connectors.Permanent(wrapped, "")
}
