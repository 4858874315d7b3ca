package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica/audits"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/message"
)

// Sync is a source with its target. Its methods may run at the same time, also in several processes.
type Sync struct {
	Source db.Source
	Target db.Target
	Settings
	Log *slog.Logger
	// Advice is db.Options.Advice.
	Advice remedy.Sync
	// Excluder is db.Selection.Remembered of the source. It may be nil if no columns are left out.
	Excluder *rules.Excluder
	// PairFinisher hands the source over to a target of another system. It may be nil.
	PairFinisher db.Finisher
	// Auditor runs beside each run, until ctx ends. It may be nil.
	Auditor func(ctx context.Context, audit *audits.Handle)
	// OpenOpposite opens the sync from the target to the source, under its usual name if name is "". Only a switch needs it.
	OpenOpposite func(name string) (*Sync, error)

	// unusedPatterns has the patterns for columns of which the user was warned.
	unusedPatterns sync.Map
	// samples has the answers of a db.Sampler, by pattern and table.
	samples sync.Map
	// passed has the tables of a Check that found both sides ready for a first run.
	passed atomic.Pointer[[]db.Placement]
}

// Settings are what a user decides about a Sync.
type Settings struct {
	// Name is db.Options.Sync.
	Name string
	state.Scope
	// Choices is db.Options.Choices.
	Choices db.Choices
	// Rules are added to those that the target remembers.
	Rules rules.Settings
	// CopyExcluded has the patterns of exclusions that end, and of columns that only look like excluded ones.
	CopyExcluded []string
	// Connections is how many ranges are copied at the same time.
	Connections int
	// Overwrite allows to replace rows that the target had before the sync.
	Overwrite bool
	// MaxRate limits the bytes per second that a copy or a comparison reads from the source. 0 means no limit.
	MaxRate int64
	// RangeRows is the size of a range of the copy. 0 means defaultRangeRows.
	RangeRows int64
}

// Close closes both sides.
func (s *Sync) Close() error { return errors.Join(s.Source.Close(), s.Target.Close()) }

func (s *Sync) isSurveyed() bool {
	_, ok := s.Source.(db.Surveyor)
	return ok
}

// compare is db.Diff, with what the source knows about rewrites.
func (s *Sync) compare(before, after *db.Table) *db.Difference {
	changes := db.Diff(before, after)
	if changes.Rewrite == "" && before.Storage != after.Storage && before.Storage != "" && after.Storage != "" {
		changes.Rewrite = s.Source.Rewritten(before, after)
	}

	return changes
}

// Placements returns the selected tables as they are now, with their names in the target.
func (s *Sync) Placements(ctx context.Context) ([]db.Placement, error) {
	_, defaultSchema, err := s.Source.Identify(ctx)
	if err != nil {
		return nil, err
	}

	tables, err := s.listTables(ctx)
	placements := make([]db.Placement, len(tables))
	for i, table := range tables {
		placements[i] = db.Placement{From: table, Name: s.place(table, defaultSchema)}
	}

	return placements, err
}

// place returns the name of a table in the target.
func (s *Sync) place(table *db.Table, defaultSchema string) db.Name {
	name := table.Name
	keepsSchemas := table.System == message.SystemPostgres && s.Target.Traits().System == message.SystemPostgres
	if renamed, ok := s.Schemas[name.Schema]; ok {
		name.Schema = renamed
	} else if name.Schema == defaultSchema && !keepsSchemas {
		name.Schema = ""
	}

	return name
}

