package replica

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// estimateTimeout keeps a source that hangs from delaying an error.
const estimateTimeout = 3 * time.Second

// refusedError is a db.ErrOrder that no other order avoids. Its table is nil for the rows of a new copy.
type refusedError struct {
	error
	table *db.Table
}

func (e refusedError) Unwrap() error { return e.error }

func explainOrder(err error, table *db.Table) error {
	if !errors.Is(err, db.ErrOrder) {
		return err
	}

	return fault.Permanent(refusedError{err, table}, "")
}

// advise adds the remedy to the error of a run. The two sides can't, since only the run knows which tables were copied,
// and under which names.
func (r *run) advise(ctx context.Context, err error) error {
	if r.state == nil {
		return err
	}

	refused, isRefused := errors.AsType[refusedError](err)
	missing, isMissing := errors.AsType[*db.MissingError](err)
	switch unfit := db.TableToChange(err); {
	case fault.Classify(err) == fault.ClassGap:
		return r.sync.explainGap(ctx, r.state, err)
	case errors.Is(err, db.ErrUnreadable):
		return extendHint(err, remedy.SyncStuck(r.sync.Advice, r.sync.estimate(ctx, r.state)))
	case isRefused && refused.table == nil:
		return extendHint(err, remedy.SyncConstraintRefuses(r.sync.Advice, remedy.Tables{}))
	case isRefused:
		return extendHint(err, remedy.SyncConstraintRefuses(r.sync.Advice, r.sync.estimate(ctx, r.state, refused.table.Name)))
	case isMissing && r.state.tables[missing.Table] != nil && r.state.tables[missing.Table].Live != nil:
		return extendHint(err, remedy.SyncTableDamaged(r.sync.Advice, r.sync.estimate(ctx, r.state, r.state.tables[missing.Table].Live.Name)))
	case unfit == nil: // a first copy that is still reading needs no remedy either, since it gets the new value
	case r.state.followedByID()[unfit.ID] != nil:
		return extendHint(err, remedy.SyncValueUnfit(r.sync.Advice, r.sync.estimate(ctx, r.state, r.state.followedByID()[unfit.ID].Live.Name)))
	case r.state.has(func(table *tableState) bool { return table.isLoaded() && table.copy.Table.ID == unfit.ID }):
		return extendHint(err, remedy.SyncValueUnfit(r.sync.Advice, r.sync.estimate(ctx, r.state)))
	}

	return err
}

func (s *Sync) explainGap(ctx context.Context, known *state, err error) error {
	return extendHint(err, remedy.SyncLogLost(s.Advice, s.estimate(ctx, known)))
}

// extendHint returns an error whose only hint is that of err, followed by some advice.
func extendHint(err error, advice string) error {
	if inner, ok := errors.AsType[*fault.Error](err); ok && inner.Hint != "" {
		return fault.WithHint(hintlessError{err, inner.Hint}, inner.Hint+"; "+advice)
	}

	return fault.WithHint(err, advice)
}

type hintlessError struct {
	cause error
	hint  string
}

func (e hintlessError) Error() string {
	return strings.Replace(e.cause.Error(), " ("+e.hint+")", "", 1)
}
func (e hintlessError) Unwrap() error { return e.cause }

// estimate describes a new copy of some tables of the source, or without names of all. It reads only the catalog.
func (s *Sync) estimate(ctx context.Context, known *state, names ...db.Name) (copied remedy.Tables) {
	for _, name := range names {
		copied.Names = append(copied.Names, name.String())
	}

	ctx, cancel := context.WithTimeout(ctx, estimateTimeout)
	defer cancel()

	tables, _ := s.Source.Tables(ctx) // the advice holds without a number
	for _, table := range tables {
		if slices.Contains(names, table.Name) || len(names) == 0 && known.scope.Selection.HasTable(table.Name) {
			copied.Rows += table.Rows
		}
	}

	return copied
}

// RecopyCost says what Recopy costs.
func (s *Sync) RecopyCost(ctx context.Context, patterns []string) (cost string, err error) {
	err = s.store().withState(ctx, func(_ db.Session, known *state) error {
		var names []db.Name
		for _, table := range known.sorted(func(table *tableState) bool { return table.isNamedBy(patterns) }) {
			names = append(names, table.Live.Name)
		}

		cost = s.estimate(ctx, known, names...).Cost()
		return nil
	})
	return cost, err
}

func (t *tableState) isNamedBy(patterns []string) bool {
	return t.Live != nil && !t.IsGone && matchesAny(patterns, t.Live.Name)
}
