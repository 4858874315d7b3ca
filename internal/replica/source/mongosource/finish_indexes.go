package mongosource

import (
	"context"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
)

// index is an index other than the one on _id.
type index struct {
	name       string
	definition bson.D
	// whole describes it, and copied leaves out the mongodb.DeferredOptions.
	whole, copied string
	// signature is the same for two indexes that a collection can't have at once.
	signature string
}

var signatureOptions = []string{"key", "collation", "partialFilterExpression", "wildcardProjection", "unique", "sparse"}

func listIndexes(ctx context.Context, database *mongo.Database, collection *mongodb.Collection) (indexes []index, err error) {
	listed, err := collection.ListIndexes(ctx, database)
	for _, found := range listed {
		definition, err := mongodb.ParseJSON(found.Native)
		if err != nil {
			return nil, err
		}

		indexes = append(indexes, newIndex(found.Name, definition))
	}

	slices.SortFunc(indexes, func(a, b index) int { return strings.Compare(a.name, b.name) })
	return indexes, err
}

func newIndex(name string, definition bson.D) index {
	describeOnly := func(keeps func(option string) bool) string {
		return describe(slices.DeleteFunc(slices.Clone(definition), func(option bson.E) bool { return option.Value == any(false) || !keeps(option.Key) }))
	}

	made := index{
		name: name, definition: definition,
		whole:     describeOnly(func(string) bool { return true }),
		copied:    describeOnly(func(option string) bool { return !slices.Contains(mongodb.DeferredOptions, option) }),
		signature: describeOnly(func(option string) bool { return slices.Contains(signatureOptions, option) }),
	}
	if mongodb.HasField(definition, "textIndexVersion") {
		made.signature = "text"
	}

	return made
}

func (i index) hasName(other index) bool  { return i.name == other.name }
func (i index) excludes(other index) bool { return i.signature == other.signature }
func (i index) isDeferred() bool          { return i.whole != i.copied }

func (i index) objectName(collection string) string { return "index " + i.name + " on " + collection }

// isRenamedTo reports whether another index does all that this one does.
func (i index) isRenamedTo(other index) bool {
	return i.whole == other.whole || i.whole == other.copied
}

// compareIndexes drops only what the sync has created, since the user may have added any other index. An index of the user
// is replaced only by one that does the same.
func (c *comparison) compareIndexes(ctx context.Context, from, existing *mongodb.Collection, owned db.OwnedTable) error {
	wanted, err := listIndexes(ctx, c.source, from)
	if err != nil {
		return err
	}

	present, err := listIndexes(ctx, c.target, existing)
	if err != nil {
		return err
	}

	missing := slices.DeleteFunc(slices.Clone(wanted), func(next index) bool {
		return slices.ContainsFunc(present, func(old index) bool { return old.hasName(next) && old.whole == next.whole })
	})

	var kept, dropped []index
	for _, old := range present {
		mismatch := db.Mismatch{Object: old.objectName(from.Name), What: db.Extra}
		switch at := slices.IndexFunc(wanted, old.hasName); {
		case at >= 0:
			if !owned.IsCreated && !old.isRenamedTo(wanted[at]) {
				kept = append(kept, old)
			}

			continue
		case owned.IsCreated && (slices.Contains(owned.ObsoleteIndexes, old.name) || slices.ContainsFunc(missing, old.isRenamedTo)):
			mismatch.IsPlanned, dropped = true, append(dropped, old)
		default:
			mismatch.Fix, kept = c.inShell(mongodb.DropIndex(db.Name{Table: from.Name}, old.name)), append(kept, old)
		}

		c.note(mismatch)
	}

	replaced, created := c.compareMissing(from.Name, missing, present, kept)
	c.planIndexes(from.Name, append(dropped, replaced...), created)
	return nil
}

// compareMissing decides about the indexes that the target lacks, or has with another definition.
func (c *comparison) compareMissing(collection string, missing, present, kept []index) (replaced, created []index) {
	// An index that can't be replaced stays, and may be in the way of the next one.
	for i := 0; i < len(kept); i++ {
		for _, old := range present {
			isStuck := slices.ContainsFunc(missing, func(next index) bool { return next.hasName(old) && next.excludes(kept[i]) })
			if isStuck && !slices.ContainsFunc(kept, old.hasName) {
				kept = append(kept, old)
			}
		}
	}

	for _, next := range missing {
		mismatch := db.Mismatch{Object: next.objectName(collection), What: db.Missing}
		if at := slices.IndexFunc(kept, func(old index) bool { return old.hasName(next) || old.excludes(next) }); at >= 0 {
			mismatch.Fix = "-- Drop the index " + kept[at].name + " in the target, since a collection can't have both."
		} else {
			mismatch.IsPlanned, created = true, append(created, next)
		}

		if at := slices.IndexFunc(present, next.hasName); at >= 0 {
			if mismatch.What, mismatch.Source, mismatch.Target = db.Different, next.whole, present[at].whole; mismatch.IsPlanned {
				replaced = append(replaced, present[at])
			}
		}

		c.note(mismatch)
	}

	return replaced, created
}

// planIndexes makes all steps of a collection final if one is, since a new index may need the place of any old one.
func (c *comparison) planIndexes(collection string, dropped, created []index) {
	drop := func(old index) string { return c.statement(mongodb.DropIndex(db.Name{Table: collection}, old.name)) }
	create := func(next index) string {
		named := append(slices.Clip(next.definition), bson.E{Key: "name", Value: next.name})
		return c.statement(bson.D{{Key: "createIndexes", Value: collection}, {Key: "indexes", Value: bson.A{named}}})
	}

	isFinal := slices.ContainsFunc(created, index.isDeferred)
	for _, old := range dropped {
		c.drops = append(c.drops, db.Step{Statement: drop(old), IsFinal: isFinal, Undo: create(old)})
	}

	for _, next := range created {
		c.steps = append(c.steps, db.Step{Statement: create(next), IsFinal: isFinal, Undo: drop(next)})
	}
}
