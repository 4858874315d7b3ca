package verify

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/relay"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/audits"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/wording"
)

const (
	// auditRate is the bytes per second that an audit reads from the source, unless the sync has a MaxRate.
	auditRate = 10_000_000
	// auditPatience is long, since giving up on a sync that is behind wastes the scans of a table.
	auditPatience = time.Hour
	// auditPace is the usual time between two looks for tables that are due.
	auditPace = 10 * time.Second
	// firstRetry is the pause after an audit that didn't find a table equal. It doubles with each one.
	firstRetry = time.Minute
)

// Auditor compares the tables of a running sync, one at a time. The stored results say which are due, so the next
// owner repeats only the table that was interrupted.
type Auditor struct {
	// Sync needs a Source of its own. A lookup that waits for a lock would block a shared connection.
	Sync   *replica.Sync
	Every  time.Duration
	Values colconv.Settings
}

// Run audits until ctx ends. It logs its errors, and tries again.
func (a Auditor) Run(ctx context.Context, audit *audits.Handle) {
	ctx = relay.WithThrottle(ctx, relay.NewThrottle(cmp.Or(a.Sync.MaxRate, auditRate)))
	for audit.AwaitMigrations(ctx) == nil {
		began := time.Now()
		due, err := a.findDue(ctx)
		pause := max(min(a.Every, auditPace), min(5*time.Since(began), time.Minute)) // the state grows with the number of tables
		for i := 0; err == nil && i < len(due); i++ {
			err = a.auditTable(ctx, audit, due[i])
		}

		if err != nil && ctx.Err() == nil {
			a.Sync.Log.Warn("the audit has failed, and will try again", "error", err)
		}

		_ = wait.Sleep(ctx, pause)
	}
}

// findDue begins with the table that has waited longest.
func (a Auditor) findDue(ctx context.Context) ([]db.Placement, error) {
	status, err := a.Sync.Status(ctx)
	triedAt := map[db.Name]time.Time{}
	for _, table := range status.Tables {
		if last := cmp.Or(table.Audit, &state.AuditResult{}); table.IsFollowed() && a.isDue(last) {
			triedAt[table.Name] = last.TriedAt
		}
	}

	if len(triedAt) == 0 {
		return nil, err
	}

	placements, err := a.Sync.Placements(ctx)
	placements = slices.DeleteFunc(placements, func(table db.Placement) bool {
		_, isDue := triedAt[table.Name]
		return !isDue
	})
	slices.SortFunc(placements, func(a, b db.Placement) int {
		return cmp.Or(triedAt[a.Name].Compare(triedAt[b.Name]), a.Name.Compare(b.Name))
	})

	return placements, err
}

// isDue also holds for a time in the future, so that the clock of an earlier owner can't suspend the audits.
func (a Auditor) isDue(last *state.AuditResult) bool {
	pause := a.Every
	if last.Failures > 0 {
		pause = min(pause, firstRetry<<min(last.Failures-1, 20))
	}

	age := time.Since(last.TriedAt)
	return age >= pause || age < 0
}

func (a Auditor) auditTable(ctx context.Context, audit *audits.Handle, table db.Placement) error {
	report, failure := a.compare(ctx, audit, table)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	result, err := audit.Store(ctx, table.Name, func(result *state.AuditResult) {
		recordAudit(result, report, failure)
		a.advise(result, table, report, failure)
	})
	switch log := a.Sync.Log.With("table", table.Name.String()); {
	case err != nil || result == nil:
	case result.Problem != "":
		log.Warn("the audit could not compare all rows of a table, and will try again", "reason", result.Problem)
	case result.Difference != "":
		log.Error("the target differs from the source", "difference", result.Difference, "fix", result.Fix)
	default:
		log.Info("the audit has found a table equal", "rows", result.Rows)
	}

	return err
}

// advise sets the fix of a result. A repair can't bring a table or a column back.
func (a Auditor) advise(result *state.AuditResult, table db.Placement, report TableReport, failure error) {
	switch report.Name, report.From = table.Name, table.From; {
	case result.Difference == "":
		result.Fix = ""
	case errors.As(failure, new(shapeProblem)):
		result.Fix = adviseRecopy(a.Sync.Advice, table.From)
	case failure == nil:
		result.Fix = Advise(a.Sync.Advice, true, report)
	}
}

// compare returns a shapeProblem only if it is still there when the sync has dealt with all migrations.
func (a Auditor) compare(ctx context.Context, audit *audits.Handle, table db.Placement) (report TableReport, err error) {
	session, err := audit.Connect(ctx)
	if err != nil {
		return report, err
	}
	defer session.Close()

	v := &verifier{
		Options: Options{Values: a.Values, Memory: defaultMemory}, sync: a.Sync, session: session, audit: audit,
		tracker: tracker{source: a.Sync.Source, session: session, patience: auditPatience, state: SyncCurrent},
	}
	if v.rules, err = a.Sync.OpenRules(ctx, session); err != nil {
		return report, err
	}

	defer v.rules.Close()

	first := &comparison{verifier: v, Placement: table, report: &report}
	if err = first.compare(ctx); !errors.As(err, new(shapeProblem)) {
		return report, err
	}

	if err := audit.AwaitMigrations(ctx); err != nil {
		return report, err
	}

	second := &comparison{verifier: v, Placement: table, report: &report}
	if err = second.compare(ctx); errors.As(err, new(shapeProblem)) {
		err = cmp.Or(first.checkSourceVersion(ctx), err)
	}

	return report, err
}

// confirmForAlert keeps the differences that outlast the migrations so far, and more rounds.
func (c *comparison) confirmForAlert(ctx context.Context) (err error) {
	if err := c.audit.AwaitMigrations(ctx); err != nil {
		return err
	}

	for _, s := range c.differences {
		s.still = 0
	}

	rounds := stillRounds
	if c.canLookUpAll(c.differences) {
		rounds = manyRounds
	}

	if c.differences, err = c.confirm(ctx, c.differences, rounds); err != nil {
		return err
	}

	if c.lapse != "" {
		return problem("the sync is too far behind")
	}

	return cmp.Or(c.checkSourceVersion(ctx), c.checkTargetVersion(ctx))
}

func recordAudit(result *state.AuditResult, report TableReport, failure error) {
	result.TriedAt, result.Problem = time.Now().UTC().Truncate(time.Millisecond), ""
	if result.Failures++; failure == nil {
		result.Rows, result.Difference = report.Rows, ""
	}

	switch {
	case errors.As(failure, new(shapeProblem)):
		result.Difference = failure.Error()
	case errors.As(failure, new(lookupError)), errors.Is(failure, db.ErrValue), failure != nil && fault.Classify(failure) == fault.ClassData:
		result.Problem = "some rows could not be read (mqbctl verify shows why)"
	case failure != nil:
		result.Problem = failure.Error()
	case report.Found() > 0 && report.HasMore:
		result.Difference = "at least " + wording.Count(report.Found(), "different row")
	case report.Found() > 0:
		result.Difference = wording.Count(report.Found(), "different row")
	case report.HasMore:
		result.Problem = string(errAltered)
	case report.Busy > 0:
		result.Problem = wording.Count(report.Busy, "row") + " changed too often to be compared"
	default:
		result.EqualAt, result.Failures = result.TriedAt, 0
	}
}
