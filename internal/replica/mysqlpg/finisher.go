// Package mysqlpg finishes a sync from MySQL or MariaDB into PostgreSQL.
//
// It translates SHOW CREATE TABLE into features, such as defaults and indexes, and looks for each in the target by its
// definition. One pass yields both the steps and the mismatches, so they agree. Whatever has no sure translation is listed.
//
// Each step that could refuse a row or a migration is final, and has an undo. So a sync continues after a handover that
// didn't end, and the next handover finds nothing outdated. It drops only indexes that the sync has created.
package mysqlpg

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/source/mysqlsource"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// targetSession is the session of a PostgreSQL target.
type targetSession interface {
	db.Schema
	db.Executor
	Conn() *pgx.Conn
	WrapError(operation string, err error) error
}

type finisher struct {
	source  mysqlsource.Lender
	options db.Options
}

// NewFinisher takes a source of MySQL. Its methods take sessions of PostgreSQL.
func NewFinisher(source db.Source, options db.Options) db.Finisher {
	return finisher{source: source.(mysqlsource.Lender), options: options}
}

func (f finisher) FinishingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	p := f.newPlan(target, handover)
	if err := p.compareTables(ctx); err != nil {
		return nil, err
	}

	return append(p.steps, p.lastSteps...), nil
}

func (f finisher) CompareSchemas(ctx context.Context, target db.Session, handover db.Handover) ([]db.Mismatch, error) {
	p := f.newPlan(target, handover)
	p.predicts = true
	for _, compare := range []func(context.Context) error{p.compareTables, p.listGoneTables, p.listObjects} {
		if err := compare(ctx); err != nil {
			return nil, err
		}
	}

	p.listCollations()
	return p.mismatches, nil
}

// plan is one comparison of both sides.
type plan struct {
	finisher
	server   *capture.Server
	target   targetSession
	handover db.Handover
	// predicts reads the rows of the target, to tell whether a missing constraint will hold for them.
	predicts bool

	tables  map[binlog.Name]*table
	isTaken map[scopedName]bool
	// collations has the columns of each collation.
	collations map[string][]string

	// lastSteps need the steps of all tables.
	steps, lastSteps []db.Step
	mismatches       []db.Mismatch
}

func (f finisher) newPlan(target db.Session, handover db.Handover) *plan {
	return &plan{
		finisher: f, target: target.(targetSession), handover: handover,
		tables: map[binlog.Name]*table{}, isTaken: map[scopedName]bool{}, collations: map[string][]string{},
	}
}

func (p *plan) compareTables(ctx context.Context) (err error) {
	if p.server, err = p.source.Server(ctx); err != nil {
		return err
	}

	if err := p.readTakenNames(ctx); err != nil {
		return p.target.WrapError("list the names", err)
	}

	for _, placed := range p.handover.Tables {
		if p.tables[binlog.Name(placed.From.Name)], err = p.readTable(ctx, placed); err != nil {
			return err
		}
	}

	for _, placed := range p.handover.Tables {
		if t := p.tables[binlog.Name(placed.From.Name)]; t == nil {
			p.list("table "+placed.Name.String(), "was not compared, since the target lacks it or one of its columns", "-- Let the sync catch up.")
		} else if err := t.compare(ctx); err != nil {
			return p.target.WrapError("compare "+t.Name.String(), err)
		}
	}

	return nil
}

func (p *plan) listGoneTables(ctx context.Context) error {
	for _, name := range slices.SortedFunc(maps.Keys(p.handover.Owned), db.Name.Compare) {
		if !p.handover.Owned[name].IsGone {
			continue
		}

		if existing, err := p.target.Describe(ctx, name); err != nil {
			return err
		} else if existing != nil {
			p.list("table "+existing.Name.String(), db.Extra, "DROP TABLE "+postgres.QuoteName(existing.Name)+";")
		}
	}

	return nil
}

// listCollations has one line for each collation that takes different texts for equal, since most columns share one.
func (p *plan) listCollations() {
	const examples = 3
	for _, name := range slices.Sorted(maps.Keys(p.collations)) {
		ignored, fix := "spaces at the end", "-- Trim such texts in the application."
		switch {
		case strings.HasSuffix(name, "_ci"):
			ignored, fix = "letter case", "-- If lookups, unique indexes or checks rely on that, use citext or lower()."
		case strings.Contains(name, "_ai_"):
			ignored, fix = "accents", "-- If lookups, unique indexes or checks rely on that, use a nondeterministic collation."
		case strings.Contains(name, "_0900_"), strings.Contains(name, "_nopad_"):
			continue
		}

		columns := p.collations[name]
		shown := strings.Join(columns[:min(len(columns), examples)], ", ")
		if len(columns) > examples {
			shown += " and " + wording.Count(len(columns)-examples, "other column")
		}

		p.list("collation "+name, "ignores "+ignored+" in "+shown+", but the target compares exactly", fix)
	}
}
