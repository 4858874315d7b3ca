package dbtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
)

type items = map[string][]byte

func (f *fixture) wantState(term uint64, want items, names ...string) {
	f.Helper()
	gotTerm, got, err := f.reader.State(f.ctx, names...)
	f.must(err)

	if gotTerm != term || !maps.EqualFunc(got, want, bytes.Equal) {
		f.Fatalf("the state is term %d with %.80q, want term %d with %.80q", gotTerm, got, term, want)
	}
}

func (f *fixture) wantFenced(session db.Session, update db.Update) {
	f.Helper()
	if err := session.Commit(f.ctx, update); !errors.Is(err, checkpoint.ErrFenced) {
		f.Fatalf("Commit with term %d returned %v, want ErrFenced", update.Term, err)
	}

	f.must(session.Rollback(f.ctx))
}

func onlyOneClaimWins(f *fixture) {
	f.wantState(1, nil)
	f.wantFenced(f.connect(1), db.Update{IsClaim: true, Items: items{"owner": []byte("late")}})
	f.wantFenced(f.connect(8), db.Update{Term: 7, IsClaim: true})
	f.wantState(1, nil)

	results := make([]error, 4)
	var claims sync.WaitGroup
	for i := range results {
		session := f.connect(2)
		claims.Go(func() {
			results[i] = session.Commit(f.ctx, db.Update{Term: 1, IsClaim: true, Items: items{"owner": fmt.Append(nil, i)}})
			_ = session.Rollback(f.ctx)
		})
	}

	claims.Wait()

	var winners []int
	for i, err := range results {
		if err == nil {
			winners = append(winners, i)
		} else if !errors.Is(err, checkpoint.ErrFenced) {
			f.Fatalf("a claim returned %v, want ErrFenced", err)
		}
	}

	if len(winners) != 1 {
		f.Fatalf("the claims %v won, want exactly one", winners)
	}

	f.wantState(2, items{"owner": fmt.Append(nil, winners[0])})
}

func anOldTermIsFenced(f *fixture) {
	table := f.create(usualTable("people"))
	f.must(f.connect(2).Commit(f.ctx, db.Update{Term: 1, IsClaim: true, Items: items{"position": []byte("new")}}))

	if f.traits.IsAtomic {
		f.must(f.writer.Apply(f.ctx, []*db.Set{{Placement: table, Inserts: rows(row(1, "late", nil))}}))
	}

	f.wantFenced(f.writer, db.Update{Term: 1, Items: items{"position": []byte("old")}})
	f.wantState(2, items{"position": []byte("new")})
	f.wantRows(table)

	// A repair has no term.
	repair := f.connect(0)
	f.must(repair.Apply(f.ctx, []*db.Set{{Placement: table, Inserts: rows(row(2, "repaired", nil))}}))
	f.must(repair.Commit(f.ctx, db.Update{Items: items{"request": []byte("copy")}}))
	f.wantState(2, items{"position": []byte("new"), "request": []byte("copy")})
	f.wantRows(table, row(2, "repaired", nil))
}

func itemsAreStored(f *fixture) {
	want := items{
		"a": []byte("lower"), "A": []byte("upper"), "a ": []byte("space"), `it's \ ?`: []byte(`'"\ ? 🙂`), "empty": {},
		strings.Repeat("n", 200): bytes.Repeat([]byte("large ü "), 200_000),
	}
	for i := range 1000 {
		want[fmt.Sprint("table/", i)] = fmt.Append(nil, i)
	}

	f.must(f.writer.Commit(f.ctx, db.Update{Term: 1, Items: want}))
	f.wantState(1, want)
	f.wantState(1, items{"a": want["a"], `it's \ ?`: want[`it's \ ?`]}, "a", `it's \ ?`, "missing")

	f.must(f.writer.Commit(f.ctx, db.Update{Term: 1, Items: items{"a": nil, "A": []byte("changed"), "missing": nil}}))
	delete(want, "a")
	want["A"] = []byte("changed")
	f.wantState(1, want)

	f.must(f.connect(2).Commit(f.ctx, db.Update{Term: 1, IsClaim: true}))
	f.wantState(2, want)
}

