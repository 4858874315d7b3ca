package sqltarget

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/message"
)

// explainTimeout bounds the time in which Explain looks at the table.
const explainTimeout = 10 * time.Second

var errOtherSystem = errors.New("it is not a plain index on synced columns")

// tableToAlter describes the table of a change. It returns nil if the change has been made already.
func (s *session) tableToAlter(ctx context.Context, placed db.Placement, change db.Alteration) (*table, error) {
	if change.Kind == db.RenameTable {
		existing, err := s.db.describe(ctx, formerName(placed, change))
		if existing == nil && err == nil {
			_, err = s.describeExisting(ctx, placed.Name)
		}

		return existing, err
	}

	existing, err := s.describeExisting(ctx, placed.Name)
	if err != nil {
		return nil, err
	}

	isDone := false
	switch change.Kind {
	case db.AddColumn:
		isDone = existing.find(placed.From.Columns[change.Column].Name) != nil
	case db.RenameColumn:
		isDone = existing.find(change.Name) == nil && existing.find(placed.From.Columns[change.Column].Name) != nil
	case db.AllowNull:
		present := existing.find(change.Name)
		isDone = present == nil || present.Nullable
	}

	if isDone {
		return nil, nil
	}

	return existing, nil
}

// formerName returns the name that a table has before a change.
func formerName(placed db.Placement, change db.Alteration) db.Name {
	if change.Kind == db.RenameTable {
		return db.Name{Schema: placed.Name.Schema, Table: change.Name}
	}

	return placed.Name
}

// Explain implements db.Session. It reads the table if it can, since some statements repeat its definition.
func (s *session) Explain(placed db.Placement, change db.Alteration) string {
	ctx, cancel := context.WithTimeout(context.Background(), explainTimeout)
	defer cancel()

	name := formerName(placed, change)
	existing, _ := s.db.describe(ctx, name)
	if existing == nil {
		existing = &table{name: name, quoted: s.quoteTable(name)}
	}

	switch statements, err := s.db.alterStatements(ctx, existing, placed, change); {
	case err != nil:
		return "-- " + err.Error()
	case len(statements) == 0:
		return "-- nothing to do"
	default:
		return strings.Join(statements, "; ")
	}
}

// fillOf returns the literal that existing rows get in a new column, or "" for NULL.
func (s *session) fillOf(from *db.Table, i int, to message.Column) (string, error) {
	source := &from.Columns[i]
	if !source.HasFill || source.Fill == nil {
		return "", nil
	}

	fill, err := s.appendValue(nil, from, i, source.Fill, &column{Column: db.Column{Column: to}})
	return string(fill), err
}

func unknownAlterationError(change db.Alteration) error {
	return fault.Permanent(fmt.Errorf("unknown kind of alteration %d", change.Kind), "")
}

func uniqueWord(isUnique bool) string {
	if isUnique {
		return "UNIQUE "
	}

	return ""
}

func (s *session) warnOfIndex(table db.Name, index db.Index, reason error) {
	s.log.Warn("index left out", "table", table.String(), "index", index.Name, "reason", reason.Error())
}
