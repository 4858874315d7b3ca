package mongosource

import (
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// optionDefaults has the options that collMod can change, with the values that mean the same as none.
var optionDefaults = map[string]any{
	"validator":                    bson.D{},
	"validationLevel":              "strict",
	"validationAction":             "error",
	"expireAfterSeconds":           "off",
	"changeStreamPreAndPostImages": bson.M{"enabled": false},
}

// optionOf returns a document with one option or its default. It is empty if there is neither.
func optionOf(collection *mongodb.Collection, name string) bson.D {
	if value, ok := optionDefaults[name]; ok && !collection.Has(name) {
		return bson.D{{Key: name, Value: value}}
	}

	return collection.Pick(name)
}

func optionNames(collections ...*mongodb.Collection) (names []string) {
	for _, collection := range collections {
		for field := range mongodb.FieldsOf(collection.Options) {
			names = append(names, field.Key())
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}

// compareOptions plans a final step, since a validator may refuse old documents of the source, and an expiry deletes some.
// It removes no option, since a copy gets none of these and the user may have added it.
func (c *comparison) compareOptions(from, existing *mongodb.Collection) {
	collMod, mayChange := bson.D{{Key: "collMod", Value: from.Name}}, c.collModGrant == ""
	var changed, former bson.D
	for _, name := range optionNames(from, existing) {
		wanted, present := optionOf(from, name), optionOf(existing, name)
		mismatch := db.Mismatch{Object: "option " + name + " of " + from.Name, What: db.Different, Source: describe(wanted), Target: describe(present)}
		switch {
		case mismatch.Source == mismatch.Target:
			continue
		case optionDefaults[name] == nil, name == "expireAfterSeconds" && !existing.Has("clusteredIndex"):
			restore := remedy.SyncTableDamaged(c.advice, remedy.Tables{Names: []string{c.source.Name() + "." + from.Name}})
			mismatch.Fix = "-- Rename the target's collection, and create it with the options of the source; " + restore + "."
		case !from.Has(name):
			mismatch.Fix = c.inShell(slices.Concat(collMod, wanted))
		default:
			mismatch.IsPlanned, mismatch.Fix = mayChange, c.collModGrant
			changed, former = append(changed, wanted...), append(former, present...)
		}

		c.note(mismatch)
	}

	if len(changed) == 0 {
		return
	}

	// Without the right, the step fails before all final ones. An Undo would fail too, and stop the sync.
	step := db.Step{Statement: c.statement(slices.Concat(collMod, changed))}
	if mayChange {
		step.IsFinal, step.Undo = true, c.statement(slices.Concat(collMod, former))
	}

	c.steps = append(c.steps, step)
}
