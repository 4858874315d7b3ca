package mqtt

import (
	"io"
	"net"
	"time"

	v5 "github.com/eclipse/paho.golang/packets"
	v3 "github.com/eclipse/paho.mqtt.golang/packets"

	"github.com/mqbridge/mqb/internal/failure/panics"
)

// translatedConn is a connection to a broker that speaks MQTT 3.1.1. The client speaks MQTT 5 with it.
type translatedConn struct {
	net.Conn
	answers  *io.PipeReader
	requests *io.PipeWriter
	sent     chan struct{} // closed when all requests were sent
}

func translate(conn net.Conn) net.Conn {
	requests, requestWriter := io.Pipe()
	answers, answerWriter := io.Pipe()
	c := &translatedConn{conn, answers, requestWriter, make(chan struct{})}
	go func() {
		defer close(c.sent)
		defer panics.Recover(func(bug error) { _ = requests.CloseWithError(bug) })

		for {
			packet, err := v5.ReadPacket(requests)
			if err == nil {
				if request := toVersion3(packet); request != nil {
					err = request.Write(conn)
				}
			}

			if err != nil {
				_ = requests.CloseWithError(err)
				return
			}
		}
	}()
	go func() {
		defer panics.Recover(func(bug error) { _ = answerWriter.CloseWithError(bug) })

		for {
			packet, err := v3.ReadPacket(conn)
			if err == nil {
				_, err = toVersion5(packet).WriteTo(answerWriter)
			}

			if err != nil {
				_ = answerWriter.CloseWithError(err)
				return
			}
		}
	}()
	return c
}

// Read implements net.Conn.
func (c *translatedConn) Read(b []byte) (int, error) { return c.answers.Read(b) }

// Write implements net.Conn.
func (c *translatedConn) Write(b []byte) (int, error) { return c.requests.Write(b) }

// Close implements net.Conn. It sends what was written before.
func (c *translatedConn) Close() error {
	_ = c.SetWriteDeadline(time.Now().Add(closeTimeout))
	_ = c.requests.Close()
	<-c.sent
	_ = c.answers.Close()
	return c.Conn.Close()
}

// toVersion3 returns nil for packets that MQTT 3.1.1 doesn't have.
func toVersion3(packet *v5.ControlPacket) v3.ControlPacket {
	request := v3.NewControlPacket(packet.Type)
	switch from := packet.Content.(type) {
	case *v5.Connect:
		to := request.(*v3.ConnectPacket)
		to.ProtocolName, to.ProtocolVersion = "MQTT", 4
		to.ClientIdentifier, to.Keepalive, to.CleanSession = from.ClientID, from.KeepAlive, from.CleanStart
		to.UsernameFlag, to.Username = from.UsernameFlag, from.Username
		to.PasswordFlag, to.Password = from.PasswordFlag, from.Password
	case *v5.Publish:
		to := request.(*v3.PublishPacket)
		to.Qos, to.Dup, to.Retain = from.QoS, from.Duplicate, from.Retain
		to.TopicName, to.MessageID, to.Payload = from.Topic, from.PacketID, from.Payload
	case *v5.Subscribe:
		to := request.(*v3.SubscribePacket)
		to.MessageID = from.PacketID
		for _, subscription := range from.Subscriptions {
			to.Topics, to.Qoss = append(to.Topics, subscription.Topic), append(to.Qoss, subscription.QoS)
		}
	case *v5.Puback:
		request.(*v3.PubackPacket).MessageID = from.PacketID
	case *v5.Pubrec:
		request.(*v3.PubrecPacket).MessageID = from.PacketID
	case *v5.Pubrel:
		request.(*v3.PubrelPacket).MessageID = from.PacketID
	case *v5.Pubcomp:
		request.(*v3.PubcompPacket).MessageID = from.PacketID
	case *v5.Pingreq, *v5.Disconnect:
	default:
		return nil
	}

	return request
}

// connackCodes are the reason codes for the return codes of MQTT 3.1.1.
var connackCodes = [...]byte{
	v5.ConnackSuccess, v5.ConnackUnsupportedProtocolVersion, v5.ConnackInvalidClientID, v5.ConnackServerUnavailable,
	v5.ConnackBadUsernameOrPassword, v5.ConnackNotAuthorized,
}

func toVersion5(packet v3.ControlPacket) *v5.ControlPacket {
	var answer *v5.ControlPacket
	switch from := packet.(type) {
	case *v3.ConnackPacket:
		answer = v5.NewControlPacket(v5.CONNACK)
		to := answer.Content.(*v5.Connack)
		to.SessionPresent, to.ReasonCode = from.SessionPresent, v5.ConnackUnspecifiedError
		if int(from.ReturnCode) < len(connackCodes) {
			to.ReasonCode = connackCodes[from.ReturnCode]
		}
	case *v3.PublishPacket:
		to := &v5.Publish{Topic: from.TopicName, PacketID: from.MessageID, Payload: from.Payload, QoS: from.Qos, Duplicate: from.Dup, Retain: from.Retain, Properties: new(v5.Properties)}
		answer = to.ToControlPacket()
	case *v3.SubackPacket:
		answer = v5.NewControlPacket(v5.SUBACK)
		to := answer.Content.(*v5.Suback)
		to.PacketID, to.Reasons = from.MessageID, from.ReturnCodes
	case *v3.PubackPacket:
		answer = v5.NewControlPacket(v5.PUBACK)
		answer.Content.(*v5.Puback).PacketID = from.MessageID
	case *v3.PubrecPacket:
		answer = v5.NewControlPacket(v5.PUBREC)
		answer.Content.(*v5.Pubrec).PacketID = from.MessageID
	case *v3.PubrelPacket:
		answer = v5.NewControlPacket(v5.PUBREL)
		answer.Content.(*v5.Pubrel).PacketID = from.MessageID
	case *v3.PubcompPacket:
		answer = v5.NewControlPacket(v5.PUBCOMP)
		answer.Content.(*v5.Pubcomp).PacketID = from.MessageID
	default:
		answer = v5.NewControlPacket(v5.PINGRESP)
	}

	return answer
}
