package mongodb

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

// A restored server resumes a change stream at any time, and at the token of any idle stream. Only administrators may
// read the oplog itself. So a reader stores the time of the last change that it has delivered, its mark, and
// asks for that change again.

// Watched is a database or a collection.
type Watched interface {
	Watch(ctx context.Context, pipeline any, settings ...options.Lister[options.ChangeStreamOptions]) (*mongo.ChangeStream, error)
}

// NoChange is the mark if no change was found. The zero mark means that nobody has looked.
var NoChange = bson.Timestamp{I: 1}

const (
	// The search for an earlier change scans the oplog, so it has limits.
	searchTimeout = 10 * time.Second
	searchSeconds = 1 << 22 // 48 days
	// scanWait is how long the server waits at the end of the oplog.
	scanWait = 5 * time.Millisecond
)

// Later returns the later one of two times.
func Later(a, b bson.Timestamp) bson.Timestamp {
	if a.After(b) {
		return a
	}

	return b
}

// CheckMark returns fault.ErrGap if the server has lost the change of a mark. One that is older than the oplog passes.
func CheckMark(ctx context.Context, watched Watched, mark bson.Timestamp) error {
	if !mark.After(NoChange) {
		return nil
	}

	found, err := scanChanges(ctx, watched, mark, mark)
	if HasCode(err, CodeHistoryLost, CodeStreamFatal) || found.Equal(mark) {
		return nil
	} else if err != nil {
		return err
	}

	return fmt.Errorf("%w: the change of %s was read, but the server no longer has it: it was restored from an older state",
		fault.ErrGap, time.Unix(int64(mark.T), 0).UTC().Format(time.RFC3339))
}

// FindMark returns the time of the last change between two times that the server has reached, or NoChange.
// It searches backwards, in growing steps.
func FindMark(ctx context.Context, watched Watched, after, until bson.Timestamp) (bson.Timestamp, error) {
	search, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()

	for seconds := uint32(1); until.After(after) && seconds < min(searchSeconds, until.T); seconds *= 2 {
		from := Later(after, bson.Timestamp{T: until.T - seconds})
		found, err := scanChanges(search, watched, from, until)

		// The driver gives up shortly before the deadline.
		deadline, _ := search.Deadline()
		if !found.IsZero() && err == nil || HasCode(err, CodeHistoryLost, CodeStreamFatal) || time.Until(deadline) < time.Second {
			return Later(found, NoChange), ctx.Err()
		} else if err != nil {
			return found, err
		}

		until = from
	}

	return NoChange, nil
}

// scanChanges returns the time of the last change in a range that includes both ends, or zero.
func scanChanges(ctx context.Context, watched Watched, from, until bson.Timestamp) (last bson.Timestamp, err error) {
	settings := options.ChangeStream().SetStartAtOperationTime(&from).SetMaxAwaitTime(scanWait).SetBatchSize(1)
	changes, err := watched.Watch(ctx, []bson.M{{"$project": bson.M{"_id": 1}}}, settings)
	if err != nil {
		return last, err
	}
	defer CleanUp(changes.Close)

	changes.SetBatchSize(BatchRows)
	for last.Before(until) {
		if changes.TryNext(ctx) {
			at, err := TimeOfToken(changes.Current.Lookup("_id").Document())
			if err != nil || at.After(until) {
				return last, err
			}

			last = at
			continue
		}

		if err := errors.Join(changes.Err(), ctx.Err()); err != nil {
			return last, err
		}

		if changes.ID() == 0 { // a drop or a rename has ended the stream
			later, err := scanChanges(ctx, watched, bson.Timestamp{T: last.T, I: last.I + 1}, until)
			return Later(last, later), err
		}

		// A token with the time of the start doesn't say that the server has read anything.
		if scanned, err := TimeOfToken(changes.ResumeToken()); err != nil || scanned.After(from) && !scanned.Before(until) {
			return last, err
		}
	}

	return last, nil
}
