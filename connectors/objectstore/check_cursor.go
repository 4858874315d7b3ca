package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
)

// listingReuse is how many times its own duration a listing counts as current. Without it, each of many
// cursors would list the whole backup at its end.
const listingReuse = 10

// partCursor is a copycheck.Cursor.
type partCursor struct {
	log      *checkedLog
	digester *copycheck.Digester
	// placement begins the backup.KafkaPartition of each record.
	placement []byte
	reader    *partReader // nil before the first call

	// lastKey is the last part with records that was opened or passed. Empty ones count apart, since one that
	// blocks a name may sort after a part that is written later.
	lastKey, lastEmptyKey string
	covered               int64     // the offset after the last part with records
	endedAt               time.Time // when the listing began that last showed the end

	isOpen bool
	span   connectors.Range // of the open part
	next   int64            // the offset of its next record
}

// Open implements copycheck.Log.
func (l *checkedLog) Open(offset int64, digester *copycheck.Digester) copycheck.Cursor {
	c := &partCursor{log: l, digester: digester, placement: fmt.Appendf(nil, "%d/", l.id.partition), endedAt: l.listed.began}
	if parts := l.parts(); offset > l.start {
		if i := findPart(parts, offset); i > 0 {
			c.lastKey = parts[i-1].Key
		}
	}

	return c
}

// Next implements copycheck.Cursor.
func (c *partCursor) Next(ctx context.Context, records []copycheck.Record) (_ []copycheck.Record, err error) {
	if c.reader == nil {
		reader, err := c.log.source.newPartReader(ctx, partReaderBatch)
		if err != nil {
			return records, err
		}

		c.reader = reader
	}

	for before := len(records); len(records) == before && err == nil; {
		if !c.isOpen {
			if c.isOpen, err = c.openNextPart(ctx); !c.isOpen {
				break
			}
		}

		records, err = c.readPart(ctx, records)
	}

	return records, err
}

// openNextPart reports false at the end of the log.
func (c *partCursor) openNextPart(ctx context.Context) (bool, error) {
	listed := c.log.source.backup.Load()
	for isCurrent := false; ; isCurrent = true {
		for _, part := range objectsAfter(listed.logs[c.log.id.String()], c.lastKey) {
			span, _, _ := rangeOf(part.Key)
			switch isEmpty := part.Size <= maxEmptyBytes; {
			case isEmpty && compareNames(part.Key, c.lastEmptyKey) <= 0:
				continue
			case isEmpty:
				c.lastEmptyKey = part.Key
			case span.First < c.covered: // the listing has reported the overlap, and offsets must rise
				c.lastKey = part.Key
				continue
			default:
				c.lastKey, c.covered = part.Key, span.Last+1
			}

			c.span, c.next = span, span.First
			c.reader.open(part)
			return true, nil
		}

		if isCurrent {
			c.endedAt = listed.began
			return false, nil
		}

		after := time.Now().Add(-listingReuse * listed.took)
		if after.Before(c.endedAt) {
			after = c.endedAt
		}

		var err error
		if listed, err = c.log.source.listBackup(ctx, after); err != nil {
			return false, err
		}
	}
}

// readPart appends a batch of the open part. It closes the part at its end, and after any error.
func (c *partCursor) readPart(ctx context.Context, records []copycheck.Record) ([]copycheck.Record, error) {
	batch, err := c.reader.read(ctx)
	if err == nil {
		err = c.checkOrigin(batch)
		for m := 0; err == nil && m < batch.Len(); m++ {
			records = append(records, copycheck.Record{Content: backup.KafkaContent(c.digester, batch, m), Offset: c.next})
			c.next++
		}

		if batch.Release(); err == nil {
			return records, nil
		}
	} else if isDamage(ctx, err) {
		err = c.damaged("it can't be read: " + err.Error())
	}

	c.reader.closePart()
	c.isOpen = false
	if errors.Is(err, connectors.ErrEndOfInput) {
		err = c.compareChecksum(ctx)
	}

	if errors.Is(err, blob.ErrChanged) {
		err = c.explainChange(ctx)
	}

	return records, err
}

// checkOrigin refuses records that don't fit the name of their part.
func (c *partCursor) checkOrigin(batch *message.Batch) error {
	if c.next+int64(batch.Len()) > c.span.Last+1 {
		return c.damaged("it has more records than its name has offsets")
	}

	for m := range batch.Len() {
		topic, _ := batch.Meta(m, backup.KafkaTopic)
		placement, _ := batch.Meta(m, backup.KafkaPartition)
		if string(topic) != c.log.id.topic || !bytes.HasPrefix(placement, c.placement) {
			return c.log.finding(copycheck.KindForeignPart, c.span.First,
				c.log.urlOf(c.reader.part)+" has records of another topic or partition than its name says", "move it out of the prefix, and "+missingAdvice(c.log.id.String(), c.span))
		}
	}

	return nil
}

// compareChecksum notices damage that leaves valid lines. A part that has lost its metadata passes.
func (c *partCursor) compareChecksum(ctx context.Context) error {
	part, checksum := c.reader.part, c.reader.checksum
	stored, err := c.reader.store.metadata(ctx, part.Key)
	if err != nil || stored[metaChecksum] == "" {
		return err
	}

	if err := checksum.addRest(ctx, c.reader.store, part); err != nil { // a decoder may stop before the last bytes
		return err
	}

	if checksum.String() != stored[metaChecksum] {
		return c.damaged("its content or name doesn't match the checksum that was stored with it")
	}

	return nil
}

func (c *partCursor) damaged(reason string) error {
	part := c.reader.part
	advice := remedy.PartDamaged(fillerName(c.log.id.String(), c.span), countOf(c.span))
	if path.Ext(part.Key) == crypt.Extension {
		advice = "check the keys in encryption; if they are right, " + advice
	}

	return c.log.finding(copycheck.KindDamagedPart, c.span.First, c.log.urlOf(part)+" is damaged: "+reason, advice)
}

// explainChange tells the work of a lifecycle rule, which removes the oldest parts, from other changes.
func (c *partCursor) explainChange(ctx context.Context) error {
	listed, err := c.log.source.listBackup(ctx, time.Now())
	if err != nil {
		return err
	}

	if parts := listed.logs[c.log.id.String()]; len(parts) == 0 || compareNames(parts[0].Key, c.reader.part.Key) > 0 {
		return copycheck.ErrOvertaken
	}

	return c.log.finding(copycheck.KindUnreadable, c.span.First, c.log.urlOf(c.reader.part)+" was deleted or replaced during the check", "run the check again")
}

// Close implements copycheck.Cursor.
func (c *partCursor) Close() {
	if c.reader != nil {
		c.reader.closePart()
	}
}