// Check returns all problems of both sides. It changes nothing.
func (s *Sync) Check(ctx context.Context) ([]db.Problem, error) {
	placements, err := s.Placements(ctx)
	if err != nil {
		return nil, err
	}

	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return s.explainRefusal(ctx, placements, err)
	}
	defer session.Close()

	known, err := state.Load(ctx, session)
	if err != nil {
		return s.explainRefusal(ctx, placements, err)
	}

	if known.IsFinished {
		return nil, s.store().FinishedError()
	}

	if err := s.checkChoices(known); err != nil {
		return nil, err
	}

	wasExcluding := s.Excluder.Load().HasExclusions()
	if s.applyExclusions(known.Rules).HasExclusions() || wasExcluding {
		if placements, err = s.Placements(ctx); err != nil {
			return nil, err
		}
	}

	ofRules, err := s.checkRules(ctx, known, placements)
	if err != nil {
		return nil, err
	}

	problems, err := s.checkSidesFirst(ctx, session, known, placements)
	if err != nil {
		return nil, err
	}

	if known.Position == "" && !slices.ContainsFunc(problems, check.IsGrave) {
		s.passed.Store(&placements)
	}

	// The run undoes an interrupted finish first, and then checks the target again.
	if len(known.Undo) > 0 {
		problems = slices.DeleteFunc(problems, func(problem db.Problem) bool { return problem.SpoilsRows || problem.MayBeUndone })
	}

	problems = slices.DeleteFunc(problems, func(problem db.Problem) bool { return problem.IsPreparable })

	// A missing right is among the problems already.
	ofSchema, err := s.Schema().Check(ctx, session, known)
	if err != nil && !slices.ContainsFunc(problems, check.IsGrave) {
		return nil, err
	}

	return slices.Concat(problems, ofRules, ofSchema, s.checkPatterns(ctx, s.excludedPatterns(), placements)), nil
}

// explainRefusal takes the error of a target whose state can't be read. The target's own check may know the missing grant.
func (s *Sync) explainRefusal(ctx context.Context, placements []db.Placement, refusal error) ([]db.Problem, error) {
	if fault.Classify(refusal) == fault.ClassConnection {
		return nil, refusal
	}

	if problems, err := s.Target.Check(ctx, placements); err == nil && slices.ContainsFunc(problems, check.IsGrave) {
		ofSource, err := s.Source.Check(ctx, "", versionsOf(placements))
		return append(db.InSource(ofSource), problems...), err
	}

	return nil, refusal
}

// checkSidesFirst checks only the tables that the sync may write, so that no problem advises to overwrite the others.
// Once the sync has begun, a new table stops only itself.
func (s *Sync) checkSidesFirst(ctx context.Context, session db.Session, known *state.State, tables []db.Placement) ([]db.Problem, error) {
	found, err := s.sides().Establish(ctx, session, known, tables, sides.NextIntent(known))
	if err != nil {
		return nil, err
	}

	var free []db.Placement
	conflicts := found.Problems(tables)
	for _, table := range tables {
		if _, hasConflict := found.Conflicts[table.Name]; !hasConflict {
			free = append(free, table)
		} else if !found.WaitsAlone(table) {
			return conflicts, nil
		}
	}

	for i := range conflicts {
		conflicts[i].IsWarning = true
	}

	problems, err := s.checkTables(ctx, session, known, free)
	return slices.Concat(conflicts, db.InSource(found.Source.Unread), found.Target.Unread, problems), err
}

func (s *Sync) checkTables(ctx context.Context, session db.Session, known *state.State, placements []db.Placement) ([]db.Problem, error) {
	// Once the sync has begun, a new table with a problem stops only itself.
	var followed, added []db.Placement
	for _, placement := range placements {
		if known.Position == "" || known.Tables[placement.Name] != nil {
			followed = append(followed, placement)
		} else {
			added = append(added, placement)
		}
	}

	problems, err := s.check(ctx, session, known, followed)
	if err != nil || len(added) == 0 {
		return problems, err
	}

	later, err := s.check(ctx, session, known, added)
	for _, problem := range later {
		if !slices.Contains(problems, problem) {
			problem.IsWarning = true
			problems = append(problems, problem)
		}
	}

	return problems, err
}

