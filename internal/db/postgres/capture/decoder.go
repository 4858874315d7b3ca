package capture

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/message"
)

type (
	// SentTable is a table as the server describes it before its changes.
	SentTable = pglogrepl.RelationMessage
	// SentColumn is a column of a SentTable.
	SentColumn = pglogrepl.RelationMessageColumn
	// SentType names a type that is not built in. A domain has the name of its base type.
	SentType = pglogrepl.TypeMessage
)

// EntryKind says what an Entry means, and which of its fields are valid.
type EntryKind uint8

const (
	// EntryOther has no meaning for readers.
	EntryOther EntryKind = iota
	// EntryBegin starts a transaction.
	EntryBegin
	// EntryCommit ends a transaction, and has End.
	EntryCommit
	// EntryKeepalive has End. Inside a transaction, it is an EntryOther.
	EntryKeepalive
	// EntryType has Type.
	EntryType
	// EntryTable has Table.
	EntryTable
	// EntryChange has At, Op, Table, Leaf, Old and New.
	EntryChange
	// EntryTruncate has At and Truncated.
	EntryTruncate
)

// Entry is a message of the server. Its tables and types never change. The rest is valid until the next entry.
type Entry struct {
	Kind EntryKind
	// Transaction and Commit are the id of the last transaction that began, and the place of its commit.
	Transaction uint32
	Commit      LSN
	// Time is that of the commit, as in a Transaction.
	Time int64
	// Changed is the last transaction that had a change or a truncate.
	Changed Transaction
	// At is the place of a change. The changes of transactions overlap in the log.
	At LSN
	// End is where the log continues. All transactions before it were sent.
	End LSN

	Op    message.Op
	Table *SentTable
	// Leaf is the partition of a change that is published as its root's, if the server described it just before.
	// It does so for the first change of each partition, and again after a change of its catalog.
	Leaf *SentTable
	// Old and New have all columns of Table, or none. Outside the replica identity, Old has NULL.
	Old, New db.Row

	Truncated []*SentTable
	Type      *SentType
}

// Decoder reads the messages of pgoutput, in version 1. Unlike pglogrepl, it allocates nothing for a row or a transaction.
type Decoder struct {
	entry  Entry
	tables map[uint32]*SentTable
	// described is the last table that was sent since the previous change.
	described *SentTable

	isInside, wantsReport bool
	// age is the time between the commit of the transaction and its sending.
	age time.Duration
}

var (
	errCutMessage   = errors.New("a message of the server ends too early")
	errUnknownTable = errors.New("the server did not describe the table of a change")
)

// The sizes of a message's fixed parts, with its type.
const keepaliveSize, logDataSize, beginSize, commitSize, changeSize = 18, 25, 21, 26, 5

// Decode reads the content of a CopyData message. The rows of the entry point into it.
func (d *Decoder) Decode(data []byte) (*Entry, error) {
	entry := &d.entry
	entry.Kind = EntryOther
	if len(data) >= keepaliveSize && data[0] == pglogrepl.PrimaryKeepaliveMessageByteID {
		if d.wantsReport = data[17] != 0; !d.isInside {
			entry.Kind, entry.End, d.age = EntryKeepalive, readLSN(data[1:]), 0
		}

		return entry, nil
	}

	if len(data) < logDataSize+changeSize || data[0] != pglogrepl.XLogDataByteID {
		return nil, errCutMessage
	}

	entry.At = readLSN(data[1:])
	sentAt, data := binary.BigEndian.Uint64(data[17:]), data[logDataSize:]
	switch kind := pglogrepl.MessageType(data[0]); {
	case kind == pglogrepl.MessageTypeBegin && len(data) >= beginSize:
		entry.Kind, entry.Commit, entry.Transaction = EntryBegin, readLSN(data[1:]), binary.BigEndian.Uint32(data[17:])
		entry.Time = int64(binary.BigEndian.Uint64(data[9:]))
		d.isInside, d.age = true, time.Duration(int64(sentAt)-entry.Time)*time.Microsecond // both by the clock of the server
	case kind == pglogrepl.MessageTypeCommit && len(data) >= commitSize:
		entry.Kind, entry.End, d.isInside = EntryCommit, readLSN(data[10:]), false
	case kind == pglogrepl.MessageTypeBegin || kind == pglogrepl.MessageTypeCommit:
		return nil, errCutMessage
	case kind == pglogrepl.MessageTypeInsert:
		return entry, d.readChange(message.OpInsert, data)
	case kind == pglogrepl.MessageTypeUpdate:
		return entry, d.readChange(message.OpUpdate, data)
	case kind == pglogrepl.MessageTypeDelete:
		return entry, d.readChange(message.OpDelete, data)
	case kind == pglogrepl.MessageTypeTruncate:
		return entry, d.readTruncate(data)
	default:
		return entry, d.readDescription(data)
	}

	return entry, nil
}

