// Package mysqlschema compares the schemas of two MySQL or MariaDB servers, and plans the statements that make them equal.
//
// Both sides are read with SHOW CREATE and SHOW GRANTS. One pass finds each difference together with its statement, or
// with the reason why it stays. So the list of differences and the steps can't disagree. A plan depends only on what both
// sides have now, and the plan after a crash has what is left.
//
// Tables and columns that the user has left out of the sync are not differences. Objects that need them are.
package mysqlschema

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
)

// Target is the session of a MySQL target. Each statement of a step may change the settings of its connection.
type Target interface {
	// OpenConn returns a new connection, which no one uses after the caller has closed it.
	OpenConn(ctx context.Context) (*sql.Conn, error)
}

// Move is a sync within MySQL or MariaDB.
type Move struct {
	db.Handover
	// Source and Target use the databases of the URLs. Compare changes their settings.
	Source, Target *sql.Conn
	// HasTable and HasColumn report whether a name of the source is selected.
	HasTable  func(table db.Name) bool
	HasColumn func(table db.Name, column string) bool
}

// Plan has the answers of a db.Finisher and a db.Preparer.
type Plan struct {
	Mismatches []db.Mismatch
	Steps      []db.Step
	Problems   []db.Problem
}

// notCompared begins the Mismatch.What of something that a server hides.
const notCompared = "could not be compared"

type planner struct {
	Move
	Plan
	source, target *side
	// databases has the target's name for each database of the source.
	databases map[string]string
	// tables has the synced tables, by their key in the source.
	tables map[objectID]*tablePlan
	// dropped has the tables that the source has dropped, by their key in the target.
	dropped map[objectID]db.OwnedTable
	// arrives says for each compared object of the source whether the target has it in the end.
	arrives map[objectID]bool
	// matched has the objects of the target that the source has too.
	matched map[*object]bool
	// reordered has the tables that get a trigger. It runs last, so the later ones are created again.
	reordered map[db.Name]bool
	reported  map[db.Problem]bool
}

// Compare reads both sides. It changes neither.
func (m Move) Compare(ctx context.Context) (Plan, error) {
	p := &planner{
		Move: m, tables: map[objectID]*tablePlan{}, dropped: map[objectID]db.OwnedTable{}, arrives: map[objectID]bool{},
		matched: map[*object]bool{}, reordered: map[db.Name]bool{}, reported: map[db.Problem]bool{},
	}
	if err := p.read(ctx); err != nil {
		return Plan{}, err
	}

	if p.isMixed() {
		p.IsFull = false
		p.report(db.Mismatch{Object: "the definitions", What: notCompared},
			refusal("MySQL and MariaDB write their definitions differently", "-- Compare them by hand. --schema full needs the same system on both sides."))
	}

	p.target.getsAll = p.IsFull
	p.compareDatabases()
	p.compareTables()
	p.compareObjects()
	p.compareDefiners()
	p.checkActiveObjects()
	p.warnOfHidden()

	// The fixes for the source come first. The others keep their order, since a GRANT may need a CREATE USER.
	isOfSource := func(problem db.Problem) bool { return problem.IsInSource }
	ofSource := slices.DeleteFunc(slices.Clone(p.Problems), func(problem db.Problem) bool { return !isOfSource(problem) })
	p.Problems = append(ofSource, slices.DeleteFunc(p.Problems, isOfSource)...)
	return p.Plan, nil
}

