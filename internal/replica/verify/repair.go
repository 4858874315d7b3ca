package verify

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/audits"
)

const (
	// repairAttempts is more than 1, since a repair may overwrite a newer change of the running sync.
	repairAttempts = 3
	// maxRefusals bounds the search for the writes that the target accepts, in each batch.
	maxRefusals = 500
)

// refuseRepair says why the differences of the table must be left alone, or returns "".
func (c *comparison) refuseRepair() string {
	switch {
	case c.lapse == SyncBehind:
		return "the sync may still bring these changes; let it catch up"
	case c.lapse == SyncStopped && !c.hasKey():
		return "the table has no key, so the sync might apply the same changes again; start the sync first"
	case c.lapse == SyncStopped && c.hasCascades[c.Name]:
		return "the sync needs its present rows to apply cascades; start the sync first"
	}

	return ""
}

// repairDamaged repairs the tables that wait for it, and compares their rows again.
func (v *verifier) repairDamaged(ctx context.Context) error {
	tables := v.damaged
	v.damaged = nil
	for attempt := 0; attempt < repairAttempts && len(tables) > 0; attempt++ {
		r := repairer{verifier: v}
		for _, c := range tables {
			if err := r.addTable(ctx, c); err != nil {
				return fmt.Errorf("repair %s: %w", c.Name, err)
			}
		}

		if err := r.flush(ctx); err != nil {
			return fmt.Errorf("repair: %w", err)
		}

		for _, c := range tables {
			if err := c.checkRepair(ctx); err != nil {
				return fmt.Errorf("compare %s after its repair: %w", c.Name, err)
			}
		}

		tables = slices.DeleteFunc(tables, func(c *comparison) bool { return len(c.differences) == 0 || c.refuseRepair() != "" || !r.hasWritten })
	}

	return nil
}

// endAlerts removes the differences that audits have found in tables that are equal now.
func (v *verifier) endAlerts(ctx context.Context, tables []TableReport) error {
	for _, table := range tables {
		if !table.IsClean() {
			continue
		}

		if err := audits.ForgetDifference(ctx, v.session, table.Name); err != nil {
			return fmt.Errorf("note that %s is repaired: %w", table.Name, err)
		}
	}

	return nil
}

// checkRepair keeps the differences that are left. It reads the source first, since the target may now have a
// row that the source had before the repair and no longer has.
func (c *comparison) checkRepair(ctx context.Context) (err error) {
	if err := c.refresh(ctx, c.source, c.differences); err != nil {
		return err
	}

	for _, s := range c.differences {
		s.still = 0
	}

	if c.differences, err = c.confirm(ctx, c.differences, stillRounds); err != nil {
		return err
	}

	var left int64
	for _, s := range c.differences {
		_, rows := s.kind()
		left += rows
	}

	switch c.report.Repaired = max(0, c.report.Found()-left); {
	case left == 0:
		c.report.Refusal = ""
	case c.report.Refusal == "":
		c.report.Refusal = "they still differ after they were written; look for a trigger or a column type that changes values"
	}

	return nil
}

// write is one step of a repair. A delete has a row in the target's form, and all others one in the source's.
type write struct {
	table *comparison
	row   db.Row
}

// repairer collects writes of several tables, and applies them in batches.
type repairer struct {
	*verifier
	deletes, upserts []write
	bytes            int64
	refusals         int
	hasWritten       bool
}

func (r *repairer) addTable(ctx context.Context, c *comparison) error {
	// Other tables were compared meanwhile. A row that has changed since then needs a new look.
	if err := c.refreshBoth(ctx, c.differences); err != nil {
		return err
	}

	var wanted []*suspect
	for _, s := range c.differences {
		var err error
		switch kind, rows := s.kind(); {
		case s.still == 0:
		case kind == KindExtra && c.hasKey() && s.source.rows > 0:
			c.report.Refusal = "the target has several rows with one key"
		case kind == KindExtra:
			err = r.repeat(ctx, &r.deletes, write{c, c.target.unpackKey(s.target.key)}, rows)
		case !c.hasKey():
			err = r.repeat(ctx, &r.upserts, write{c, c.source.unpackKey(s.source.key)}, rows)
		default:
			wanted = append(wanted, s)
		}

		if err != nil {
			return err
		}
	}

	return r.addRowsOfSource(ctx, c, wanted)
}

