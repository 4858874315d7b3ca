package replica

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/hook"
)

var (
	// ErrTakenOver means that another owner has claimed the sync since the last run of this one.
	ErrTakenOver = errors.New("another process has taken the sync over")
	// ErrFinished means that the target has become a database of its own.
	ErrFinished = errors.New("this sync was finished, and the target no longer follows the source")

	errOtherOwner = fault.Permanent(ErrTakenOver, "stop the other process, or pause its route")
	// errReplan ends a round. The next one begins with what was committed.
	errReplan = errors.New("the tables have changed")
)

// Job describes one run.
type Job struct {
	Owner Owner
	// Yields makes the run end with ErrTakenOver if the last claim was that of another owner.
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
	// OnPlan is called each time the run has compared the tables with those of the source. Before the first call,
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
	*Sync
	Job
	*state
	session       db.Session
	defaultSchema string
	audit         Audit
	// server is the db.Site.Server of the source.
	server string
	// isInspected has the tables that were checked before the claim.
	isInspected map[db.Name]bool

	// listed has the tables of the last plan, if there are rules.
	listed []*db.Table
	// formerNames has columns under names that only the log has shown. See followLoggedNames.
	formerNames []*db.Table
	// staleTables has what the last round found out, by the ID of the table.
	staleTables map[string]string
	// doubtedTables has those of them that a cascade has outdated, and wholeTables those that need one snapshot, by name.
	doubtedTables, wholeTables map[db.Name]bool
	hasCheckedCascades         bool
	// interruptions has an error for each table that the last copier has given up, by its name.
	interruptions sync.Map
	// lastRefusal is the text of the last error for which a round was repeated.
	lastRefusal     string
	suspectsIndexes bool
	// repeats counts the equal rounds since the last progress.
	repeats map[uint64]int
	// setbacks has the tables whose copies were outdated before they could be published.
	setbacks map[db.Name]setback
	// plannedAt is when the tables with problems were last checked, and recheckPace the time until the next check.
	plannedAt   time.Time
	recheckPace time.Duration
}

// Run claims the sync, and then copies and follows until ctx ends or something fails. It makes no
// retries. A later Run continues after the last commit.
func (s *Sync) Run(ctx context.Context, job Job) error {
	r := &run{Sync: s, Job: job, staleTables: map[string]string{}, repeats: map[uint64]int{}, setbacks: map[db.Name]setback{}}
	r.doubtedTables, r.wholeTables = map[db.Name]bool{}, map[db.Name]bool{}
	defer r.closeSession()

	err := r.claim(ctx)
	if err == nil {
		defer r.startAudit(ctx)()
	}

	for err == nil {
		if err = r.runRound(ctx); !errors.Is(err, errReplan) {
			break
		}

		err = r.reload(ctx)
	}

	if fault.Classify(err) == fault.ClassGap {
		r.storeGap(ctx, err)
	}

	return r.nameTables(r.advise(ctx, err))
}

func (r *run) closeSession() {
	if r.session != nil {
		_ = r.session.Close()
	}
}

func (r *run) claim(ctx context.Context) error {
	identity, defaultSchema, err := r.Source.Identify(ctx)
	if err != nil {
		return err
	}

	r.defaultSchema = defaultSchema
	if err := r.inspect(ctx); err != nil {
		return err
	}

	inspected := r.Slot
	if err := r.takeUnfinished(ctx); err != nil {
		return err
	}

	if r.switching.isOpen() && r.switching.ID != r.Owner.ID {
		r.warnOfFences(ctx, true)
	}

	// The previous owner may have begun in between, with another source.
	if r.Slot != inspected {
		if _, err := r.requireOwnSides(ctx, r.session); err != nil {
			return err
		}
	}

	if err := r.undoFinalSteps(ctx); err != nil {
		return err
	}

	if err := r.recheckTarget(ctx); err != nil {
		return err
	}

	if err := r.begin(ctx, identity); err != nil {
		return err
	}

	return r.allowNullDates(ctx)
}

