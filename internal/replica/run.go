package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/replica/alter"
	"github.com/mqbridge/mqb/internal/replica/audits"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// errReplan ends a round. The next one begins with what was committed.
var errReplan = errors.New("the tables have changed")

// Job describes one run.
type Job struct {
	Owner state.Owner
	// Yields makes the run end with state.ErrTakenOver if the last claim was made by another owner.
	Yields bool
	// Drains makes the run end when the target has everything that the source had at its start.
	Drains bool
	// DrainsAfter does the same for the moment at which it is closed.
	DrainsAfter <-chan struct{}
	// IsChecked means that the caller has shown the warnings of Sync.Check.
	IsChecked bool
	// Gate returns an error if this process may no longer write. It may be nil, like the others.
	Gate func() error
	// CommitGate replaces Gate before a commit, which the target refuses once another run has the term.
	CommitGate func() error
	// OnClaim is called when the run owns the sync.
	OnClaim func()
	// OnPlan is called each time the run has compared the tables with the source. Before the first call,
	// Sync.Status has what an earlier run found.
	OnPlan func()
	// OnCommit gets the rows that were copied or changed, and the position unless they are of a copy. Several
	// goroutines call it.
	OnCommit func(rows int64, position db.Position)
	// SetUnresumable learns whether a table is being copied that the next run would start again.
	SetUnresumable func(isUnresumable bool)
}

// run is one term of a sync.
type run struct {
	sync *Sync
	job  Job
	// These are nil until inspect has read the state. state is the same as term.State.
	state   *state.State
	term    *state.Term
	alterer *alter.Alterer

	findings      *findings
	defaultSchema string
	audit         audits.Handle
	// server is the db.Site.Server of the source.
	server string
	// isInspected has the tables that were checked before the claim.
	isInspected map[db.Name]bool

	// listed has the tables of the last plan, if there are rules.
	listed             []*db.Table
	hasCheckedCascades bool
	// plannedAt is when the tables with problems were last checked, and recheckPace the time until the next check.
	plannedAt   time.Time
	recheckPace time.Duration
}

// Run claims the sync, and then copies and follows until ctx ends or something fails. It makes no
// retries. A later Run continues after the last commit.
func (s *Sync) Run(ctx context.Context, job Job) error {
	r := &run{sync: s, job: job, findings: newFindings()}
	defer func() {
		if r.term != nil {
			r.term.Close()
		}
	}()

	err := r.claim(ctx)
	if err == nil {
		defer r.audit.Start(ctx, r.term, s.Auditor)()
	}

	for err == nil {
		if err = r.runRound(ctx); !errors.Is(err, errReplan) {
			break
		}

		err = r.term.Reload(ctx)
	}

	if fault.Classify(err) == fault.ClassGap {
		r.storeGap(ctx, err)
	}

	return r.nameTables(r.advise(ctx, err))
}

func (r *run) claim(ctx context.Context) error {
	identity, defaultSchema, err := r.sync.Source.Identify(ctx)
	if err != nil {
		return err
	}

	r.defaultSchema = defaultSchema
	if err := r.inspect(ctx); err != nil {
		return err
	}

	inspected := r.state.Slot
	if err := r.term.TakeUnfinished(ctx); err != nil {
		return err
	}

	if r.state.Switching.IsOpen() && r.state.Switching.ID != r.job.Owner.ID {
		r.sync.Fences().LogWarnings(ctx, r.state, true)
	}

	// The previous owner may have begun in between, with another source.
	if r.state.Slot != inspected {
		if _, err := r.requireOwnSides(ctx, r.term.Session); err != nil {
			return err
		}
	}

	if len(r.state.Undo) > 0 { // the check has seen the target before the undo
		r.job.IsChecked = false
	}

	if err := finish.UndoFinalSteps(ctx, r.term); err != nil {
		return err
	}

	if err := r.recheckTarget(ctx); err != nil {
		return err
	}

	if err := r.begin(ctx, identity); err != nil {
		return err
	}

	return r.alterer.AllowNullDates(ctx)
}

// inspect reads the state without disturbing its owner, and decides whether this run may claim it.
func (r *run) inspect(ctx context.Context) error {
	session, err := r.sync.Target.Connect(ctx, 0)
	if err != nil {
		return err
	}
	defer session.Close()

	if r.state, err = state.Load(ctx, session); err != nil {
		return err
	}

	r.prepareTerm()

	switch last := r.state.Owner; {
	case r.state.IsFinished:
		return r.sync.store().FinishedError()
	case last.ID == r.job.Owner.ID && last.Epoch > r.job.Owner.Epoch:
		return &checkpoint.FencedError{Key: r.sync.Name, Epoch: r.job.Owner.Epoch, Stored: last.Epoch}
	case last.ID != r.job.Owner.ID && r.job.Yields:
		return state.ErrOtherOwner
	}

	r.sync.applyExclusions(r.state.Rules)
	placements, err := r.requireOwnSides(ctx, session)
	if err != nil || r.state.Position != "" {
		return err
	}

	r.isInspected = map[db.Name]bool{}
	for _, table := range placements {
		r.isInspected[table.Name] = true
	}

	if r.hasJustPassed(placements) {
		return nil
	}

	grave, err := r.findProblems(ctx, session, placements)
	if err == nil && len(grave) == 0 && !r.job.IsChecked {
		grave, err = r.sync.Schema().Check(ctx, session, r.state)
		grave = slices.DeleteFunc(grave, func(problem db.Problem) bool { return problem.IsWarning })
	}

	if len(grave) == 0 {
		return err
	}

	// The owner may have begun meanwhile, and its rows would look like the user's.
	if later, err := state.Load(ctx, session, state.HeadItem); err != nil {
		return err
	} else if later.Position != "" {
		return r.inspect(ctx)
	}

	return check.StopFor(grave)
}

