package sqltarget

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

// explainTimeout bounds the time in which Explain looks at the table.
const explainTimeout = 10 * time.Second

// ErrOtherSystem says why an index of the source is left out.
var ErrOtherSystem = errors.New("it is not a plain index on synced columns")

// TableToAlter describes the table of a change. It returns nil if the change has been made already.
func (s *Session) TableToAlter(ctx context.Context, placed db.Placement, change db.Alteration) (*Table, error) {
	if change.Kind == db.RenameTable {
		existing, err := s.db.ReadTable(ctx, formerName(placed, change))
		if existing == nil && err == nil {
			_, err = s.DescribeExisting(ctx, placed.Name)
		}

		return existing, err
	}

	existing, err := s.DescribeExisting(ctx, placed.Name)
	if err != nil {
		return nil, err
	}

	isDone := false
	switch change.Kind {
	case db.AddColumn:
		isDone = existing.Find(placed.From.Columns[change.Column].Name) != nil
	case db.RenameColumn:
		isDone = existing.Find(change.Name) == nil && existing.Find(placed.From.Columns[change.Column].Name) != nil
	case db.AllowNull:
		present := existing.Find(change.Name)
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
func (s *Session) Explain(placed db.Placement, change db.Alteration) string {
	ctx, cancel := context.WithTimeout(context.Background(), explainTimeout)
	defer cancel()

	name := formerName(placed, change)
	existing, _ := s.db.ReadTable(ctx, name)
	if existing == nil {
		existing = &Table{Name: name, Quoted: s.QuotePlaced(name)}
	}

	switch statements, err := s.db.AlterStatements(ctx, existing, placed, change); {
	case err != nil:
		return "-- " + err.Error()
	case len(statements) == 0:
		return "-- nothing to do"
	default:
		return strings.Join(statements, "; ")
	}
}

// FillOf returns the literal that existing rows get in a new column, or "" for NULL.
func (s *Session) FillOf(from *db.Table, i int, to message.Column) (string, error) {
	source := &from.Columns[i]
	if !source.HasFill || source.Fill == nil {
		return "", nil
	}

	fill, err := s.writer.appendValue(nil, from, i, source.Fill, &Column{Column: db.Column{Column: to}})
	return string(fill), err
}

// UnknownAlterationError refuses a change.
func UnknownAlterationError(change db.Alteration) error {
	return fault.Permanent(fmt.Errorf("unknown kind of alteration %d", change.Kind), "")
}

// UniqueWord returns what precedes INDEX in a statement.
func UniqueWord(isUnique bool) string {
	if isUnique {
		return "UNIQUE "
	}

	return ""
}

// WarnOfIndex logs that an index of the source is left out.
func (s *Session) WarnOfIndex(table db.Name, index db.Index, reason error) {
	s.Log.Warn("index left out", "table", table.String(), "index", index.Name, "reason", reason.Error())
}
