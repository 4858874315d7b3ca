package mysqlcdc

import (
	"encoding/json"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/message"
)

// position is where to read next: after all transactions in history and, unless changes = 0,
// after that many changes of the partly read transaction (inside).
//
// number is the lowest possible number of the next change. The first change of a transaction gets
// max(number, firstNumber(history)), and each other one the next number. So the numbers follow from
// the log alone, and a change has the same one whenever it is read. They also leave room for positions
// that move while the tables are idle.
type position struct {
	history binlog.History
	inside  string
	changes int64
	number  int64
	// isHalfway means that the last of these changes was split, and only its delete was read.
	isHalfway bool
	// version is the highest one before the transaction of the next change. The versions of a transaction
	// begin after firstNumber(history), unless a very large one before it has used these.
	version int64
	// backfill is nil if no copied rows have to be considered.
	backfill *changes.Backfill
	// isByColumns means that the copy takes the columns of a key in the order of the table, and not of the
	// index. Earlier versions did, and a copy must keep its order.
	isByColumns bool
	// dropped has the tables that were dropped or renamed, and not created again. It is immutable.
	dropped []string
	types   knownTypes
	// mark is the latest transaction that was delivered, in part or through the copy.
	mark binlog.Mark
}

// firstNumber returns the lowest possible number of a change after some transactions.
func firstNumber(before binlog.History) int64 {
	const room = 20 // bits
	return max(1, min(before.Count(), 1<<(62-room))<<room)
}

// token holds everything in a position except its number.
type token struct {
	Server string `json:"server"` // mysql or mariadb
	GTIDs  string `json:"gtids"`
	Mark   string `json:"mark,omitempty"`
	// Inside is the transaction that was read in part, and Tables those whose changes were
	// counted.
	Inside    string `json:"inside,omitempty"`
	Changes   int64  `json:"changes,omitempty"`
	IsHalfway bool   `json:"halfway,omitempty"`
	Tables    string `json:"tables,omitempty"`

	Version int64 `json:"version,omitempty"`

	Backfill *changes.Backfill `json:"backfill,omitempty"`
	ByIndex  bool              `json:"by_index,omitempty"`

	// Reads has the tables of the route by schema. nil means all tables of a schema.
	Reads   map[string][]string `json:"reads,omitempty"`
	Dropped []string            `json:"dropped,omitempty"`
	Types   []byte              `json:"types,omitempty"`
}

func (s *source) encodePosition(p position) message.Position {
	t := token{
		Server: "mysql", GTIDs: p.history.String(), Backfill: s.packer.pack(p.backfill), ByIndex: p.backfill != nil && !p.isByColumns,
		Reads: s.tables.lists(), Dropped: p.dropped, Types: p.types.pack(), Mark: p.mark.String(),
	}
	if p.history.IsMariaDB() {
		t.Server = "mariadb"
	}

	if p.version > firstNumber(p.history) {
		t.Version = p.version
	}

	if p.changes > 0 {
		t.Inside, t.Changes, t.IsHalfway, t.Tables = p.inside, p.changes, p.isHalfway, s.tables.String()
	}

	data, err := json.Marshal(t)
	if err != nil {
		panic(err) // cannot fail: only strings and numbers
	}

	return message.Position{Token: data, Sort: message.SortKey(p.number)}
}

func decodePosition(encoded message.Position) (p position, t token, err error) {
	if encoded.IsZero() {
		return p, t, nil
	}

	number, numbered := encoded.Number()
	if err := json.Unmarshal(encoded.Token, &t); err != nil || !numbered || t.Server == "" {
		return p, t, fmt.Errorf("position %q is not one of MySQL: %w", encoded.Sort, checkpoint.ErrForeign)
	}

	if p.history, err = binlog.ParseHistory(t.GTIDs, t.Server == "mariadb"); err != nil {
		return p, t, fmt.Errorf("position %q: %w: %w", encoded.Sort, err, checkpoint.ErrForeign)
	}

	if p.mark, err = binlog.ParseMark(t.Mark); err != nil {
		return p, t, fmt.Errorf("position %q: %w: %w", encoded.Sort, err, checkpoint.ErrForeign)
	}

	if err := unpackViews(t.Backfill); err != nil {
		return p, t, fmt.Errorf("position %q: %w: %w", encoded.Sort, err, checkpoint.ErrForeign)
	}

	if p.types, err = unpackTypes(t.Types); err != nil {
		return p, t, fmt.Errorf("position %q: %w: %w", encoded.Sort, err, checkpoint.ErrForeign)
	}

	p.inside, p.changes, p.number, p.version, p.backfill = t.Inside, t.Changes, number, t.Version, t.Backfill
	p.isByColumns, p.dropped, p.isHalfway = t.Backfill != nil && len(t.Backfill.Views) > 0 && !t.ByIndex, t.Dropped, t.IsHalfway
	return p, t, nil
}

// batchPositions makes the positions of a batch.
type batchPositions struct {
	changes.Positions[transactionPart]
	start        binlog.History // before the first transaction
	transactions []batchTransaction
}

// transactionPart names the transaction of some changes by its index in the batch.
type transactionPart struct {
	index     int
	isHalfway bool
	gtid      string
}

func (t transactionPart) String() string { return "transaction " + t.gtid }

// batchTransaction is a transaction since the start of a batch. It may have no changes for us.
type batchTransaction struct {
	gtid     binlog.GTID
	backfill *changes.Backfill
	dropped  []string
	types    knownTypes
	version  int64 // of its position
	mark     binlog.Mark
}

func (p *batchPositions) begin(gtid binlog.GTID, at *position) {
	p.transactions = append(p.transactions, batchTransaction{gtid, at.backfill, at.dropped, at.types, at.version, at.mark})
}

func (s *source) newBatchPositions(start position) *batchPositions {
	p := &batchPositions{start: start.history.Clone()}
	p.At = func(part transactionPart, count, number int64) message.Position {
		before := p.start.Clone()
		for _, complete := range p.transactions[:part.index] {
			before.Add(complete.gtid)
		}

		inside := p.transactions[part.index]
		return s.encodePosition(position{
			history: before, inside: inside.gtid.String(), changes: count, isHalfway: part.isHalfway, number: number, version: inside.version,
			backfill: inside.backfill, isByColumns: start.isByColumns, dropped: inside.dropped, types: inside.types, mark: inside.mark,
		})
	}

	return p
}

// CountsRows implements connectors.RowCounter. After the copied rows, numbers follow from the log.
func (*source) CountsRows(start, _ message.Position) bool {
	p, _, err := decodePosition(start)
	return err != nil || start.IsZero() || p.backfill != nil
}