func (r *run) prepareTerm() {
	s, job := r.sync, r.job
	r.term = s.store().NewTerm(r.state, state.Claim{Owner: job.Owner, Gate: job.Gate, CommitGate: job.CommitGate, OnClaim: job.OnClaim, OnCommit: job.OnCommit})
	r.alterer = &alter.Alterer{Term: r.term, Target: s.Target, Choices: s.Choices, Rules: s.Rules, Log: s.Log, Compare: s.compare, OnAlter: r.audit.Interrupt}
}

// place returns the name of a table in the target.
func (r *run) place(table *db.Table) db.Name { return r.sync.place(table, r.defaultSchema) }

// hasJustPassed reports whether the last Check has found no problem with the same tables. Only one run relies on that.
func (r *run) hasJustPassed(placements []db.Placement) bool {
	passed := r.sync.passed.Swap(nil)
	return r.job.IsChecked && passed != nil && slices.EqualFunc(*passed, placements, func(a, b db.Placement) bool {
		return a.Name == b.Name && a.From.Storage == b.From.Storage && db.HasSameColumns(a.From, b.From)
	})
}

// requireOwnSides returns the tables that it has looked at. If the sync continues, new ones are left to admit.
func (r *run) requireOwnSides(ctx context.Context, session db.Session) (tables []db.Placement, err error) {
	purpose := sides.ToContinue
	if r.startsOver() {
		purpose = sides.ToStartOver
	}

	if r.state.Position != "" && purpose == sides.ToContinue {
		tables = r.sync.sides().OwnedTables(r.state)
	} else if tables, err = r.sync.Placements(ctx); err != nil {
		return nil, err
	}

	found, err := r.sync.sides().Require(ctx, session, r.state, tables, purpose)
	if err != nil {
		return nil, err
	}

	r.server = found.Source.Server
	return tables, r.sync.sides().ProveRelated(ctx, found)
}

// findProblems logs the warnings about some tables, and returns their other problems.
func (r *run) findProblems(ctx context.Context, session db.Session, placements []db.Placement) (grave []db.Problem, err error) {
	problems, err := r.sync.check(ctx, session, r.state, placements)
	for _, problem := range problems {
		if !problem.IsWarning {
			grave = append(grave, problem)
		} else if !r.job.IsChecked || r.state.Position != "" {
			r.sync.Log.Warn(problem.What, "fix", problem.Fix)
		}
	}

	return grave, err
}

// startsOver reports whether an operator has asked for a new start: with a request, or with a reset of the route.
func (r *run) startsOver() bool {
	isReset := r.state.Route == r.job.Owner.ID && r.state.Series != r.job.Owner.Series
	return isReset || sides.NextIntent(r.state) == sides.ToStartOver
}

// begin stores the name of the slot before the source creates it.
func (r *run) begin(ctx context.Context, identity string) error {
	if err := r.saveChoices(); err != nil {
		return err
	}

	if r.startsOver() {
		r.sync.warnOfMissingSlot(ctx, r.state)
		r.startOver()
	}

	if err := r.beginRules(ctx); err != nil {
		return err
	}

	if r.state.Position == "" {
		r.renameSlot()
	}

	r.state.Format, r.state.Identity, r.state.Server, r.state.Route, r.state.Series = state.PlainFormat, identity, r.server, r.job.Owner.ID, r.job.Owner.Series
	switch {
	case r.state.Rules.HasReplacements():
		r.state.Format = state.ReplacingFormat
	case r.state.Rules.HasExclusions():
		r.state.Format = state.ExcludingFormat
	case r.state.Rules.IsActive():
		r.state.Format = state.RuledFormat
	}

	scope := r.sync.Scope
	scope.Selection.ExcludedColumns = r.state.Rules.ExcludedPatterns()
	r.state.Unsaved[state.ScopeItem] = state.Encode(scope)

	return r.commitProven(ctx)
}

// CheckOwner returns nil if the last claim was made by owner. It may be called beside Run.
func (s *Sync) CheckOwner(ctx context.Context, owner state.Owner) error {
	known, err := s.store().Read(ctx, state.OwnerItem)
	if err == nil && (known.Owner.ID != owner.ID || known.Owner.Epoch != owner.Epoch) {
		err = &checkpoint.FencedError{Key: s.Name, Epoch: owner.Epoch, Stored: known.Owner.Epoch}
	}

	return err
}

// runRound copies or follows until the set of tables changes.
func (r *run) runRound(ctx context.Context) error {
	pending, err := r.plan(ctx)
	if err != nil {
		return err
	}

	if r.job.OnPlan != nil {
		r.job.OnPlan()
	}

	if len(pending) == 0 {
		return r.follow(ctx, nil)
	}

	copier, err := r.prepareCopy(ctx, pending)
	if err != nil {
		return err
	}

	if r.job.SetUnresumable != nil && copier.hasUnresumableTable() {
		r.job.SetUnresumable(true)
		defer r.job.SetUnresumable(false)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var copyErr error
	copied := make(chan struct{})
	go func() {
		defer close(copied)
		defer panics.Recover(func(bug error) { copyErr = bug })

		copyErr = copier.run(ctx)
	}()

	if r.state.Has((*state.Table).IsFollowed) && !r.state.Has(state.IsAwaited) {
		if err = r.follow(ctx, copied); errors.Is(err, errReplan) {
			err = r.term.Session.Rollback(ctx) // the copy may need its locks
		}
	}

	if err == nil {
		err = r.awaitCopy(ctx, copied)
	}

	if err != nil {
		cancel()
	}

	if <-copied; err != nil {
		return err
	}

	if copyErr != nil {
		return copyErr
	}

	return errReplan
}
