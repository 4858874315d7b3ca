package source

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// rowNamer names the rows of a table by their places.
type rowNamer struct {
	table   string
	columns []string // of a place, as SQL
}

// plainPlace removes what only queries need from the columns and the values of a place.
var plainPlace = strings.NewReplacer(`t."`, "", "t.`", "", `"`, "", "`", "", "CAST(", "", " AS UNSIGNED)", "")

func (n rowNamer) nameRow(place []byte) string {
	values := strings.Split(string(place), "\x00")
	for i, value := range values {
		for _, mark := range [][2]string{{binaryMark, "0x"}, {textMark, "0x"}, {ordinalMark, "label number "}} {
			if rest, ok := strings.CutPrefix(value, mark[0]); ok {
				values[i] = mark[1] + rest
			}
		}
	}

	return recordname.Row(n.table, lists.Map(n.columns, plainPlace.Replace), values)
}

// NameRecord implements recordname.Namer.
func (p *tablePositions) NameRecord(m *message.Message) string {
	if i, ok := slices.BinarySearch(p.number, m.Ordinal); ok {
		return p.nameRow([]byte(strings.Join(p.placeOf(i), "\x00")))
	}

	return ""
}

// NameRecord implements recordname.Namer.
func (s *sentRows) NameRecord(m *message.Message) string {
	if i := int(m.Ordinal - s.first); i >= 0 && i < s.count() {
		return s.nameRow(s.places(i, i+1))
	}

	return ""
}

// NameRecord implements recordname.Namer.
func (resultPositions) NameRecord(m *message.Message) string { return nameResultRow(m.Ordinal) }

func nameResultRow(ordinal int64) string { return fmt.Sprintf("row %d of the query", ordinal+1) }

// NameDelivery names a row by its id.
func (q *tableQueue) NameDelivery(row *claimedRow) string {
	return fmt.Sprintf("%s, id = %v", q.cfg.Table, row.id)
}