// takeTerm begins the next term. From then on, the target refuses the commits of all earlier ones.
func (r *run) takeTerm(ctx context.Context) (err error) {
	// A frozen owner may hold the lock of the term, and so may a frozen process that tried to claim it.
	if err := r.Target.EndSessions(ctx, r.term+1); err != nil {
		return err
	}

	if r.session, err = r.Target.Connect(ctx, r.term+1); err != nil {
		return err
	}

	// The previous owner may commit until the claim is stored, so the claim itself writes no position.
	if err := r.session.Commit(ctx, db.Update{Term: r.term, IsClaim: true, Items: map[string][]byte{ownerItem: encode(r.Owner)}}); err != nil {
		return err
	}

	r.term++
	if err := r.Target.EndSessions(ctx, r.term-1); err != nil {
		return err
	}

	if r.OnClaim != nil {
		r.OnClaim()
	}

	return r.reload(ctx)
}

// inspect reads the state without disturbing its owner, and decides whether this run may claim it.
func (r *run) inspect(ctx context.Context) error {
	session, err := r.Target.Connect(ctx, 0)
	if err != nil {
		return err
	}
	defer session.Close()

	if r.state, err = loadState(ctx, session); err != nil {
		return err
	}

	switch last := r.owner; {
	case r.IsFinished:
		return r.errAlreadyFinished()
	case last.ID == r.Owner.ID && last.Epoch > r.Owner.Epoch:
		return &checkpoint.FencedError{Key: r.Name, Epoch: r.Owner.Epoch, Stored: last.Epoch}
	case last.ID != r.Owner.ID && r.Yields:
		return errOtherOwner
	}

	r.applyExclusions(r.rules)
	placements, err := r.requireOwnSides(ctx, session)
	if err != nil || r.Position != "" {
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
	if err == nil && len(grave) == 0 && !r.IsChecked {
		grave, err = r.checkSchema(ctx, session, r.state)
		grave = slices.DeleteFunc(grave, func(problem db.Problem) bool { return problem.IsWarning })
	}

	if len(grave) == 0 {
		return err
	}

	// The owner may have begun meanwhile, and its rows would look like those of the user.
	if later, err := loadState(ctx, session, headItem); err != nil {
		return err
	} else if later.Position != "" {
		return r.inspect(ctx)
	}

	return fault.Permanent(&ProblemsError{grave}, "")
}

// hasJustPassed reports whether the last Check has found no problem with the same tables. Only one run relies on that.
func (r *run) hasJustPassed(placements []db.Placement) bool {
	passed := r.passed.Swap(nil)
	return r.IsChecked && passed != nil && slices.EqualFunc(*passed, placements, func(a, b db.Placement) bool {
		return a.Name == b.Name && a.From.Storage == b.From.Storage && db.HasSameColumns(a.From, b.From)
	})
}

// requireOwnSides returns the tables that it has looked at. If the sync continues, new ones are left to admit.
func (r *run) requireOwnSides(ctx context.Context, session db.Session) (tables []db.Placement, err error) {
	purpose := toContinue
	if r.startsOver() {
		purpose = toStartOver
	}

	if r.Position != "" && purpose == toContinue {
		tables = r.ownedTables(r.state)
	} else if tables, err = r.Placements(ctx); err != nil {
		return nil, err
	}

	found, err := r.requireSides(ctx, session, r.state, tables, purpose)
	if err != nil {
		return nil, err
	}

	r.server = found.source.Server
	return tables, r.proveRelated(ctx, found)
}

// findProblems logs the warnings about some tables, and returns their other problems.
func (r *run) findProblems(ctx context.Context, session db.Session, placements []db.Placement) (grave []db.Problem, err error) {
	problems, err := r.check(ctx, session, r.state, placements)
	for _, problem := range problems {
		if !problem.IsWarning {
			grave = append(grave, problem)
		} else if !r.IsChecked || r.Position != "" {
			r.Log.Warn(problem.What, "fix", problem.Fix)
		}
	}

	return grave, err
}

// startsOver reports whether an operator has asked for a new start: with a request, or with a reset of the route.
func (r *run) startsOver() bool {
	isReset := r.Route == r.Owner.ID && r.Series != r.Owner.Series
	return isReset || r.nextIntent() == toStartOver
}

// begin stores the name of the slot before the source creates it.
func (r *run) begin(ctx context.Context, identity string) error {
	if err := r.saveChoices(); err != nil {
		return err
	}

	if r.startsOver() {
		r.warnOfMissingSlot(ctx)
		r.startOver()
	}

	if err := r.beginRules(ctx); err != nil {
		return err
	}

	if r.Position == "" {
		r.renameSlot()
	}

	r.Format, r.Identity, r.Server, r.Route, r.Series = format, identity, r.server, r.Owner.ID, r.Owner.Series
	switch {
	case r.rules.HasReplacements():
		r.Format = replacingFormat
	case r.rules.HasExclusions():
		r.Format = excludingFormat
	case r.rules.IsActive():
		r.Format = ruledFormat
	}

	scope := r.Scope
	scope.Selection.ExcludedColumns = r.rules.ExcludedPatterns()
	r.unsaved[scopeItem] = encode(scope)

	return r.commitProven(ctx)
}

// connect opens another session of this term. A later owner ends the sessions that exist when it has claimed the
// sync, and the comparison finds those that came afterwards. That fences the steps that no rollback undoes.
func (r *run) connect(ctx context.Context, term uint64) (db.Session, error) {
	session, err := r.Target.Connect(ctx, term)
	if err != nil {
		return nil, err
	}

	stored, _, err := session.State(ctx, ownerItem)
	if err == nil && stored != term {
		err = &checkpoint.FencedError{Key: r.Name, Epoch: term, Stored: stored}
	}

	if err != nil {
		_ = session.Close()
		return nil, err
	}

	return session, nil
}

// reload forgets everything that wasn't committed.
func (r *run) reload(ctx context.Context) error {
	if err := r.session.Rollback(ctx); err != nil {
		return err
	}

	loaded, err := loadState(ctx, r.session)
	if err != nil {
		return err
	}

	if loaded.term != r.term {
		return &checkpoint.FencedError{Key: r.Name, Epoch: r.term, Stored: loaded.term}
	}

	r.state = loaded
	r.applyExclusions(r.rules)

	return nil
}

func (r *run) checkGate() error {
	if r.Gate == nil {
		return nil
	}

	return r.Gate()
}

func (r *run) checkCommitGate() error {
	if r.CommitGate == nil {
		return r.checkGate()
	}

	return r.CommitGate()
}

// CheckOwner returns nil if the last claim was that of owner. It may be called beside Run.
func (s *Sync) CheckOwner(ctx context.Context, owner Owner) error {
	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return err
	}
	defer session.Close()

	known, err := loadState(ctx, session, ownerItem)
	if err == nil && (known.owner.ID != owner.ID || known.owner.Epoch != owner.Epoch) {
		err = &checkpoint.FencedError{Key: s.Name, Epoch: owner.Epoch, Stored: known.owner.Epoch}
	}

	return err
}

