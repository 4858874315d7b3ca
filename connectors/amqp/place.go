package amqp

import (
	"fmt"

	"github.com/mqbridge/mqb/message"
)

// NameRecord implements recordname.Namer.
func (p *streamPositions) NameRecord(m *message.Message) string {
	return fmt.Sprintf("%s@%d", p.stream, m.Ordinal-p.shift)
}
