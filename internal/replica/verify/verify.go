// Package verify compares the tables of a source and its target, and repairs the rows that differ.
//
// Two systems sort keys differently, so rows are never merged in order. A first pass over both sides adds up
// checksums in buckets, by a hash of the key. A second pass collects the keys of the buckets that differ.
//
// These keys are only suspects: the two sides were not read at the same moment, and a scan may miss or repeat a row
// that changes. They are looked up after the sync has passed that moment, and only a row that stays the same and
// still differs is reported.
package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/audits"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/rows/colconv"
)

// The defaults of Options.
const (
	DefaultListed   = 20
	DefaultPatience = 10 * time.Second
	defaultMemory   = 64 << 20
)

// DifferenceBytes is how much the differences of one table may take with the default Options.Memory.
const DifferenceBytes = defaultMemory / differenceShare

// differenceShare is the part of Options.Memory after which the search for differences ends.
const differenceShare = 4

// Options configure Run. The zero value compares, and changes nothing.
type Options struct {
	// Repairs makes the rows that differ equal to those of the source.
	Repairs bool
	// Values are those of the sync. If it rounds, a rounded value is no difference.
	Values colconv.Settings
	// Listed is how many differences of a table the report names.
	Listed int
	// Patience is how long the position of the sync may stand still before the sync counts as stopped.
	Patience time.Duration
	// Memory is about how many bytes the keys of one pass may take.
	Memory int64
	// OnTable is called before a table is compared. It may be nil.
	OnTable func(name db.Name, done, all int)
	// OnRepair is called before a table is repaired. It may be nil.
	OnRepair func(TableReport)
}

// verifier is one call of Run, or one audit of a table.
type verifier struct {
	Options
	sync    *replica.Sync
	session db.Session
	// scanner reads whole tables of the target. It is nil before the first one.
	scanner db.Session
	tracker tracker
	rules   *replica.StoredRules
	audit   *audits.Handle // nil in Run
	phases  map[db.Name]replica.Phase
	// hasCascades is replica.TableStatus.HasCascades.
	hasCascades map[db.Name]bool
	// damaged has the tables that wait for their repair. Linked tables have to be repaired together.
	damaged []*comparison
}

// Run compares all selected tables. It needs no sync between the two sides, and creates nothing in the source.
// Differences are not an error. It ignores the tables and columns that only the target has.
func Run(ctx context.Context, sync *replica.Sync, options Options) (Report, error) {
	options.Listed, options.Patience = cmp.Or(options.Listed, DefaultListed), cmp.Or(options.Patience, DefaultPatience)
	options.Memory = cmp.Or(options.Memory, defaultMemory)
	ctx = relay.WithThrottle(ctx, relay.NewThrottle(sync.MaxRate))

	placements, err := sync.Placements(ctx)
	if err != nil {
		return Report{}, err
	}

	if len(placements) == 0 {
		return Report{}, fault.Permanent(errors.New("no table of the source is selected, or the user can't see any"), "check the patterns for tables, and the database in the URL")
	}

	session, err := sync.Target.Connect(ctx, 0)
	if err != nil {
		return Report{}, err
	}
	defer session.Close()

	if options.Repairs {
		if err := sync.CheckRepair(ctx, session, placements); err != nil {
			return Report{}, err
		}
	}

	v := &verifier{Options: options, sync: sync, session: session}
	if v.rules, err = sync.OpenRules(ctx, session); err != nil {
		return Report{}, err
	}

	defer v.rules.Close()
	defer v.closeScanner()

	if sync.Excluder.Load().HasExclusions() { // the source has just learned them
		if placements, err = sync.Placements(ctx); err != nil {
			return Report{}, err
		}
	}

	status, err := v.readPhases(ctx)
	if err != nil {
		return Report{}, err
	}

	v.tracker = tracker{source: sync.Source, session: session, patience: options.Patience, state: SyncCurrent}
	if status.Slot == "" || status.IsFinished {
		v.tracker.state = SyncNone
	}

	tables, err := v.compareAll(ctx, placements)
	if err == nil {
		err = v.repairDamaged(ctx)
	}

	if err == nil && v.Repairs {
		err = v.endAlerts(ctx, tables)
	}

	return Report{Sync: cmp.Or(v.tracker.lapse, v.tracker.state), Tables: tables}, err
}

func (v *verifier) readPhases(ctx context.Context) (replica.Status, error) {
	status, err := replica.ReadStatus(ctx, v.session)
	v.phases, v.hasCascades = map[db.Name]replica.Phase{}, map[db.Name]bool{}
	for _, table := range status.Tables {
		if !status.IsFinished {
			v.phases[table.Name], v.hasCascades[table.Name] = table.Phase, table.HasCascades
		}
	}

	return status, err
}

func (v *verifier) isCopying(name db.Name) bool {
	phase, isKnown := v.phases[name]
	return isKnown && phase != replica.PhaseFollowing && phase != replica.PhasePartial && phase != replica.PhaseGone
}

