package simulation

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/dbtest"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// TestSyncs runs the engine between two databases in memory, through migrations, kills, freezes and lost
// replies. Each state of the target must be one of the source, and no owner may write after its successor's claim.
//
// All seeds run in make test, since two mutants survive the first 280.
func TestSyncs(t *testing.T) {
	runSeeds(t, 500, func(t *testing.T, seed uint64) {
		w := newSyncWorld(t, seed)
		defer w.end()
		w.runHistory()
	})
}

func TestStatesOfASyncTargetThatTheSourceNeverHad(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		migrate func(app *application)
		want    string // the commit and the columns of a and b, for each state of the target
	}{
		"a column is renamed before its commit shows": {func(app *application) {
			app.define(db.EventAltered, app.tables["a"].Edited(func(table *db.Table) { table.Columns[1].Name = "y" }))
		}, "1 a:id a:y; 2 a:id a:y"},
		"a new table appears after its commit": {func(app *application) { app.create("b", 0) }, "2 a:id a:x; 2 a:id a:x b:id b:x"},
		"a dropped column stays": {func(app *application) {
			table := app.tables["a"].Edited(func(table *db.Table) { table.Columns = table.Columns[:1] })
			app.define(db.EventAltered, table.Mapped(func(row db.Row) db.Row { return row[:1] }))
		}, "2 a:id a:x"},
		"a dropped table stays": {func(app *application) {
			app.events = append(app.events, db.Event{Kind: db.EventRewritten, Table: app.tables["a"].Table, Reason: "it was dropped"})
			delete(app.tables, "a")
		}, "2 a:id a:x"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, job := newSyncWorld(t, 1), replica.Job{Owner: state.Owner{ID: "command"}, Drains: true}
			w.target = &dbtest.Target{} // it alters tables outside of transactions
			operator := w.connect(context.Context.Err, 0)
			if err := operator.Run(t.Context(), job); err != nil {
				t.Fatal(err)
			}

			states := []string{spellState(w.judge.shown)}
			operator.Target = w.target.Client(context.Context.Err, func(shown dbtest.State) { states = append(states, spellState(shown)) })
			c.migrate(&w.app)
			w.app.commit()

			err := operator.Run(t.Context(), job)
			if got := strings.Join(slices.Compact(states)[1:], "; "); err != nil || got != c.want {
				t.Errorf("%s: got %q, %v, want %q", name, got, err, c.want)
			}
		})
	}
}

func spellState(shown dbtest.State) string {
	text := string(shown["ticks"].Rows[0][1])
	for _, name := range migratedTables {
		for i := 0; shown[name].Table != nil && i < len(shown[name].Columns); i++ {
			text += " " + name + ":" + shown[name].Columns[i].Name
		}
	}

	return text
}

// blindSource finds no table in its snapshots.
type blindSource struct{ db.Source }

func (s blindSource) Snapshot(ctx context.Context, _ []*db.Table) (db.Snapshot, error) {
	return s.Source.Snapshot(ctx, nil)
}

func TestASyncWithoutProgressEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		stuck := newSyncWorld(t, 1).connect(func(ctx context.Context) error { return wait.Sleep(ctx, time.Millisecond) }, 0)
		stuck.Source = blindSource{stuck.Source}
		if err := stuck.Run(ctx, replica.Job{}); !strings.Contains(fmt.Sprint(err), "without progress: a is") {
			t.Errorf("got %v, want an error that names the table", err)
		}
	})
}

// restlessSource rewrites a table after each snapshot.
type restlessSource struct {
	db.Source
	app *application
}

func (s restlessSource) Snapshot(ctx context.Context, tables []*db.Table) (db.Snapshot, error) {
	snapshot, err := s.Source.Snapshot(ctx, tables)
	s.app.define(db.EventRewritten, s.app.tables["a"].Edited(func(*db.Table) {}))
	s.app.commit()
	return snapshot, err
}

func TestASyncWhoseCopiesAreAlwaysOutdatedEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
		defer cancel()

		w := newSyncWorld(t, 1)
		w.app.source = dbtest.NewSource(false)
		w.app.commit()

		slow := w.connect(func(ctx context.Context) error { return wait.Sleep(ctx, time.Second) }, 0)
		slow.Source = restlessSource{slow.Source, &w.app}
		if err := slow.Run(ctx, replica.Job{}); !strings.Contains(fmt.Sprint(err), "copies of a in a row") {
			t.Errorf("got %v, want an error that names the table", err)
		}
	})
}

var errLostMessage = errors.New("the network has lost a message")

type syncWorld struct {
	t      *testing.T
	app    application
	target *dbtest.Target
	kills  []context.CancelFunc // of the owners, by epoch from 1
	owners sync.WaitGroup

	mu      sync.Mutex
	network *rand.Rand
	// latency bounds the delay of a message. One in faultRate is lost, and one freezes its owner.
	latency   time.Duration
	faultRate int
	// latest is the highest epoch that was started, and claimed the highest that owns the target.
	latest, claimed uint64
	judge           syncJudge
	history         strings.Builder
}

