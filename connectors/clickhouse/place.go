package clickhouse

import (
	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/message"
)

// NameRecord implements recordname.Namer.
func (b *batchPositions) NameRecord(m *message.Message) string {
	if i := m.Ordinal - b.first; i >= 0 && i < int64(len(b.rows)) {
		return nameRow(b.config, b.rows[i].value)
	}

	return ""
}

func nameRow(config *Config, value string) string {
	return recordname.Row(config.Table, []string{config.CursorColumn}, []string{value})
}
