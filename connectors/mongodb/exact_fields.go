package mongodb

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/mongo"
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
	indexes, err := coll.Indexes().ListSpecifications(ctx)
	if hasCode(err, codeUnauthorized, codeAtlasRefusal) {
		return nil
	}

	for _, index := range indexes {
		if index.Unique != nil && *index.Unique {
			for field := range elementsOf(index.KeysDocument) {
				e.exactFields = append(e.exactFields, field.Key())
			}
		}
	}

	return err
}