// schemaDelay is about how long a sync takes to notice a new table or column that the log doesn't announce.
const schemaDelay = 2 * time.Second

// compareAll gives the tables with a problem a second chance, since the sync may be about to solve it.
func (v *verifier) compareAll(ctx context.Context, placements []db.Placement) ([]TableReport, error) {
	reports := make([]TableReport, len(placements))
	var lastProblem time.Time
	for i, placement := range placements {
		if v.OnTable != nil {
			v.OnTable(placement.Name, i, len(placements))
		}

		if err := v.compareTable(ctx, placement, &reports[i]); err != nil {
			return nil, err
		}

		if reports[i].Problem != "" {
			lastProblem = time.Now()
		}
	}

	if lastProblem.IsZero() {
		return reports, nil
	}

	if err := v.awaitSchemas(ctx, lastProblem); err != nil {
		return nil, err
	}

	for i, placement := range placements {
		if reports[i].Problem == "" {
			continue
		}

		if err := v.compareTable(ctx, placement, &reports[i]); err != nil {
			return nil, err
		}
	}

	return reports, nil
}

func (v *verifier) awaitSchemas(ctx context.Context, since time.Time) error {
	state, err := v.tracker.catchUp(ctx)
	if err == nil && state == SyncCurrent {
		err = wait.Sleep(ctx, schemaDelay-time.Since(since))
	}

	if err == nil {
		_, err = v.readPhases(ctx)
	}

	return err
}

// problem is a reason why a table can't be compared. The other tables still are.
type problem string

func (p problem) Error() string { return string(p) }

// shapeProblem says that the target lacks a table or a column.
type shapeProblem string

func (p shapeProblem) Error() string { return string(p) }
func (p shapeProblem) Unwrap() error { return problem(p) }

const (
	errCopying problem      = "the sync is still copying it"
	errAltered problem      = "it was altered or dropped in the source meanwhile"
	errNoTable shapeProblem = "the target has no such table"
)

func (v *verifier) compareTable(ctx context.Context, placement db.Placement, report *TableReport) error {
	*report = TableReport{Name: placement.Name, From: placement.From}
	c := &comparison{verifier: v, Placement: placement, report: report}

	var found problem
	switch err := c.compare(ctx); {
	case errors.As(err, &found):
		*report = TableReport{Name: placement.Name, Problem: string(found)}
		return nil
	case errors.Is(err, db.ErrInterrupted):
		*report = TableReport{Name: placement.Name, Problem: err.Error()}
		return nil
	case err != nil:
		return fmt.Errorf("compare %s: %w", placement.Name, err)
	}

	v.sync.Log.Info("compared a table", "table", placement.Name.String(), "rows", report.Rows, "different", report.Found())
	if !v.Repairs || len(c.differences) == 0 {
		return nil
	}

	if report.Refusal = c.refuseRepair(); report.Refusal != "" {
		return nil
	}

	if v.OnRepair != nil {
		v.OnRepair(*report)
	}

	v.damaged = append(v.damaged, c)
	var held int64
	for _, table := range v.damaged {
		held += sizeOf(table.differences)
	}

	if held < v.Memory {
		return nil
	}

	return v.repairDamaged(ctx)
}

// comparison is the work on one table.
type comparison struct {
	*verifier
	db.Placement
	report *TableReport
	// hasVersion means that From is that of the first snapshot.
	hasVersion bool
	binding    *rules.Binding

	// described is the table of the target, and positions has its column for each one of the source.
	described      *db.Table
	positions      []int
	source, target *side
	// scansTarget means that the target can't look up some key.
	scansTarget bool

	differences []*suspect
	// lapse is SyncStopped or SyncBehind if a wait for the sync was in vain.
	lapse SyncState
}

func (c *comparison) compare(ctx context.Context) error {
	if c.isCopying(c.Name) {
		return errCopying
	}

	buckets, err := c.findBuckets(ctx)
	if err != nil || len(buckets.open) == 0 {
		return err
	}

	// A sync that has caught up leaves fewer suspects.
	if _, err := c.tracker.catchUp(ctx); err != nil {
		return err
	}

	for len(buckets.open) > 0 && c.hasRoom() {
		if err := c.searchBuckets(ctx, buckets); err != nil {
			return err
		}
	}

	if c.report.HasMore = len(buckets.open) > 0; len(c.differences) == 0 {
		return nil
	}

	if err = c.checkSourceVersion(ctx); err == nil && c.audit != nil {
		err = c.confirmForAlert(ctx)
	}

	if err != nil {
		return err
	}

	// A statement such as ALTER TABLE may have changed rows in a way that only a new copy brings.
	if _, err := c.readPhases(ctx); err != nil {
		return err
	}

	if c.isCopying(c.Name) {
		return errCopying
	}

	return c.listDifferences(ctx)
}
