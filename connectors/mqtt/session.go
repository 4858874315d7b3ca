package mqtt

import (
	"net"
	"sync/atomic"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho/session/state"
)

const (
	// maxUnanswered bounds the messages in flight to a broker that has no limit.
	maxUnanswered = 1 << 10
	// maxUnansweredQoS2 applies to MQTT 3.1.1, whose brokers can't announce their limit. It is the
	// default of Mosquitto, which disconnects a client that exceeds it.
	maxUnansweredQoS2 = 20
	// maxPacket is the limit of the protocol.
	maxPacket = 1<<28 - 1
)

// session handles the per-message packets itself, since the library copies messages and starts
// goroutines for them. The library does the rest.
type session struct {
	*state.State
	conn       net.Conn
	receive    func(*packets.Publish) // nil for a client that only publishes
	ackArrived bool
	answers    chan answer   // to published messages
	due        *atomic.Int64 // see gatheringConn
}

// answer is the last answer of the broker to a published message.
type answer struct {
	id   uint16
	code byte
}

func newSession(conn net.Conn, due *atomic.Int64, receive func(*packets.Publish), ackArrived bool) *session {
	return &session{state.NewInMemory(), conn, receive, ackArrived, make(chan answer, maxUnanswered), due}
}

// Ack implements session.SessionManager. The library calls it when a message has arrived.
func (s *session) Ack(m *packets.Publish) error {
	if !s.ackArrived {
		return nil // The consumer does it when the output has the message.
	}

	return s.State.Ack(m)
}

// PacketReceived implements session.SessionManager.
func (s *session) PacketReceived(packet *packets.ControlPacket, messages chan<- *packets.Publish) error {
	var result answer
	switch content := packet.Content.(type) {
	case *packets.Publish:
		if content.QoS != 1 || content.PacketID == 0 || s.receive == nil {
			return s.State.PacketReceived(packet, messages)
		}

		s.receive(content)
		return s.Ack(content)
	case *packets.Puback:
		result = answer{content.PacketID, content.ReasonCode}
	case *packets.Pubrec:
		if content.ReasonCode < packets.PubrecUnspecifiedError {
			_, err := (&packets.Pubrel{PacketID: content.PacketID}).WriteTo(s.conn)
			return err
		}

		result = answer{content.PacketID, content.ReasonCode}
	case *packets.Pubcomp:
		result = answer{id: content.PacketID}
	default:
		return s.State.PacketReceived(packet, messages)
	}

	s.due.Add(-1)
	select {
	case s.answers <- result:
	default: // An unsolicited answer.
	}

	return nil
}
