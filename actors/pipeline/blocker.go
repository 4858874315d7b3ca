package pipeline

import (
	"errors"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/actors/aside"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// maxSeen is how many records a run remembers if it is asked for its blocker. That is among the first ones,
	// since the previous run has committed those before it.
	maxSeen = 250_000
	// maxReasonRunes limits the error of a blocker, and excerptBytes the payload of one that is too large.
	maxReasonRunes, excerptBytes = 2000, 4 << 10
)

// seenRecord is a record as the input has delivered it.
type seenRecord struct {
	ordinal int64
	digest  uint64
	hasID   bool
}

// seeMessage leaves out other metadata, which may count deliveries.
func seeMessage(batch *message.Batch, i int) seenRecord {
	id, hasID := batch.Meta(i, route.MessageIDKey)
	return seenRecord{batch.Msg(i).Ordinal, digestOf(batch.Payload(i), batch.Key(i), id), hasID}
}

func digestOf(payload, key, id []byte) uint64 {
	return xxh3.HashSeed(id, xxh3.HashSeed(key, xxh3.Hash(payload)))
}

func partDigest(batch *message.Batch, i int) uint64 {
	return digestOf(batch.Payload(i), batch.Key(i), nil)
}

// hasRoom needs a.mu.
func (a *Aside) hasRoom() bool { return a.isAsked && len(a.seen) < maxSeen }

// wantsCopies reports whether a transaction has to keep its messages, since one may be the blocker. a may be nil.
func (a *Aside) wantsCopies() bool {
	if a == nil {
		return false
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	return a.hasRoom()
}

// blockedError carries the record that has caused it. Several loops may refuse records, but only one error ends the run.
type blockedError struct {
	error
	blocker *aside.Blocker
}

func (e *blockedError) Unwrap() error { return e.error }

// BlockerOf returns the record that has ended a run that was asked for it, or nil.
func BlockerOf(err error) *aside.Blocker {
	if blocked, ok := errors.AsType[*blockedError](err); ok {
		return blocked.blocker
	}

	return nil
}

// describeBlocker adds message i to the error with which it stops the run. batch may be nil.
func (r *refuser) describeBlocker(stop error, batch *message.Batch, i int, reason error) error {
	a := r.aside
	if a == nil || !a.isAsked {
		return stop
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	at := slices.IndexFunc(a.seen, func(seen seenRecord) bool { return batch != nil && seen.ordinal == batch.Msg(i).Ordinal })
	if at < 0 {
		return &blockedError{stop, &aside.Blocker{Obstacle: fmt.Sprintf("the record is not among the first %d after the stored position", maxSeen)}}
	}

	blocker := a.newBlocker(r.Claim, a.seen[at], r.newLetter(batch, i, reason.Error()))
	for _, other := range []int{i - 1, i + 1} {
		if other >= 0 && other < batch.Len() && verdictOn(batch, other) == verdictOn(batch, i) {
			blocker.Obstacle = "the record has become several messages that belong together"
		}
	}

	return &blockedError{stop, blocker}
}

// describeUnreadable is describeBlocker for the reader. stop may be nil.
func (a *Aside) describeUnreadable(claim *connectors.Claim, stop error, seen seenRecord, bad connectors.BadRecord) error {
	if stop == nil || !a.isAsked {
		return stop
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	blocker := a.newBlocker(claim, seen, unreadableLetter(bad))
	if size := int64(len(bad.Payload)); size == 0 {
		blocker.Obstacle = "the input has no bytes of the record that could be kept"
	} else if size == claim.Spec.MaxRecordBytes {
		blocker.Obstacle = "the input has cut the record at max_record_bytes, so its end would be lost"
	}

	return &blockedError{stop, blocker}
}

func (a *Aside) newBlocker(claim *connectors.Claim, seen seenRecord, dead deadLetter) *aside.Blocker {
	dead.cause = fmt.Sprintf("%.*s", maxReasonRunes, dead.cause)
	order := aside.Order{Ordinal: seen.ordinal, Digest: seen.digest, HasID: seen.hasID, Part: dead.Part, Entry: dead.entry, Reason: dead.cause}
	if first, end, _ := message.RunNumbers(claim.Epoch); a.isUnpositioned || first <= seen.ordinal && seen.ordinal < end {
		order.Ordinal = aside.Unnumbered
	}

	// The id has the digest, since another row of a table may get the same number. A message of a queue keeps
	// its letter if it is delivered to another partition.
	origin := string(claim.Identity().AppendRecord(nil, seen.ordinal))
	if a.isUnpositioned && seen.hasID {
		origin = claim.RouteUID + "/" + claim.Series
	}

	order.LetterID = fmt.Sprintf("%s/%d@%x", origin, dead.Part, seen.digest)
	if dead.Part != 0 { // in another generation, another part may have the number, and must not replace this letter
		order.LetterID += fmt.Sprint("/", claim.Generation)
		order.PartDigest = partDigest(dead.record, 0)
	}

	record := newAsideRecord(claim, dead, order.LetterID)
	order.Key = record.Letter().Key()

	blocker := &aside.Blocker{Record: record, Order: order}
	if err := record.CheckSize(aside.MaxBytes); err != nil {
		blocker.Obstacle = err.Error() + "; only its beginning is shown"
		record.Payload = record.Payload[:min(len(record.Payload), excerptBytes)]
		record.Metadata = map[string]string{letter.MetaError: dead.cause, letter.MetaPlace: dead.place, letter.MetaEntry: dead.entry}
	}

	return blocker
}

// newAsideRecord makes the same letter as a dlq gets, with another id.
func newAsideRecord(claim *connectors.Claim, dead deadLetter, id string) *aside.Record {
	batch := (&DeadLetters{Replayable: true}).buildMessages(claim, []deadLetter{dead})
	batch.PutMeta(0, route.IDKey, []byte(id))

	return aside.NewRecord(batch, 0)
}