func readLSN(data []byte) LSN { return LSN(binary.BigEndian.Uint64(data)) }

func (d *Decoder) readDescription(data []byte) (err error) {
	defer func() {
		if recover() != nil { // pglogrepl trusts the lengths in a message
			err = errCutMessage
		}
	}()

	parsed, err := pglogrepl.Parse(data)
	switch parsed := parsed.(type) {
	case *SentTable:
		if d.tables == nil {
			d.tables = map[uint32]*SentTable{}
		}

		d.tables[parsed.RelationID], d.described = parsed, parsed
		d.entry.Kind, d.entry.Table = EntryTable, parsed
	case *SentType:
		d.entry.Kind, d.entry.Type = EntryType, parsed
	}

	return err
}

func (d *Decoder) readTruncate(data []byte) error {
	const fixedSize = changeSize + 1 // with the options
	if int64(len(data)-fixedSize) != 4*int64(binary.BigEndian.Uint32(data[1:])) {
		return errCutMessage
	}

	d.entry.noteChange()
	d.entry.Kind, d.entry.Truncated, d.described = EntryTruncate, d.entry.Truncated[:0], nil
	for data = data[fixedSize:]; len(data) > 0; data = data[4:] {
		table := d.tables[binary.BigEndian.Uint32(data)]
		if table == nil {
			return errUnknownTable
		}

		d.entry.Truncated = append(d.entry.Truncated, table)
	}

	return nil
}

func (d *Decoder) readChange(op message.Op, data []byte) error {
	entry := &d.entry
	if oid := binary.BigEndian.Uint32(data[1:]); entry.Table == nil || entry.Table.RelationID != oid {
		if entry.Table = d.tables[oid]; entry.Table == nil {
			return errUnknownTable
		}
	}

	entry.noteChange()
	entry.Kind, entry.Op, entry.Leaf, d.described = EntryChange, op, d.described, nil
	if entry.Leaf == entry.Table {
		entry.Leaf = nil
	}

	return entry.readRows(data[changeSize:])
}

// CommitMillis returns Time in milliseconds since 1970.
func (e *Entry) CommitMillis() int64 {
	const year2000 = 946_684_800_000_000
	return (e.Time + year2000) / 1000
}

func (e *Entry) noteChange() { e.Changed = Transaction{e.Commit, e.Transaction, e.Time} }

func (e *Entry) readRows(data []byte) (err error) {
	columns := len(e.Table.Columns)
	e.Old, e.New = e.Old[:0], e.New[:0]
	for len(data) > 0 {
		row := &e.Old // K has only the key, and O the whole row
		if data[0] == 'N' {
			row = &e.New
		}

		if *row, data, err = readRow(data[1:], columns, (*row)[:0]); err != nil {
			return err
		}
	}

	if e.Op == message.OpDelete && len(e.Old) != columns || e.Op != message.OpDelete && len(e.New) != columns {
		return errCutMessage
	}

	// A large value that an update didn't change is only in the old row, if at all.
	for i := range min(len(e.Old), len(e.New)) {
		if db.IsUnchanged(e.New[i]) && e.Old[i] != nil {
			e.New[i] = e.Old[i]
		}
	}

	return nil
}

// readRow appends the values of a row, and returns the rest of the message.
func readRow(data []byte, columns int, row db.Row) (_ db.Row, rest []byte, err error) {
	if len(data) < 2 || int(binary.BigEndian.Uint16(data)) != columns {
		return nil, nil, errors.New("a row doesn't have the columns that the server described")
	}

	data = data[2:]
	for range columns {
		switch {
		case len(data) > 0 && data[0] == pglogrepl.TupleDataTypeNull:
			row, data = append(row, nil), data[1:]
		case len(data) > 0 && data[0] == pglogrepl.TupleDataTypeToast:
			row, data = append(row, db.Unchanged()), data[1:]
		case len(data) < 5 || uint64(len(data)-5) < uint64(binary.BigEndian.Uint32(data[1:])):
			return nil, nil, errCutMessage
		default:
			end := 5 + int(binary.BigEndian.Uint32(data[1:]))
			row, data = append(row, data[5:end:end]), data[end:]
		}
	}

	return row, data, nil
}
