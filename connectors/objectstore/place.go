package objectstore

import (
	"fmt"

	"github.com/mqbridge/mqb/message"
)

// NameRecord implements recordname.Namer. Finding the line would take another download.
func (p *objectPositions) NameRecord(m *message.Message) string {
	if m.Ordinal < p.first {
		return ""
	}

	return fmt.Sprintf("%s: record %d", p.name, m.Ordinal-p.first+1)
}