// repeat adds a write several times, which a table without a key needs for its equal rows.
func (r *repairer) repeat(ctx context.Context, writes *[]write, next write, times int64) error {
	for range times {
		*writes = append(*writes, next)
		if r.bytes += rowBytes(next.row); r.bytes < r.Memory/2 {
			continue
		}

		if err := r.flush(ctx); err != nil {
			return err
		}
	}

	return nil
}

// addRowsOfSource reads the rows only now, since a suspect has no more than its key.
func (r *repairer) addRowsOfSource(ctx context.Context, c *comparison, wanted []*suspect) error {
	for len(wanted) > 0 {
		count := 0
		for ; count < len(wanted) && r.bytes < r.Memory/2; count++ {
			r.bytes += wanted[count].source.bytes
		}

		err := c.readSource(ctx, wanted[:count], func(_ *suspect, row db.Row) { r.upserts = append(r.upserts, write{c, cloneRow(row)}) })
		if wanted = wanted[count:]; err == nil && len(wanted) > 0 {
			err = r.flush(ctx)
		}

		if err != nil {
			return err
		}
	}

	return nil
}

func cloneRow(row db.Row) db.Row {
	cloned := make(db.Row, len(row))
	for i, value := range row {
		cloned[i] = bytes.Clone(value)
	}

	return cloned
}

// flush deletes first, which frees unique values. But a row that is still referenced can go only after the
// other writes, so it takes turns while that helps. What is left shows up in the next comparison.
func (r *repairer) flush(ctx context.Context) (err error) {
	deletes, upserts := r.deletes, r.upserts
	r.deletes, r.upserts, r.bytes, r.refusals = nil, nil, 0, 0
	if err := r.recheckRules(ctx, upserts); err != nil {
		return err
	}

	for before := -1; len(deletes)+len(upserts) != before; {
		before = len(deletes) + len(upserts)
		if deletes, err = r.apply(ctx, deletes, true); err != nil {
			return err
		}

		if upserts, err = r.apply(ctx, upserts, false); err != nil {
			return err
		}
	}

	return nil
}

// apply commits writes in one call, so that foreign keys between them don't matter. If the target refuses
// that, it tries each half. It returns the writes that are left.
func (r *repairer) apply(ctx context.Context, writes []write, areDeletes bool) (refused []write, err error) {
	if len(writes) == 0 || r.refusals >= maxRefusals {
		return writes, nil
	}

	if err = r.session.Apply(ctx, makeSets(writes, areDeletes)); err == nil {
		err = r.session.Commit(ctx, db.Update{})
	}

	if !isRefusal(err) {
		r.hasWritten = true
		return nil, err
	}

	if err := r.session.Rollback(ctx); err != nil {
		return nil, err
	}

	if r.refusals++; len(writes) == 1 {
		writes[0].table.report.Refusal = err.Error()
		return writes, nil
	}

	first, err := r.apply(ctx, writes[:len(writes)/2], areDeletes)
	if err != nil {
		return nil, err
	}

	second, err := r.apply(ctx, writes[len(writes)/2:], areDeletes)
	return slices.Concat(first, second), err
}

// isRefusal also counts errors that may pass, such as a deadlock with the sync.
func isRefusal(err error) bool {
	if err == nil {
		return false
	}

	class := fault.Classify(err)
	return errors.Is(err, db.ErrOrder) || errors.Is(err, db.ErrValue) || class == fault.ClassData || class == fault.ClassRetryable
}

// makeSets takes writes that are grouped by table.
func makeSets(writes []write, areDeletes bool) (sets []*db.Set) {
	for i, w := range writes {
		if i == 0 || w.table != writes[i-1].table {
			sets = append(sets, &db.Set{Placement: w.table.Placement})
		}

		if set := sets[len(sets)-1]; areDeletes {
			set.From, set.Deletes = w.table.target.table, append(set.Deletes, w.row)
		} else {
			set.Inserts = append(set.Inserts, w.row)
		}
	}

	return sets
}
