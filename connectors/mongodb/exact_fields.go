package mongodb

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/mongo"

	dial "github.com/mqbridge/mqb/internal/db/mongodb"
)

// findExactFields notes the fields that identify a document, so that only on_inexact: round may round them.
// An output needs no right to list indexes. Without it, only the keys of its settings are known.
func (e *encoder) findExactFields(ctx context.Context, coll *mongo.Collection) error {
	if !e.config.hasNativeTypes() || e.config.OnInexact != "" || e.isLetters {
		return nil
	}

	e.exactFields = append([]string{"_id", e.config.IDField}, e.key...)

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	indexes, err := dial.ReadIndexes(ctx, coll)
	if dial.IsRefused(err) {
		return nil
	}

	for _, index := range indexes {
		if dial.IsTrue(index.Lookup("unique")) {
			for field := range dial.FieldsOf(index.Lookup("key").Value) {
				e.exactFields = append(e.exactFields, field.Key())
			}
		}
	}

	return err
}
