package postgrescdc

import (
	"encoding/binary"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db"
)

// page has the rows of one query.
type page struct {
	table *copiedTable
	// data has each value after its length plus one. NULL is a zero.
	data    []byte
	rows    int
	lastRow int // where it begins in data
	// dropped counts the bytes of the rows that didn't fit.
	dropped int
	isLast  bool // of its table
}

func (p *page) add(row db.Row) {
	p.rows, p.lastRow = p.rows+1, len(p.data)
	for _, value := range row {
		if value == nil {
			p.data = append(p.data, 0)
		} else {
			p.data = append(binary.AppendUvarint(p.data, uint64(len(value))+1), value...)
		}
	}
}

// appendRow appends the values of the row at an offset, and returns the offset of the next row.
func (p *page) appendRow(row db.Row, offset int) (db.Row, int) {
	for range p.table.selected {
		size, width := binary.Uvarint(p.data[offset:])
		if offset += width; size == 0 {
			row = append(row, nil)
		} else {
			end := offset + int(size) - 1
			row, offset = append(row, p.data[offset:end:end]), end
		}
	}

	return row, offset
}

func (p *page) lastKey() changes.RowKey {
	row, _ := p.appendRow(nil, p.lastRow)
	key := changes.RowKey{}
	for _, column := range p.table.keyColumns {
		key[p.table.selected[column]] = string(row[column])
	}

	return key
}