func newSyncWorld(t *testing.T, seed uint64) *syncWorld {
	dice := rand.New(rand.NewPCG(seed, 0))
	kind, isSurveyed := dice.IntN(3), dice.IntN(2) == 0
	w := &syncWorld{
		t: t, target: &dbtest.Target{AltersInTransaction: kind > 0, KeepsSessions: kind == 2},
		network: rand.New(rand.NewPCG(seed, 1)), latency: time.Millisecond << dice.IntN(5), faultRate: 200 << dice.IntN(5),
		judge: syncJudge{altersApart: kind == 0, isCopied: map[int]bool{}},
	}

	w.logf("surveyed: %t, alters in a transaction: %t", isSurveyed, kind > 0)
	w.app = application{Rand: dice, source: dbtest.NewSource(isSurveyed), isSurveyed: isSurveyed, logf: w.logf, tables: dbtest.State{}}
	w.app.install()
	return w
}

func (w *syncWorld) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.history.Write(line)
}

func (w *syncWorld) logf(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }

// fail reports the first error. The caller holds mu.
func (w *syncWorld) fail(err error) {
	if err != nil && !w.t.Failed() {
		w.t.Errorf("%s\nFAULT: %v", &w.history, err)
	}
}

// connect returns the sync of an owner, or with epoch 0 that of an operator.
func (w *syncWorld) connect(link dbtest.Link, epoch uint64) *replica.Sync {
	onWrite := func(shown dbtest.State) {
		w.mu.Lock()
		defer w.mu.Unlock()

		if w.fail(w.judge.check(shown, w.app.source.States())); epoch > 0 && epoch < w.claimed {
			w.fail(fmt.Errorf("epoch %d writes after the claim of %d", epoch, w.claimed))
		}
	}

	return &replica.Sync{
		Source: w.app.source.Client(link), Target: w.target.Client(link, onWrite),
		Settings: replica.Settings{Name: "sync", Connections: 2}, Log: slog.New(slog.NewTextHandler(w, nil)).With("epoch", epoch),
	}
}

// newLink returns the network of one process. A freeze delays all of its messages.
func (w *syncWorld) newLink() dbtest.Link {
	var thawsAt time.Time
	return func(ctx context.Context) error {
		w.mu.Lock()
		fate, delay := w.network.IntN(w.faultRate), time.Duration(1+w.network.Int64N(int64(w.latency)))
		if fate == 1 {
			thawsAt = time.Now().Add(300 * delay)
		}

		delay += max(0, time.Until(thawsAt))
		w.mu.Unlock()

		if fate == 0 {
			return errLostMessage
		}

		return wait.Sleep(ctx, delay)
	}
}

// startOwner leaves earlier owners running. Each tries again after errors, a few times even after it has lost the sync.
func (w *syncWorld) startOwner() {
	ctx, kill := context.WithCancel(w.t.Context())
	w.kills = append(w.kills, kill)
	epoch := uint64(len(w.kills))

	w.mu.Lock()
	w.latest = epoch
	w.mu.Unlock()

	owner, job := w.connect(w.newLink(), epoch), replica.Job{Owner: state.Owner{ID: "route", Epoch: epoch}, OnClaim: func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.claimed = max(w.claimed, epoch)
	}}

	w.owners.Go(func() {
		for lives := 3; lives > 0 && ctx.Err() == nil; {
			err := owner.Run(ctx, job)
			w.logf("epoch %d ends a run: %v", epoch, err)

			w.mu.Lock()
			if epoch < w.latest {
				lives--
			} else if ctx.Err() == nil && !errors.Is(err, errLostMessage) && !errors.Is(err, dbtest.ErrEnded) && !errors.Is(err, checkpoint.ErrFenced) {
				w.fail(fmt.Errorf("the sync needs a person: %w", err))
			}

			w.mu.Unlock()
		}
	})
}

func (w *syncWorld) runHistory() {
	app, operator := &w.app, w.connect(context.Context.Err, 0)
	w.startOwner()

	hugeStep := app.IntN(600)
	for step := 0; step < 60 && !w.t.Failed(); step++ {
		app.transact(step == hugeStep)
		time.Sleep(time.Millisecond << app.IntN(12))

		switch app.IntN(60) {
		case 0, 1, 2:
			w.kills[len(w.kills)-1]()
			w.startOwner()
		case 3, 4, 5, 6, 7:
			w.startOwner()
		case 8:
			patterns := strings.Fields(app.oneOf("", "plain", "keyless", "a", "*"))
			w.logf("RECOPY %v: %v", patterns, operator.Recopy(w.t.Context(), patterns))
		}
	}

	w.end()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()

	err := operator.Run(ctx, replica.Job{Owner: state.Owner{ID: "command"}, Drains: true})
	w.fail(errors.Join(err, w.judge.checkEnd(app.tables)))
}

func (w *syncWorld) end() {
	for _, kill := range w.kills {
		kill()
	}

	w.owners.Wait()
}
