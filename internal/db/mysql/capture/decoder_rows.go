package capture

import (
	"bytes"
	"context"
	"fmt"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

// TableMap is what the log says about a table. It is immutable. A table gets a new one whenever the server opens it
// anew, which it also does after each ALTER TABLE.
type TableMap struct {
	// Name is spelled as in the log.
	Name, Folded binlog.Name

	sent *replication.TableMapEvent
	raw  []byte // without a checksum
}

// Equals reports whether two maps say the same, apart from the id and the flags of the table.
func (m *TableMap) Equals(other *TableMap) bool { return m.hasContent(other.raw) }

func (m *TableMap) hasContent(raw []byte) bool {
	const beforeNames = replication.EventHeaderSize + 6 + 2 // the table's id and flags
	return bytes.Equal(m.raw[beforeNames:], raw[beforeNames:])
}

func (d *decoder) findMap(sent *replication.TableMapEvent) (known *TableMap, isSeen bool) {
	d.nameKey = append(append(append(d.nameKey[:0], sent.Schema...), 0), sent.Table...)
	known, isSeen = d.maps[string(d.nameKey)]
	return known, isSeen
}

func (d *decoder) mapTable(sent *replication.TableMapEvent, raw []byte) {
	if d.unpacked == 0 {
		raw = raw[:len(raw)-d.checksumBytes]
	}

	known, isSeen := d.findMap(sent)
	if isSeen && (known == nil || known.sent.TableID == sent.TableID && known.hasContent(raw)) {
		return
	}

	name := binlog.Name{Schema: string(sent.Schema), Table: string(sent.Table)}
	if folded := d.server.Fold(name); d.isWanted(folded) {
		known = &TableMap{Name: name, Folded: folded, sent: sent, raw: raw}
	}

	d.maps[string(d.nameKey)] = known
}

// ParseMap returns the columns of a map, with their character sets.
func (s *Server) ParseMap(ctx context.Context, m *TableMap) (binlog.Table, error) {
	logged, err := binlog.ParseTable(m.sent, m.raw, s.IsMariaDB)
	if err != nil {
		return logged, fault.Permanent(s.report.Describe("read the columns of "+m.Name.String(), err), "")
	}

	return logged, s.findCharsets(ctx, logged.Columns)
}

// Rows are changes of one kind to one table.
type Rows struct {
	Map *TableMap
	Op  message.Op
	// Data has the changes that are left.
	Data []byte
	// HasPartialJSON means that the log has only the changed parts of JSON values. They can't be decoded.
	HasPartialJSON bool
	// SkipsForeignKeys means that the session had foreign_key_checks = 0, so nothing has cascaded.
	SkipsForeignKeys bool

	// Logged has a bit for each column of the rows, and LoggedAfter for those after an update.
	Logged, LoggedAfter []byte
}

// noForeignKeyChecks is a flag of an event with rows.
const noForeignKeyChecks = 2

var operations = map[replication.EnumRowsEventType]message.Op{
	replication.EnumRowsEventTypeInsert: message.OpInsert,
	replication.EnumRowsEventTypeUpdate: message.OpUpdate,
	replication.EnumRowsEventTypeDelete: message.OpDelete,
}

func (d *decoder) decodeRows(kind replication.EventType, sent *replication.RowsEvent) (EntryKind, error) {
	mapped, _ := d.findMap(sent.Table)
	if mapped == nil {
		return EntryNone, nil
	}

	data, err := dial.RowData(kind, sent)
	d.rowEntries++
	d.entry.Rows = Rows{
		Map: mapped, Op: operations[sent.Type()], Data: data, HasPartialJSON: kind == replication.PARTIAL_UPDATE_ROWS_EVENT,
		Logged: sent.ColumnBitmap1, LoggedAfter: sent.ColumnBitmap2, SkipsForeignKeys: sent.Flags&noForeignKeyChecks != 0,
	}

	return EntryRows, err
}

// IsLogged reports whether the bit of a column is set in Rows.Logged or Rows.LoggedAfter.
func IsLogged(logged []byte, column int) bool {
	return column/8 < len(logged) && logged[column/8]&(1<<(column%8)) != 0
}

// LacksValues reports whether a new row has columns that are neither logged with it nor with
// the old one. Consumers would mistake them for NULL. A deleted row needs only its key.
func (r *Rows) LacksValues(columns int) bool {
	for i := 0; i < columns && r.Op != message.OpDelete; i++ {
		if !IsLogged(r.Logged, i) && !IsLogged(r.LoggedAfter, i) {
			return true
		}
	}

	return false
}

// DecodeChange reads the first change of the last entry's rows, and returns the Data after it. An insert has no row
// before, and a delete none after.
func (d *decoder) DecodeChange(rows *Rows, columns []binlog.Column, before, after *binlog.Row) (rest []byte, err error) {
	first := before
	if rows.Op == message.OpInsert {
		first = after
	}

	if rest, err = first.Decode(columns, rows.Logged, rows.Data); err == nil && rows.Op == message.OpUpdate {
		if rest, err = after.Decode(columns, rows.LoggedAfter, rest); err == nil {
			after.Complete(before) // a session may log only what has changed
		}
	}

	if err != nil {
		operation := fmt.Sprintf("read a row of %s in transaction %s", rows.Map.Name, d.entry.Transaction.GTID)
		return nil, fault.Permanent(d.server.report.Describe(operation, err), "")
	}

	return rest, nil
}

// AppendValues appends some columns of a row. One that the log has left out becomes NULL.
func AppendValues(dst db.Row, row *binlog.Row, columns []int) db.Row {
	for _, i := range columns {
		value := row.Value(i)
		if row.IsNull(i) || len(value) == 0 {
			value = nil
		}

		dst = append(dst, value)
	}

	return dst
}
