package mongotarget

import (
	"bytes"
	"context"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
)

// Stage implements db.Session.
func (s *session) Stage(ctx context.Context, staged db.Staged) error {
	return mongodb.WrapError("create a copy of "+staged.Name.String(), s.stage(ctx, staged))
}

func (s *session) stage(ctx context.Context, staged db.Staged) error {
	if err := s.refuseExisting(ctx, staged.Placement, false); err != nil {
		return err
	}

	settings, err := mongodb.ParseJSON(staged.From.Columns[mongodb.IDColumn].Details)
	if err != nil {
		return err
	}

	if err := s.drop(ctx, staged.Staging); err != nil {
		return err
	}

	return s.runDDL(ctx, s.collection(staged.Staging).Database(), append(bson.D{{Key: "create", Value: staged.Staging.Table}}, settings...))
}

// Drop implements db.Session.
func (s *session) Drop(ctx context.Context, staging db.Name) error {
	return mongodb.WrapError("drop "+staging.String(), s.drop(ctx, staging))
}

// drop names the id of the collection, so that a late command doesn't hit the next term's copy.
func (s *session) drop(ctx context.Context, name db.Name) error {
	db, found, err := s.Find(ctx, name)
	if err != nil || found == nil {
		return err
	}

	return s.runDDL(ctx, db, bson.D{{Key: "drop", Value: name.Table}, {Key: "collectionUUID", Value: found.Info.UUID}})
}

// Load implements db.Session.
func (s *session) Load(ctx context.Context, staged db.Staged, rows db.Rows) (count int64, err error) {
	writer := batchWriter{session: s, name: staged.Staging, isNew: true}
	err = rows.Each(ctx, func(row db.Row) error {
		count++
		return writer.write(ctx, row, row[mongodb.DocumentColumn])
	})

	return count, err
}

// Reveal implements db.Session.
func (s *session) Reveal(ctx context.Context, staged db.Staged) error {
	return mongodb.WrapError("create "+staged.Name.String(), s.reveal(ctx, staged))
}

func (s *session) reveal(ctx context.Context, staged db.Staged) error {
	db, staging, err := s.Find(ctx, staged.Staging)
	if err != nil {
		return err
	}

	if staging == nil { // an earlier term may have renamed it
		if revealed, err := mongodb.FindCollection(ctx, db, staged.Name.Table); err != nil || revealed != nil {
			return err
		}

		return errors.New("its copy was dropped")
	}

	return s.rename(ctx, db, staging, staged.Name.Table, false)
}

func (s *session) rename(ctx context.Context, database *mongo.Database, from *mongodb.Collection, to string, replaces bool) error {
	return s.runDDL(ctx, database.Client().Database("admin"), bson.D{
		{Key: "renameCollection", Value: database.Name() + "." + from.Name},
		{Key: "to", Value: database.Name() + "." + to},
		{Key: "collectionUUID", Value: from.Info.UUID},
		{Key: "dropTarget", Value: replaces},
	})
}

// Replace implements db.Session. A rename would be faster, but the collection would lose its own indexes.
func (s *session) Replace(ctx context.Context, tables []db.Staged) error {
	if err := s.flush(ctx); err != nil {
		return mongodb.WrapError("write", err)
	}

	for _, staged := range tables {
		if err := s.refuseExisting(ctx, staged.Placement, true); err != nil {
			return mongodb.WrapError("replace "+staged.Name.String(), err)
		}

		if err := s.deleteSurplus(ctx, staged); err != nil {
			return err
		}

		writer := batchWriter{session: s, name: staged.Name}
		err := readAll(ctx, s.collection(staged.Staging), options.Find(), func(row db.Row) error { return writer.write(ctx, row, row[mongodb.DocumentColumn]) })
		if err != nil {
			return err
		}
	}

	return nil
}

// deleteSurplus deletes the documents that a staging collection lacks.
func (s *session) deleteSurplus(ctx context.Context, staged db.Staged) error {
	writer := batchWriter{session: s, name: staged.Name}
	var keys []db.Row
	settle := func() error {
		isKept := make(map[string]bool, len(keys))
		err := new(mongodb.RowMaker).ReadKeys(ctx, s.collection(staged.Staging), keys, func(row db.Row) error {
			isKept[string(row[mongodb.IDColumn])] = true
			return nil
		})

		for ; err == nil && len(keys) > 0; keys = keys[1:] {
			if !isKept[string(keys[0][mongodb.IDColumn])] {
				err = writer.write(ctx, keys[0], nil)
			}
		}

		return err
	}

	err := readAll(ctx, s.collection(staged.Name), options.Find().SetProjection(bson.M{"_id": 1}), func(row db.Row) error {
		if keys = append(keys, db.Row{bytes.Clone(row[mongodb.IDColumn])}); len(keys) < mongodb.BatchRows {
			return nil
		}

		return settle()
	})
	if err != nil {
		return err
	}

	return settle()
}