// commitIn commits a session of this term.
func (r *run) commitIn(ctx context.Context, session db.Session, term uint64, items map[string][]byte) error {
	if err := r.checkCommitGate(); err != nil {
		return err
	}

	// The process can be paused for any time after the gate. Only the comparison inside the commit fences it.
	hook.At("sync.before-commit")
	watch := cause.WatchOf(ctx)
	watch.Begin()
	defer watch.End()

	return cause.At(cause.Output, session.Commit(ctx, db.Update{Term: term, Items: items}))
}

// commit commits the writes of the run's own session, with the state.
func (r *run) commit(ctx context.Context, rows int64) error {
	r.unsaved[headItem] = encode(r.head)
	if err := r.commitIn(ctx, r.session, r.term, r.unsaved); err != nil {
		return err
	}

	clear(r.unsaved)
	if r.OnCommit != nil {
		r.OnCommit(rows, r.Position)
	}

	return nil
}

// runRound copies or follows until the set of tables changes.
func (r *run) runRound(ctx context.Context) error {
	pending, err := r.plan(ctx)
	if err != nil {
		return err
	}

	if r.OnPlan != nil {
		r.OnPlan()
	}

	if len(pending) == 0 {
		return r.follow(ctx, nil)
	}

	copier, err := r.prepareCopy(ctx, pending)
	if err != nil {
		return err
	}

	if r.SetUnresumable != nil && copier.hasUnresumableTable() {
		r.SetUnresumable(true)
		defer r.SetUnresumable(false)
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

	if r.has((*tableState).isFollowed) && !r.has(isAwaited) {
		if err = r.follow(ctx, copied); errors.Is(err, errReplan) {
			err = r.session.Rollback(ctx) // the copy may need its locks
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
