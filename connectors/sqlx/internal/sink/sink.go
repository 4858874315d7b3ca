// Package sink commits rows, position and fence in one transaction. commit.go has the steps. PostgreSQL has a
// writer of its own, which uses COPY. MySQL and SQLite share one, which writes literals.
//
// In PostgreSQL, the fence and the COMMIT are one message, so a process can't freeze between them. The others
// send COMMIT only if the UPDATE of the record has matched one row. If the connection breaks in a commit, the
// writer reads the record first: a successor that ended the session looks like a broken network.
//
// An error rolls back the whole transaction. The writer finds the refused row by bisection, in a new
// transaction that is rolled back too. Then on_error applies to the row, and the rest is committed.
//
// A load (load_mode) keeps one transaction open until the input ends, with a savepoint for each group of rows.
// Only its last step has the gate, the fence and the COMMIT.
//
// After a queue, a transaction first inserts the ids of its messages into the inbox, sorted so that two
// consumers can't deadlock. If some exist, it is rolled back and their rows are left out. All partitions of an
// output share the ids, because another one may get the message.
package sink

import (
	"fmt"

	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/tx"
)

// outputVersions are the oldest servers to write to. PostgreSQL's catalog must know generated columns.
var outputVersions = dialect.LowestVersions{Feature: "this output", Postgres: "12", MySQL: "5.7", MariaDB: "10.3"}

// New returns the output that writes to a table.
func New(cfg *config.Endpoint, site connectors.Site) (connectors.Sink, error) {
	if site.Leg == connectors.LegDeadLetters && cfg.CheckApply("key", nil) != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: a dlq stores each dead letter as a row, and applies no changes", site.Spec.Name),
			"remove operation, on_delete, deleted_column and on_truncate from the dlq")
	}

	if letters := cfg.LetterConfig(site); site.Leg == connectors.LegDeadLetters && cfg.FitsTable() || letters != nil && letters.FitsTable() {
		return nil, connectors.Permanent(fmt.Errorf("route %s: %s: a dlq doesn't alter its table", site.Spec.Name, cfg.Dialect()), "remove on_schema_change and column_types from the dlq")
	}

	if cfg.Dialect() != dialect.Postgres {
		return newLiteralSink(cfg, site)
	}

	sink, err := openPostgresSink(cfg, site)
	if err != nil {
		return nil, err
	}

	sink.isDeadLetters = site.Leg == connectors.LegDeadLetters
	if letters := cfg.LetterConfig(site); letters != nil {
		if sink.deadLetters, err = openPostgresSink(letters, site); err != nil {
			return nil, fmt.Errorf("dlq: %w", err)
		}
	}

	return sink, nil
}

// OwnState implements connectors.Type.OwnState. Only an output has tables of mqb's.
func OwnState(keys any, site connectors.Site) []connectors.StateServer {
	c := config.Of(keys)
	if site.Leg == "" || site.Leg == connectors.LegDeadLetters || c.LookupQuery != "" {
		return nil
	}

	return c.StateTables(site, c.TableName(), dialect.TableName{Table: ckpt.DefaultTable}, dialect.TableName{Table: tx.InboxTable})
}