func (s *Sync) check(ctx context.Context, session db.Session, known *state.State, placements []db.Placement) ([]db.Problem, error) {
	tables := versionsOf(placements)
	problems, err := s.Source.Check(ctx, known.Slot, tables)
	if err != nil {
		return nil, err
	}

	ofTarget, err := s.checkTarget(ctx, session, known, placements)
	if err != nil {
		return nil, err
	}

	_, ofCascades, err := s.findCascades(ctx, session, tables)
	if err != nil {
		return nil, err
	}

	ofFences, err := checkOldFences(ctx, session, known, placements)
	if err != nil {
		return nil, err
	}

	problems = slices.Concat(db.InSource(slices.Concat(problems, ofCascades)), ofTarget, ofFences)
	if len(placements) == 0 && known.Position == "" {
		problems = append(problems, db.Problem{What: "no table of the source is selected, or the user can't see any", Fix: "-- Check the patterns for tables, the database in the URL, and that the source comes first."})
	}

	sources := map[db.Name]db.Name{}
	for _, placement := range placements {
		if other, isTaken := sources[placement.Name]; isTaken {
			problems = append(problems, db.Problem{
				What: fmt.Sprintf("%s and %s would both be written to %s", other, placement.From.Name, placement.Name), Fix: "-- Rename a schema, or leave one table out.",
			})
		}

		sources[placement.Name] = placement.From.Name
		if known.Tables[placement.Name] != nil {
			continue
		}

		// A missing right is among the problems already, with the statement that grants it.
		found, err := s.checkExisting(ctx, session, placement)
		if err != nil && (fault.Classify(err) != fault.ClassPermanent || !slices.ContainsFunc(ofTarget, check.IsGrave)) {
			return nil, err
		}

		problems = append(problems, found...)
	}

	return problems, nil
}

// checkExisting checks a table that the target had before the sync knew it.
func (s *Sync) checkExisting(ctx context.Context, session db.Session, table db.Placement) (problems []db.Problem, err error) {
	existing, err := session.Describe(ctx, table.Name)
	if err != nil || existing == nil {
		return nil, err
	}

	if problem := check.Key(table, existing); problem != nil {
		problems = append(problems, *problem)
	}

	hasRows, err := session.HasRows(ctx, table.Name)
	if hasRows && !s.Overwrite {
		problems = append(problems, db.Problem{
			What: fmt.Sprintf("%s of the target has rows, which the sync would replace", table.Name), Fix: "-- " + remedy.SyncTargetHasRows(true),
		})
	}

	return problems, err
}

// fenceFinder is the Session of a target that may have been the source of a switch.
type fenceFinder interface {
	// CheckFences returns a problem for each fence on some tables.
	CheckFences(ctx context.Context, tables []db.Placement) ([]db.Problem, error)
}

// checkOldFences keeps a new sync out of fenced tables. Its end would not remove that fence, so no side might take writes.
func checkOldFences(ctx context.Context, session db.Session, known *state.State, tables []db.Placement) ([]db.Problem, error) {
	if finder, ok := session.(fenceFinder); ok && known.Position == "" && known.TargetFence == "" {
		return finder.CheckFences(ctx, tables)
	}

	return nil, nil
}

// StoredChoices returns what the target remembers.
func (s *Sync) StoredChoices(ctx context.Context) (db.Choices, error) {
	known, err := s.store().Read(ctx, state.ChoicesItem)
	if err != nil {
		return db.Choices{}, err
	}

	return known.Choices, nil
}

// checkChoices refuses to continue a sync with other types or values than its tables have.
func (s *Sync) checkChoices(known *state.State) error {
	beginAgain := "leave it out; to begin again with an empty target, " + remedy.SyncInTheWay(s.Advice)
	isTranslated := func(table *state.Table) bool {
		return table.Newest() != nil && table.Newest().System != s.Target.Traits().System
	}
	if s.Choices.Or(known.Choices).IsFull() != known.Choices.IsFull() && known.Has(isTranslated) {
		return fault.Permanent(errors.New("the setting schema decides the types of the columns, so it can't change after the copy has begun"),
			beginAgain)
	}

	isRevoked := func(was, is string) bool { return was != "" && was != db.ChoiceFail && is != "" && is != was }
	if known.Has(isTranslated) && (isRevoked(known.Choices.ZeroDates, s.Choices.ZeroDates) || isRevoked(known.Choices.NULChars, s.Choices.NULChars)) {
		return fault.Permanent(errors.New("the setting for zero dates or NUL characters can't change again, since the target may have rows that it has changed"),
			beginAgain)
	}

	return nil
}

// saveChoices adds them to the next commit. Both sides got theirs when they were opened, and can't take later ones.
func (r *run) saveChoices() error {
	if r.sync.Choices.Or(r.state.Choices) != r.sync.Choices {
		return fault.Permanent(errors.New("another process has changed the settings of the sync"), "start the sync again")
	}

	if err := r.sync.checkChoices(r.state); err != nil || r.sync.Choices == r.state.Choices {
		return err
	}

	r.state.Choices, r.state.Unsaved[state.ChoicesItem] = r.sync.Choices, state.Encode(r.sync.Choices)
	return nil
}
