package mysqltarget

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/schema/mysqlschema"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
)

// A table has the early parts of package mysqlschema only to shorten the finish. They give way whenever they are outdated, or
// keep the target from taking a row or a migration of the source.

var (
	// codesOfChecks mean that a check refuses a row, in MySQL and in MariaDB.
	codesOfChecks = []uint16{3819, 4025}
	// codesOfCounters mean that AUTO_INCREMENT needs another type, or an index.
	codesOfCounters = []uint16{1063, 1075}
)

// findEarly returns nil if a table gets no early parts.
func (s *session) findEarly(staged db.Staged) *mysqlschema.Early {
	_, hasRefused := s.target.refusedCopies.Load(staged.Name)
	return mysqlschema.FindEarly(staged.From, !hasRefused)
}

// loosen removes some early parts of a table, and reports whether it had any.
func (s *session) loosen(ctx context.Context, table db.Name, isChosen mysqlschema.Loosening) (bool, error) {
	if s.touched[table] {
		return false, db.ErrTouched
	}

	conn, err := s.OpenConn(ctx)
	if err != nil {
		return false, err
	}
	defer conn.Close()

	create, err := mysqlschema.ShowExactly(ctx, conn, table)
	statements := mysqlschema.Loosen(table, create, s.server.isMariaDB, isChosen)
	if err != nil || len(statements) == 0 {
		return false, err
	}

	s.Log.Info("a table loses checks or computed columns until sync finish, which may then rebuild it", "table", table.String())
	return true, s.Execute(ctx, strings.Join(statements, "; "))
}

// loosenBefore removes the early parts that an alteration would spoil without an error. AUTO_INCREMENT turns NULL into a
// number, and a generated column is known by its name.
func (s *session) loosenBefore(ctx context.Context, table *sqltarget.Table, change db.Alteration) error {
	if change.Kind != db.AllowNull && change.Kind != db.RenameColumn {
		return nil
	}

	_, err := s.loosen(ctx, table.Name, func(part binlog.Item) bool {
		return strings.EqualFold(part.Name, change.Name) && (part.IsGenerated || change.Kind == db.AllowNull)
	})
	return err
}

// alterLoosely calls alter again if the server has refused it, and the table had early parts that may be the reason.
func (s *session) alterLoosely(ctx context.Context, table db.Name, alter func() error) error {
	refusal := alter()
	if code := mysql.Code(refusal); code == 0 || code == mysql.CodeLockTimeout || code == mysql.CodeDeadlock {
		return refusal
	}

	isLoosened, err := s.loosen(ctx, table, func(part binlog.Item) bool {
		return mysqlschema.Counters(part) == slices.Contains(codesOfCounters, mysql.Code(refusal))
	})
	if err != nil || !isLoosened {
		return cmp.Or(err, refusal)
	}

	return alter()
}

func isRefusal(err error) bool { return err != nil && fault.Classify(err) == fault.ClassPermanent }

// Load implements db.Session. Other sessions may be loading the same table, so it is copied again instead of being loosened.
func (s *session) Load(ctx context.Context, staged db.Staged, rows db.Rows) (int64, error) {
	count, err := s.Session.Load(ctx, staged, rows)
	if !isRefusal(err) {
		return count, err
	}

	create, _ := s.catalog().ShowCreate(ctx, staged.Staging.Schema, staged.Staging.Table) // err says more
	if len(mysqlschema.Loosen(staged.Staging, create, s.server.isMariaDB, func(part binlog.Item) bool { return !mysqlschema.Counters(part) })) == 0 {
		return 0, err
	}

	s.target.refusedCopies.Store(staged.Name, true)
	return 0, fmt.Errorf("%w: a check or a generated column may have refused a row: %v", db.ErrInterrupted, err)
}

// Apply implements db.Session.
func (s *session) Apply(ctx context.Context, sets []*db.Set) error {
	s.refusal = s.Session.Apply(ctx, sets)
	return s.refusal
}

// Replace implements db.Session.
func (s *session) Replace(ctx context.Context, tables []db.Staged) error {
	s.refusal = s.Session.Replace(ctx, tables)
	return s.refusal
}

// Rollback implements db.Session. If the last write was refused, its table is loosened for the next attempt.
func (s *session) Rollback(ctx context.Context) error {
	refusal, code := s.refusal, mysql.Code(s.refusal)
	s.refusal = nil
	if err := s.Session.Rollback(ctx); err != nil || s.term == 0 || !isRefusal(refusal) || code == mysql.CodeDuplicate || code == codeDuplicateInName {
		return err
	}

	isChosen := mysqlschema.Generated
	if slices.Contains(codesOfChecks, code) {
		isChosen = mysqlschema.Checks
	}

	_, err := s.loosen(ctx, s.lastTouched, isChosen)
	return s.Wrap(err, "alter table", s.lastTouched)
}
