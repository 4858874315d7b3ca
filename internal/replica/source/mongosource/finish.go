package mongosource

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

var _ db.Finisher = (*source)(nil)

// FinishingSteps implements db.Finisher. A step is a command in extended JSON, with its database in $db.
func (s *source) FinishingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	c, err := s.compare(ctx, target, handover)
	if err != nil {
		return nil, mongodb.WrapError("compare the schemas", err)
	}

	return slices.Concat(c.drops, c.steps), nil
}

// CompareSchemas implements db.Finisher.
func (s *source) CompareSchemas(ctx context.Context, target db.Session, handover db.Handover) ([]db.Mismatch, error) {
	c, err := s.compare(ctx, target, handover)
	if err != nil {
		return nil, mongodb.WrapError("compare the schemas", err)
	}

	return c.mismatches, nil
}

// comparison finds each mismatch together with its steps, so that the two agree.
type comparison struct {
	source, target *mongo.Database
	// collModGrant is the statement for the right to change options, if the target's user lacks it.
	collModGrant string
	advice       remedy.Sync

	mismatches []db.Mismatch
	// drops come before the other steps, since an old index may be in the way of a new one with another name.
	drops, steps []db.Step
}

// targetSession is a session of a target in MongoDB.
type targetSession interface {
	Database(name string) (*mongo.Database, error)
}

func (s *source) compare(ctx context.Context, target db.Session, handover db.Handover) (*comparison, error) {
	database, wanted, err := s.listSelected(ctx)
	if err != nil {
		return nil, err
	}

	schema := handover.Schemas[database.Name()]
	c, err := newComparison(ctx, database, target, schema)
	if err != nil {
		return nil, err
	}

	c.advice = s.Options.Advice
	present, err := mongodb.ListCollections(ctx, c.target, bson.M{})
	if err != nil {
		return nil, err
	}

	unmatched := map[string]*mongodb.Collection{}
	for i := range present {
		unmatched[present[i].Name] = &present[i]
	}

	for _, from := range wanted {
		if err := c.compareCollection(ctx, &from, unmatched[from.Name], handover.Owned[db.Name{Schema: schema, Table: from.Name}]); err != nil {
			return nil, fmt.Errorf("%s: %w", from.Name, err)
		}

		delete(unmatched, from.Name)
	}

	for _, extra := range present {
		if unmatched[extra.Name] != nil && s.isSelected(db.Name{Schema: database.Name(), Table: extra.Name}) {
			c.note(db.Mismatch{Object: objectName(&extra), What: db.Extra, Fix: c.inShell(dropCommand(extra.Name))})
		}
	}

	return c, nil
}

func newComparison(ctx context.Context, source *mongo.Database, target db.Session, schema string) (*comparison, error) {
	session, ok := target.(targetSession)
	if !ok {
		return nil, fault.Permanent(errors.New("the target is another system"), "")
	}

	database, err := session.Database(schema)
	if err != nil {
		return nil, err
	}

	c := &comparison{source: source, target: database}
	missing, err := mongodb.CheckRole(ctx, database, "dbAdmin", "collMod")
	if len(missing) > 0 {
		c.collModGrant = missing[0].Fix
	}

	return c, err
}

// compareCollection also takes views. existing may be nil.
func (c *comparison) compareCollection(ctx context.Context, from, existing *mongodb.Collection, owned db.OwnedTable) error {
	switch {
	case existing != nil && existing.Type != from.Type:
		c.note(db.Mismatch{Object: objectName(from), What: db.Different, Source: from.Type, Target: existing.Type, Fix: c.inShell(dropCommand(from.Name))})
	case from.IsView():
		c.compareView(from, existing)
	case existing == nil && from.Obstacle() != "":
		c.note(db.Mismatch{Object: objectName(from), What: db.Missing, Fix: "-- It is " + from.Obstacle() + ". Leave it out, and copy it with mongodump."})
	case existing == nil: // the sync copies it before the first step
		c.note(db.Mismatch{Object: objectName(from), What: db.Missing, IsPlanned: true})
		c.compareOptions(from, from.AsCopied())
	default:
		c.compareOptions(from, existing)
		return c.compareIndexes(ctx, from, existing, owned)
	}

	return nil
}

// compareView replaces no view, since the user may have made it.
func (c *comparison) compareView(from, existing *mongodb.Collection) {
	definition := from.Pick(viewOptions...)
	if existing == nil {
		c.note(db.Mismatch{Object: objectName(from), What: db.Missing, IsPlanned: true})
		c.steps = append(c.steps, db.Step{Statement: c.statement(append(bson.D{{Key: "create", Value: from.Name}}, definition...))})
	} else if wanted, present := describe(definition), describe(existing.Pick(viewOptions...)); wanted != present {
		c.note(db.Mismatch{Object: objectName(from), What: db.Different, Source: wanted, Target: present})
	}
}

var viewOptions = []string{"viewOn", "pipeline", "collation"}

func (c *comparison) note(mismatch db.Mismatch) { c.mismatches = append(c.mismatches, mismatch) }

func (c *comparison) statement(command bson.D) string {
	return mongodb.FormatJSON(append(slices.Clip(command), bson.E{Key: "$db", Value: c.target.Name()}))
}

// inShell returns a command with plain values for mongosh.
func (c *comparison) inShell(command bson.D) string {
	return fmt.Sprintf("db.getSiblingDB(%q).runCommand(%s);", c.target.Name(), describe(command))
}

func dropCommand(name string) bson.D { return bson.D{{Key: "drop", Value: name}} }

func objectName(collection *mongodb.Collection) string {
	return collection.Type + " " + collection.Name
}

var wholeNumber = regexp.MustCompile(`\{"\$number(?:Int|Long|Double)":"(-?\d+)(?:\.0)?"\}`)

// describe returns a definition for comparing and showing it. Drivers and servers give the same number different types.
func describe(definition bson.D) string {
	return wholeNumber.ReplaceAllString(mongodb.FormatJSON(definition), "$1")
}
