package filesource

import (
	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/message"
)

// NameRecord implements recordname.Namer.
func (p *joinedPositioner) NameRecord(m *message.Message) string {
	return recordname.Shifted(p.inner, m, p.file.First)
}

// NameRecord implements recordname.Namer.
func (p *takenPositioner) NameRecord(m *message.Message) string {
	return recordname.Shifted(p.inner, m, p.end.Base)
}

// NameRecord implements recordname.Namer.
func (p *logPositioner) NameRecord(m *message.Message) string { return recordname.Of(p.inner, m) }
