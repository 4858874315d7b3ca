package mongodb

import (
	"context"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// checkMark makes sure that the server still has all that was fetched.
func (f *fetcher) checkMark(ctx context.Context) error {
	err := dial.CheckMark(ctx, f.coll, f.at.Mark)
	if errors.Is(err, connectors.ErrGap) {
		return fault.WithHint(err, remedy.ChangesLost(f.source.spec))
	}

	return err
}

// markUntil makes the mark cover the state at a time.
func (f *fetcher) markUntil(ctx context.Context, until bson.Timestamp) error {
	if err := f.checkMark(ctx); err != nil || until.IsZero() {
		return err
	}

	found, err := dial.FindMark(ctx, f.coll, dial.Later(f.at.Mark, f.searched), until)
	f.at.Mark, f.searched = dial.Later(f.at.Mark, found), until
	return err
}

// unmarkedUntil returns how far the position of an earlier release has read, and zero for any other position.
func (f *fetcher) unmarkedUntil() (until bson.Timestamp) {
	if !f.at.Mark.IsZero() {
		return until
	}

	until, _ = dial.TimeOfToken(f.at.Resume)
	if views := f.at.Views; len(views) > 0 && f.source.config.Consume == consumeAll {
		until = dial.Later(until, views[len(views)-1].At)
	}

	return until
}
