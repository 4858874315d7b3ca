package kafka

import (
	"fmt"

	"github.com/mqbridge/mqb/message"
)

// NameRecord implements recordname.Namer.
func (p *positions) NameRecord(m *message.Message) string {
	return fmt.Sprintf("%s[%d]@%d", p.name, p.partition, m.Ordinal)
}