func sessionsOfATermCommitAtOnce(f *fixture) {
	const sessions, commits = 4, 5
	table := usualTable("people")
	staged := stagingOf(table)
	f.must(f.writer.Stage(f.ctx, staged))
	f.commit()

	var wantRows []db.Row
	wantItems := items{}
	results := make([]error, sessions)
	var copiers sync.WaitGroup
	for i := range sessions {
		session, name := f.connect(1), fmt.Sprint("range/", i)
		var own rowList
		for n := range commits {
			own = append(own, row(i*commits+n, name, nil))
		}

		wantRows, wantItems[name] = append(wantRows, own...), fmt.Append(nil, commits-1)
		copiers.Go(func() {
			for n := 0; n < commits && results[i] == nil; n++ {
				if _, results[i] = session.Load(f.ctx, staged, own[n:n+1]); results[i] == nil {
					results[i] = session.Commit(f.ctx, db.Update{Term: 1, Items: items{name: fmt.Append(nil, n)}})
				}
			}
		})
	}

	copiers.Wait()
	f.must(errors.Join(results...))

	f.must(f.writer.Index(f.ctx, staged))
	f.commit()
	f.must(f.writer.Reveal(f.ctx, staged))
	f.commit()
	f.wantState(1, wantItems)
	f.wantRows(table, wantRows...)
}

func endSessionsEndsEarlierTerms(f *fixture) {
	table := f.create(usualTable("people"), row(1, "first", nil))
	insert := func(name string) []*db.Set {
		return []*db.Set{{Placement: table, Updates: rows(row(1, name, nil))}}
	}

	// The frozen owner holds a lock that the next one needs.
	f.must(f.writer.Apply(f.ctx, insert("frozen")))
	idle, next := f.connect(2), f.connect(3)
	f.must(f.target.EndSessions(f.ctx, 2))

	f.must(next.Commit(f.ctx, db.Update{Term: 1, IsClaim: true}))
	f.must(next.Commit(f.ctx, db.Update{Term: 2, IsClaim: true}))
	f.must(next.Apply(f.ctx, insert("next")))
	f.must(next.Commit(f.ctx, db.Update{Term: 3}))

	if err := f.writer.Commit(f.ctx, db.Update{Term: 1}); err == nil {
		f.Error("an ended session has committed")
	}

	if f.traits.IsAtomic {
		wider := nextVersion(table, func(t *db.Table) { t.Columns = append(t.Columns, textColumn("late")) })
		if err := idle.Alter(f.ctx, wider, db.Alteration{Kind: db.AddColumn, Column: 3}); err == nil {
			f.Error("an ended session has altered a table")
		}
	}

	f.wantRows(table, row(1, "next", nil))
	f.must(f.target.EndSessions(f.ctx, 2))
}

func writesAppearAtCommit(f *fixture) {
	people, pets := f.create(usualTable("people"), row(1, "old", nil)), f.create(usualTable("pets"), row(1, "old", nil))
	write := func() {
		f.must(f.writer.Apply(f.ctx, []*db.Set{{Placement: people, Truncate: true, Inserts: rows(row(2, "new", nil))}}))
		f.must(f.writer.Apply(f.ctx, []*db.Set{{Placement: pets, Updates: rows(row(1, "new", nil))}}))
	}
	wantOld := func() {
		f.wantRows(people, row(1, "old", nil))
		f.wantRows(pets, row(1, "old", nil))
		f.wantState(1, nil)
	}

	write()
	if f.traits.IsAtomic {
		wantOld()
		f.must(f.writer.Rollback(f.ctx))
		f.commit()
		wantOld()
		write()
	}

	f.commit()
	f.wantRows(people, row(2, "new", nil))
	f.wantRows(pets, row(1, "new", nil))
}

func anEndedContextStopsACall(f *fixture) {
	table := f.create(usualTable("people"), row(1, "old", nil))
	sets := func() []*db.Set { return []*db.Set{{Placement: table, Updates: rows(row(1, "new", nil))}} }
	f.must(f.writer.Apply(f.ctx, sets()))

	// In an atomic target, the second writer waits for the first, which never commits.
	second := f.connect(1)
	ctx, cancel := context.WithTimeout(f.ctx, 200*time.Millisecond)
	defer cancel()

	if !f.traits.IsAtomic {
		cancel()
	}

	err := second.Apply(ctx, sets())
	if err == nil {
		err = second.Commit(ctx, db.Update{Term: 1})
	}

	if err == nil || f.ctx.Err() != nil {
		f.Fatalf("the write returned %v, want an error as soon as its context ends", err)
	}
}