func (p *planner) read(ctx context.Context) (err error) {
	if p.source, err = openSide(ctx, p.Source, "source"); err != nil {
		return fmt.Errorf("in the source: %w", err)
	}

	if p.target, err = openSide(ctx, p.Target, "target"); err != nil {
		return fmt.Errorf("in the target: %w", err)
	}

	p.databases = map[string]string{}
	for _, table := range p.Tables {
		p.databases[table.From.Name.Schema] = p.qualify(table.Name).Schema
	}

	if len(p.databases) == 0 {
		p.databases[p.source.home] = cmp.Or(p.Schemas[p.source.home], p.target.home)
	}

	if err := p.source.read(ctx, slices.Sorted(maps.Keys(p.databases)), p.HasTable); err != nil {
		return fmt.Errorf("in the source: %w", err)
	}

	if err := p.target.read(ctx, slices.Compact(slices.Sorted(maps.Values(p.databases))), p.isSelectedInTarget); err != nil {
		return fmt.Errorf("in the target: %w", err)
	}

	return p.target.findZones(ctx, p.source.listed)
}

func (p *planner) isMixed() bool { return p.source.isMariaDB != p.target.isMariaDB }

func (p *planner) isSelectedInTarget(table db.Name) bool {
	for from, to := range p.databases {
		if to == table.Schema && p.HasTable(db.Name{Schema: from, Table: table.Table}) {
			return true
		}
	}

	return false
}

// qualify adds the database to the name of a placement.
func (p *planner) qualify(name db.Name) db.Name {
	return db.Name{Schema: p.target.fold(cmp.Or(name.Schema, p.target.home)), Table: name.Table}
}

// place returns what an object of the source is called in the target.
func (p *planner) place(id objectID) objectID {
	id.Schema = cmp.Or(p.databases[p.source.fold(id.Schema)], id.Schema)
	return id
}

// quote returns a name of the target for a statement.
func (p *planner) quote(name db.Name) string {
	if name.Schema == p.target.home {
		name.Schema = ""
	}

	return mysql.QuoteTable(name.Schema, name.Table)
}

// obstacle is a reason why a difference stays. The zero value is none.
type obstacle db.Problem

// refusal is an obstacle that the user has to remove before a sync of the whole schema begins.
func refusal(why, fix string) obstacle { return obstacle{What: why, Fix: fix} }

// leftToUser is an obstacle that stops no sync.
func leftToUser(fix string) obstacle { return obstacle{Fix: fix, IsWarning: true} }

func (o obstacle) when(isThere bool) obstacle {
	if !isThere {
		return obstacle{}
	}

	return o
}

// report adds a difference, and reports whether the caller has to plan the steps that remove it.
func (p *planner) report(mismatch db.Mismatch, obstacles ...obstacle) bool {
	first := cmp.Or(obstacles...)
	mismatch.IsPlanned, mismatch.Fix = first == obstacle{}, first.Fix
	for _, found := range obstacles {
		switch {
		case found.What != "":
			p.addProblem(db.Problem(found))
		case found.IsWarning && len(p.Owned) == 0: // later, the target may just be behind
			p.addProblem(db.Problem{What: mismatch.Object + " " + mismatch.What + ", and sync finish won't change that", Fix: found.Fix, IsWarning: true})
		}
	}

	if mismatch.What == db.Different && p.isMixed() {
		return mismatch.IsPlanned
	}

	if first.What != "" {
		mismatch.What += ": " + first.What
	}

	mismatch.Source, mismatch.Target = strings.ToValidUTF8(mismatch.Source, "?"), strings.ToValidUTF8(mismatch.Target, "?")
	p.Mismatches = append(p.Mismatches, mismatch)
	return mismatch.IsPlanned
}

func (p *planner) addProblem(problem db.Problem) {
	if !p.reported[problem] {
		p.reported[problem], p.Problems = true, append(p.Problems, problem)
	}
}

func (p *planner) addStep(statement string) { p.Steps = append(p.Steps, db.Step{Statement: statement}) }

// mismatchOf describes two definitions that differ. The definition of a side without the object is empty.
func mismatchOf(object, source, target string) db.Mismatch {
	switch {
	case target == "":
		return db.Mismatch{Object: object, What: db.Missing}
	case source == "":
		return db.Mismatch{Object: object, What: db.Extra}
	}

	return db.Mismatch{Object: object, What: db.Different, Source: source, Target: target}
}
