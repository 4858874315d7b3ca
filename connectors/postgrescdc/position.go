package postgrescdc

import (
	"encoding/json"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db/postgres/capture"
	"github.com/mqbridge/mqb/message"
)

// position is where to read next. With changes = 0, it is between two transactions, and lsn
// is where the log continues. Otherwise it is after that many changes of the transaction
// whose commit is at lsn. Transactions are read in the order of their commits.
//
// number is the lowest possible number of the next change. The first change of a transaction gets
// max(number, lsn of the commit), and each other one the next number. So the numbers follow from the
// log alone, and a change has the same one whenever it is read. They also leave room for positions
// that move while the tables are idle.
type position struct {
	lsn     capture.LSN
	changes int64
	number  int64
	// isHalfway means that the last of these changes was split, and only its delete was read.
	isHalfway bool
	// version is the highest one before the transaction of the next change. A change gets its own place in
	// the log as its version, or version + 1 if that is higher: transactions overlap in the log.
	version int64
	// backfill is nil if no copied rows have to be considered.
	backfill *changes.Backfill
	serverNotes
}

// serverNotes are what the next run compares with the server, to find what the log doesn't tell.
type serverNotes struct {
	// Tables is an encoded tableList.
	Tables string `json:"tables,omitempty"`
	// Outlines are encoded outlines.
	Outlines string `json:"outlines,omitempty"`
	capture.History
}

// readUntil returns the end of the log on which the output may depend.
func (p position) readUntil() capture.LSN {
	end := p.lsn
	if p.changes > 0 {
		end++ // the commit begins at lsn
	}

	if p.backfill != nil {
		end = max(end, parseLSN(p.backfill.Until))
	}

	return end
}

// token holds everything in a position except its number.
type token struct {
	LSN       string `json:"lsn"`
	Changes   int64  `json:"changes,omitempty"`
	IsHalfway bool   `json:"halfway,omitempty"`
	Version   int64  `json:"version,omitempty"`

	Backfill *changes.Backfill `json:"backfill,omitempty"`
	serverNotes
}

func (p position) encode() message.Position {
	data, err := json.Marshal(token{LSN: p.lsn.String(), Changes: p.changes, IsHalfway: p.isHalfway, Version: p.version, Backfill: p.backfill, serverNotes: p.serverNotes})
	if err != nil {
		panic(err) // cannot fail: only strings and numbers
	}

	return message.Position{Token: data, Sort: message.SortKey(p.number)}
}

func decodePosition(encoded message.Position) (p position, err error) {
	if encoded.IsZero() {
		return p, nil
	}

	var t token
	number, numbered := encoded.Number()
	if err := json.Unmarshal(encoded.Token, &t); err != nil || !numbered {
		return p, fmt.Errorf("position %q is not one of PostgreSQL: %w", encoded.Sort, checkpoint.ErrForeign)
	}

	if p.lsn, err = capture.ParseLSN(t.LSN); err != nil {
		return p, fmt.Errorf("position %q has the LSN %q: %w", encoded.Sort, t.LSN, checkpoint.ErrForeign)
	}

	p.changes, p.number, p.version, p.backfill, p.serverNotes = t.Changes, number, t.Version, t.Backfill, t.serverNotes
	p.isHalfway = t.IsHalfway

	return p, nil
}

// transactionPart is the transaction of some changes in a batch.
type transactionPart struct {
	lsn       capture.LSN
	version   int64 // of its position
	backfill  *changes.Backfill
	notes     serverNotes
	isHalfway bool
}

func (t transactionPart) String() string { return "the transaction at " + t.lsn.String() }

// batchPositions makes the positions of a batch.
type batchPositions = changes.Positions[transactionPart]

func newBatchPositions() *batchPositions {
	return &batchPositions{At: func(part transactionPart, count, number int64) message.Position {
		return position{lsn: part.lsn, changes: count, isHalfway: part.isHalfway, number: number, version: part.version, backfill: part.backfill, serverNotes: part.notes}.encode()
	}}
}

// CountsRows implements connectors.RowCounter. After the copied rows, numbers follow from the log.
func (*source) CountsRows(start, _ message.Position) bool {
	p, err := decodePosition(start)
	return err != nil || start.IsZero() || p.backfill != nil
}
